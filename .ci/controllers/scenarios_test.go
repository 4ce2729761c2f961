package controllers

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var scenarios = []struct {
	name string
	run  func(*cluster)
	// stuck lists the workloads that need an operator by default. None may need one if it chooses availability.
	stuck []*workload
}{
	{name: "first deploy", run: firstDeploy},
	{name: "rolling update", run: rollingUpdate},
	{name: "scale to one and back", run: scaleToOne},
	{name: "eviction of every pod", run: evictAll},
	{name: "broken update", run: brokenUpdate},
	{name: "broken first deploy", run: brokenFirstDeploy, stuck: []*workload{service, gossipd}},
	{name: "all pods keep crashing", run: allCrashing, stuck: []*workload{service, gossipd}},
	{name: "outage", run: outage},
	{name: "outage with a lost machine", run: lostMachine, stuck: []*workload{service, gossipd}},
	{name: "outage with one pod pending", run: func(c *cluster) { pendingPods(c, 1) }},
	{name: "outage with two pods pending", run: func(c *cluster) { pendingPods(c, 2) }},
}

// TestScenarios takes the service and gossipd through all scenarios, by default and with the choice of availability. It prints a
// table that says which of them needed an operator. The workload with a shared store has one scenario of its own.
func TestScenarios(t *testing.T) {
	cp := startControlPlane(t)
	t.Run("manifests", func(t *testing.T) { testManifests(t, cp) })
	t.Run("settings/scale to zero and back", func(t *testing.T) {
		t.Parallel()
		scaleToZero(newCluster(t, cp, settings, false))
	})

	const format = "%-8s %-13s %-29s %-9s %7v %7v"
	var mu sync.Mutex // guards rows
	var rows []string
	t.Cleanup(func() {
		slices.Sort(rows)
		t.Logf("\n"+format+"\n%s", "workload", "mode", "scenario", "operator", "writes", "failed", strings.Join(rows, "\n"))
	})
	for _, s := range scenarios {
		for _, w := range []*workload{service, gossipd} {
			for _, mode := range []string{"default", "availability"} {
				t.Run(w.name+"/"+mode+"/"+s.name, func(t *testing.T) {
					t.Parallel()
					c := newCluster(t, cp, w, mode == "availability")
					c.expectsOperator = mode == "default" && slices.Contains(s.stuck, w)
					defer func() {
						writes, failures := c.load.counts()
						operator := map[bool]string{false: "no", true: "yes"}[c.hadOperator]
						if t.Failed() {
							operator = "FAIL"
						}
						mu.Lock()
						defer mu.Unlock()
						rows = append(rows, fmt.Sprintf(format, w.name, mode, s.name, operator, writes, len(failures)))
					}()
					s.run(c)
					c.checkRequests()
					if c.hadOperator != c.expectsOperator {
						t.Errorf("needed an operator = %t, want %t", c.hadOperator, c.expectsOperator)
					}
				})
			}
		}
	}
}

func firstDeploy(c *cluster) {
	c.deploy()
	c.checkSpread()
}

func rollingUpdate(c *cluster) {
	c.deploy()
	c.release(":2")
	c.awaitHealthy(replicas)
	c.checkAvailable(availableInUpdate(c))
	c.checkSpread()
}

// availableInUpdate returns the number of pods that must stay available during an update.
func availableInUpdate(c *cluster) int {
	if c.workload.hasSurge {
		return replicas
	}
	return replicas - 1
}

// scaleToOne also restarts the single pod, first by a rollout and then by a crash.
func scaleToOne(c *cluster) {
	c.deploy()
	c.kubectl("scale", c.workload.object, "--replicas=1")
	c.awaitHealthy(1)

	single := c.kubelet.pods()
	c.kubectl("rollout", "restart", c.workload.object)
	c.awaitGone(single...)
	c.awaitHealthy(1)

	c.crash()
	c.awaitHealthy(1)

	c.kubectl("scale", c.workload.object, fmt.Sprint("--replicas=", replicas))
	c.awaitHealthy(replicas)
}

