package controllers

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	replicas = 3 // as in the manifests
	// stuckTime is how long a pod must keep waiting to count as needing an operator. It exceeds the minute for which
	// a node waits for the peers of its previous run.
	stuckTime = 75 * time.Second
)

// A cluster is one workload under load, in its own Kubernetes namespace. Its methods are the steps of the scenarios.
type cluster struct {
	t        *testing.T
	cp       *controlPlane
	workload *workload
	network  *network
	kubelet  *kubelet
	load     *load

	manifest string
	image    string // the image of the latest release

	prefersAvailability bool
	expectsOperator     bool // whether the scenario must get stuck in awaitRecovery
	hadOperator         bool
	hadCrash            bool
}

// clusters counts the clusters, to give each its own names and addresses.
var clusters atomic.Int32

// newCluster prepares a namespace for w. If prefersAvailability is set, it enables that flag in the manifest.
func newCluster(t *testing.T, cp *controlPlane, w *workload, prefersAvailability bool) *cluster {
	text, err := os.ReadFile(w.manifest)
	must(t, err)
	c := &cluster{t: t, cp: cp, workload: w, manifest: string(text), image: w.image, prefersAvailability: prefersAvailability}
	if prefersAvailability {
		c.edit("# - "+w.choice, "- "+w.choice)
	}
	id := int(clusters.Add(1))
	namespace := fmt.Sprint(w.name, "-", id)
	cp.createNamespace(t, namespace, zoned, w.hasStore && !w.hasDatabase)
	c.network = startNetwork(t, cp.api, id, namespace)
	if w.hasDatabase {
		startDatabase(t, c.network)
	}
	c.kubelet = startKubelet(t, cp.api, c.network)
	c.load = startLoad(c)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs of the pods are in %s", c.kubelet.logs)
		}
	})
	return c
}

func (c *cluster) kubectl(args ...string) {
	c.t.Helper()
	c.cp.kubectl(c.t, "", append(args, "--namespace="+c.network.namespace)...)
}

// edit replaces a text that must occur once in the manifest.
func (c *cluster) edit(old, new string) {
	c.t.Helper()
	if n := strings.Count(c.manifest, old); n != 1 {
		c.t.Fatalf("%s has %q %d times, want once", c.workload.manifest, old, n)
	}
	c.manifest = strings.Replace(c.manifest, old, new, 1)
}

// release applies the manifest with the given tag of the image. The empty tag is the one that the file has.
func (c *cluster) release(tag string) {
	c.t.Helper()
	c.edit("image: "+c.image+"\n", "image: "+c.workload.image+tag+"\n")
	c.image = c.workload.image + tag
	c.cp.apply(c.t, c.network.namespace, c.manifest)
}

// deploy creates a healthy cluster that has data.
func (c *cluster) deploy() {
	c.t.Helper()
	c.release("")
	c.awaitHealthy(replicas)
	c.kubelet.fewestAvailable()
}

// find returns the pods that satisfy f.
func (c *cluster) find(f func(pod) bool) []pod {
	return slices.DeleteFunc(c.kubelet.pods(), func(p pod) bool { return !f(p) })
}

// awaitPods waits until exactly n pods satisfy f, which "what" describes.
func (c *cluster) awaitPods(n int, what string, f func(pod) bool) {
	c.t.Helper()
	await(c.t, fmt.Sprintf("%d pods that are %s", n, what), func() error {
		if len(c.find(f)) != n {
			return fmt.Errorf("the pods are %v", c.kubelet.pods())
		}
		return nil
	})
}

func (c *cluster) awaitState(n int, state string) {
	c.t.Helper()
	c.awaitPods(n, "in the state "+state, func(p pod) bool { return p.state() == state })
}

// awaitGone waits until the given pods no longer exist. New ones may have their names.
func (c *cluster) awaitGone(pods ...pod) {
	c.t.Helper()
	c.awaitPods(0, "to be replaced", func(p pod) bool {
		return slices.ContainsFunc(pods, func(old pod) bool { return old.Metadata.UID == p.Metadata.UID })
	})
}

func (c *cluster) isLatest(p pod) bool { return p.Spec.Containers[0].Image == c.image }

// awaitHealthy waits until there are only n available pods of the latest release, and checks their data.
func (c *cluster) awaitHealthy(n int) {
	c.t.Helper()
	await(c.t, fmt.Sprintf("%d available pods of %s, and no others", n, c.image), func() error {
		pods := c.kubelet.pods()
		if len(pods) != n || slices.ContainsFunc(pods, func(p pod) bool { return !p.isAvailable() || !c.isLatest(p) }) {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	c.load.verify()
}

// awaitRecovery waits until n pods of the latest release are available, in a cluster that has no available pod.
//
// If the scenario expects an operator, it first checks that the cluster is stuck and says why, and then bootstraps one
// pod. Otherwise nobody steps in, so the test fails if the cluster does not recover on its own.
func (c *cluster) awaitRecovery(n int) {
	c.t.Helper()
	if c.expectsOperator {
		p, reason := c.checkWaiting(stuckTime)
		c.t.Logf("the operator bootstraps %s, which says: %v", p.Metadata.Name, reason)
		c.workload.bootstrap(c, p)
		c.hadOperator = true
	}
	c.awaitPods(n, "available", func(p pod) bool { return p.isAvailable() && c.isLatest(p) })
}

// checkWaiting checks that no pod becomes available for the duration d, once one of the latest release is running. It
// returns that pod, and its reason for waiting.
func (c *cluster) checkWaiting(d time.Duration) (waiting pod, reason error) {
	c.t.Helper()
	await(c.t, "a running pod", func() error {
		pods := c.find(func(p pod) bool { return c.isLatest(p) && p.state() == "Running" })
		if len(pods) == 0 {
			return fmt.Errorf("the pods are %v", c.kubelet.pods())
		}
		waiting = pods[0]
		return nil
	})
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(pollInterval) {
		if pods := c.find(pod.isAvailable); len(pods) > 0 {
			c.t.Fatalf("%v did not wait, although another pod may have the only copy of a write", pods)
		}
	}
	await(c.t, "a probe that says why the pod waits", func() error {
		reason = c.kubelet.curl(waiting, "GET", c.workload.reasonPort+c.workload.reasonPath)
		if text := fmt.Sprint(reason); !strings.Contains(text, "error: 503") || !strings.Contains(text, c.workload.reason) {
			return fmt.Errorf("got %v, want status 503 with %q", reason, c.workload.reason)
		}
		return nil
	})
	return waiting, reason
}

// powerOff turns off the machines of all pods, and returns the pods.
func (c *cluster) powerOff() []pod {
	c.t.Helper()
	pods := c.kubelet.pods()
	c.checkRequests()
	c.hadCrash = true
	c.load.killAll(func() { c.kubelet.setPower(false, pods...) })
	c.awaitState(len(pods), "Unknown")
	return pods
}

// crash kills the containers of all pods, and waits until they have restarted.
func (c *cluster) crash() {
	c.t.Helper()
	pods := c.kubelet.pods()
	c.checkRequests()
	c.hadCrash = true
	c.load.killAll(func() { c.kubelet.crash(pods...) })
	c.awaitPods(len(pods), "restarted", func(p pod) bool { return p.Status.ContainerStatuses[0].RestartCount > 0 })
}

// evict evicts p as soon as the disruption budget allows, like kubectl drain.
func (c *cluster) evict(p pod) {
	c.t.Helper()
	eviction := fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, p.Metadata.Name)
	await(c.t, "the eviction of "+p.Metadata.Name, func() error {
		return c.cp.api.do("POST", c.kubelet.podPath(p.Metadata.Name)+"/eviction", eviction)
	})
}

// checkAvailable checks that at least n pods have been available at all times since deploy.
func (c *cluster) checkAvailable(n int) {
	c.t.Helper()
	if got := c.kubelet.fewestAvailable(); got < n {
		c.t.Errorf("at one time %d pods were available, want at least %d", got, n)
	}
}

// checkRequests checks that no request has failed, if the workload promises that. A crash ends the promise.
func (c *cluster) checkRequests() {
	c.t.Helper()
	if _, failures := c.load.counts(); c.workload.hasPreStop && !c.hadCrash && len(failures) > 0 {
		c.t.Errorf("%d requests failed although no pod crashed; the first is %v", len(failures), failures[0])
	}
}

// checkSpread checks that each pod has its own zone.
func (c *cluster) checkSpread() {
	c.t.Helper()
	checkSpread(c.t, zoned, c.kubelet.pods())
}