// scaleToZero follows a rolling update, so that the database also has the stores of pods that have been replaced.
func scaleToZero(c *cluster) {
	rollingUpdate(c)
	old := c.kubelet.pods()
	c.kubectl("scale", c.workload.object, "--replicas=0")
	c.awaitGone(old...)
	before, _ := c.load.counts()

	c.kubectl("scale", c.workload.object, fmt.Sprint("--replicas=", replicas))
	c.awaitHealthy(replicas)
	c.checkRequests()
	c.t.Logf("the new pods have all %d writes that the earlier ones had acknowledged", before)
}

// evictAll evicts each pod as early as it can. The replacements take longer to start than the evicted pods take to stop,
// so only the disruption budget keeps a copy alive.
func evictAll(c *cluster) {
	c.deploy()
	c.kubelet.setFaults(faults{pullTime: 10 * time.Second})
	pods := c.kubelet.pods()
	for _, p := range pods {
		c.evict(p)
	}
	c.awaitGone(pods...)
	c.checkAvailable(replicas - 1)
	c.awaitHealthy(replicas)
	c.checkSpread()
}

// brokenUpdate gives a healthy cluster a release that cannot be pulled, then one that crashes, and then a correct one.
func brokenUpdate(c *cluster) {
	c.deploy()
	c.release(missingTag)
	c.awaitState(1, "ImagePullBackOff")
	c.load.verify()
	c.release(crashingTag)
	c.awaitState(1, "CrashLoopBackOff")
	c.load.verify()
	c.release(":2")
	c.awaitHealthy(replicas)
	c.checkAvailable(availableInUpdate(c))
}

// brokenFirstDeploy starts with a wrong image. Kubernetes publishes the addresses of the broken pods, and keeps those
// pods until one of the corrected release is ready.
func brokenFirstDeploy(c *cluster) {
	c.release(missingTag)
	c.awaitState(replicas, "ImagePullBackOff")
	c.release(":2")
	c.awaitRecovery(replicas)
	c.awaitHealthy(replicas)
}

// allCrashing is like brokenFirstDeploy, but the release breaks after it has stored data.
func allCrashing(c *cluster) {
	c.deploy()
	c.kubelet.setFaults(faults{crashing: c.image})
	c.crash()
	c.awaitState(replicas, "CrashLoopBackOff")
	c.release(":2")
	c.awaitRecovery(replicas)
	c.awaitHealthy(replicas)
}

// outage turns all machines off, and then on again one after another.
func outage(c *cluster) {
	c.deploy()
	for i, p := range c.powerOff() {
		if i > 0 {
			time.Sleep(5 * time.Second)
		}
		c.kubelet.setPower(true, p)
	}
	c.awaitHealthy(replicas)
}

// lostMachine is an outage after which one machine stays off. Kubernetes deletes its pod after five minutes, which the
// scenario does immediately. The pod keeps terminating, and stays in DNS, until the machine returns.
func lostMachine(c *cluster) {
	c.deploy()
	pods := c.powerOff()
	lost := pods[0]
	c.kubectl("delete", "pod", lost.Metadata.Name, "--wait=false")
	c.kubelet.setPower(true, pods[1:]...)
	c.awaitRecovery(availableInUpdate(c)) // only a Deployment replaces a pod that is still terminating
	c.load.verify(lost)

	c.kubelet.setPower(true, lost)
	c.awaitHealthy(replicas)
}

// pendingPods is an outage after which all pods are replaced, and n of the new ones wait for a machine or a volume. Those
// have no address yet, so DNS does not list them.
func pendingPods(c *cluster, n int) {
	c.deploy()
	old := c.powerOff()
	c.kubelet.setFaults(faults{maxAttached: replicas - n})
	c.kubectl("delete", "pods", "--all", "--force", "--grace-period=0", "--wait=false")
	c.awaitGone(old...)
	if n == replicas-1 && c.workload.hasStore && !c.prefersAvailability {
		c.checkWaiting(20 * time.Second) // DNS lists only the pod itself, but for a minute it waits for the peers in its store
	}
	c.awaitRecovery(replicas - n)
	c.load.verify(c.find(func(p pod) bool { return p.Status.PodIP == "" })...)

	c.kubelet.setFaults(faults{})
	c.awaitHealthy(replicas)
}
