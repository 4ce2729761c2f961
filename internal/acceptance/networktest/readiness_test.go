package networktest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// wantNotReady checks that err wraps gossip.ErrNotReady and contains the given text.
func wantNotReady(t *gossiptest.Sim, err error, text string) {
	t.Helper()
	if !errors.Is(err, gossip.ErrNotReady) || !strings.Contains(err.Error(), text) {
		t.Errorf("error = %v, want ErrNotReady with %q", err, text)
	}
}

// rowsAnywhere returns the number of distinct keys under "row:" on the running pods.
func (d *deployment) rowsAnywhere() int {
	keys := map[string]bool{}
	for _, p := range d.running() {
		for key := range p.Infos("row:") {
			keys[key] = true
		}
	}
	return len(keys)
}

// A pod that cannot hold the data must stall the update, and say why.
func TestRollingUpdateToALimitBelowTheData(t *testing.T) {
	for _, tt := range []struct {
		setting      string
		limits       gossip.Limits
		want         error
		wantCaughtUp bool
	}{
		{"Limits.Bytes", gossip.Limits{Bytes: 1 << 20}, gossip.ErrLimit, false},
		{"Limits.Infos", gossip.Limits{Infos: 100}, gossip.ErrLimit, false},
		{"Limits.Value", gossip.Limits{Value: 8 << 10}, gossip.ErrTooLarge, true},
	} {
		t.Run(tt.setting, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				old := d.grow(3)
				must(t, old[0].fill("row:", 200, 10_000))
				t.RunFor(5 * time.Second)
				_, err := d.try(30*time.Second, waitReady, podLimits(tt.limits))
				wantNotReady(t, err, tt.setting)
				if !errors.Is(err, tt.want) {
					t.Errorf("Start returns %v, want %v", err, tt.want)
				}

				small := d.start(podLimits(tt.limits), unawaited)
				t.RunFor(30 * time.Second)
				wantNotReady(t, small.CheckReady(), tt.setting)
				if got := hook.Of(small).IsCaughtUp(); got != tt.wantCaughtUp {
					t.Errorf("CaughtUp = %t, want %t", got, tt.wantCaughtUp)
				}
				for _, p := range old {
					must(t, p.CheckReady())
				}

				for key := range old[0].Infos("row:") {
					must(t, old[0].Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true}))
				}
				within(t, 2*time.Minute, "ready once the data fits", small.CheckReady)
			})
		})
	}
}

// A new pod drops entries, and then all other pods crash. Once it has capacity again, its limits are not the obstacle.
func TestSurvivorThatDroppedEntriesNeedsBootstrap(t *testing.T) {
	for setting, limits := range map[string]gossip.Limits{"Limits.Bytes": {Bytes: 1 << 20}, "Limits.Infos": {Infos: 100}} {
		for _, isEarly := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, early bootstrap %t", setting, isEarly), func(t *testing.T) {
				deploy(t, func(t *gossiptest.Sim, d *deployment) {
					old := d.grow(2)
					must(t, old[0].fill("row:", 200, 10_000))
					small := d.start(podLimits(limits), waitReady, unawaited)
					t.RunFor(10 * time.Second)
					if isEarly {
						must(t, small.Bootstrap())
					}
					d.kill(old[0])
					d.kill(old[1])
					t.RunFor(time.Minute)
					wantNotReady(t, small.CheckReady(), setting)

					for key := range small.Infos("row:") {
						must(t, small.Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true}))
					}
					t.RunFor(time.Minute)
					if !isEarly {
						wantNotReady(t, small.CheckReady(), "bootstrap one of its nodes")
						must(t, small.Bootstrap())
					}
					within(t, 5*time.Second, "ready after Bootstrap", small.CheckReady)
					if !small.Status().Incomplete {
						t.Error("the pod has stopped reporting the entries that the crashed pods may still hold")
					}
				})
			})
		}
	}
}

// The cluster is full, or holds more than fits on any node because both sides of a partition were filled.
func TestRollingUpdateRaisesTheLimitOfAFullCluster(t *testing.T) {
	for _, tt := range []struct{ pods, sides int }{{3, 1}, {3, 2}, {16, 4}} {
		t.Run(fmt.Sprintf("%d pods filled on %d sides", tt.pods, tt.sides), func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				old := d.grow(tt.pods, podLimits(gossip.Limits{Bytes: 1 << 20}))
				sides := make([][]int, tt.sides)
				for i, p := range old {
					sides[i%tt.sides] = append(sides[i%tt.sides], p.id)
				}
				d.heal = d.partition(sides[1:]...)
				t.RunFor(30 * time.Second)
				for side, p := range old[:tt.sides] {
					if err := p.fill(fmt.Sprint("row:", side, ":"), 200, 10_000); !errors.Is(err, gossip.ErrLimit) {
						t.Fatalf("filling returns %v, want ErrLimit", err)
					}
				}
				t.RunFor(5 * time.Second)
				d.isolate()
				t.RunFor(time.Minute)
				rows := d.rowsAnywhere()
				for i, p := range old {
					must(t, p.CheckReady())
					began := time.Now()
					fresh := d.start(waitReady, podLimits(gossip.Limits{Bytes: 8 << 20}))
					t.Logf("pod %d is ready after %v", i, time.Since(began))
					if got := fresh.count("row:"); got != rows {
						t.Errorf("pod %d is ready with %d of %d rows", i, got, rows)
					}
					must(t, d.shutDown(p))
				}
				if got := d.rowsAnywhere(); got != rows {
					t.Errorf("%d of %d rows are left", got, rows)
				}
			})
		})
	}
}

// A pod that waits for the cluster's data gets no work, also if it never becomes ready.
func TestUnreadyPodGetsNoWork(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{waitReady, serve(0)}
		old := d.grow(1)[0]
		must(t, old.fill("row:", 1, 2000))
		d.wg.Go(func() {
			_, err := d.try(20*time.Second, podLimits(gossip.Limits{Value: 1 << 10}))
			wantNotReady(t, err, "Limits.Value")
		})
		warmingUp := d.start(podSetup(func(n *grapevine.Node) error { return n.SetDraining(true) }))
		d.start()
		t.RunFor(10 * time.Second)
		q := work.Query(t.Context(), old, nil, nil)
		answers := 0
		for range q.Answers() {
			answers++
		}
		if m, _ := old.member(warmingUp); len(old.Members()) != 4 || answers != 2 || q.Wait() != nil || !m.Draining {
			t.Errorf("%d of the members %v answer a query, with error %v", answers, old.Members(), q.Wait())
		}
		t.RunFor(15 * time.Second)
	})
}

// A job that writes something and ends has either done so, or gets an error.
func TestJobWithALateSidecar(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		got := d.subscribe(d.grow(3)[0], "flush")
		alone := d.start(lateSidecar(time.Minute), unawaited)
		t.RunFor(10 * time.Second)
		if log := alone.log.String(); !strings.Contains(log, `level=WARN msg="node is not ready yet`) {
			t.Errorf("a pod whose seeds did not answer logs:\n%s", log)
		}
		must(t, alone.Publish(t.Context(), "flush", []byte("lost"), nil))
		if err := d.shutDown(alone); !errors.Is(err, gossip.ErrTooFewPeers) {
			t.Errorf("Shutdown of a pod that never joined returns %v, want ErrTooFewPeers", err)
		}

		job := d.start(lateSidecar(20 * time.Second))
		must(t, job.Publish(t.Context(), "flush", []byte("all"), nil))
		must(t, d.shutDown(job))
		t.RunFor(time.Second)
		if got.get("all") != 1 {
			t.Errorf("the subscriber got %v, want the job's event", got)
		}
	})
}

// New pods have learned of all members when a partition interrupts the transfer of the data.
func TestPartitionWhileCatchingUp(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate, d.with = 8*mbit, []podOption{podSeeds(seeds(1)...)}
		old := d.grow(12)
		must(t, old[0].fill("row:", 500, 10_000))
		t.RunFor(30 * time.Second)
		var ready census
		for range 2 {
			p, start := d.create(waitReady)
			d.wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if start(ctx) == nil {
					ready.add(fmt.Sprint(p.count("row:"), " rows"))
				}
			})
		}
		t.RunFor(2 * time.Second)
		d.isolate(old...)
		t.RunFor(2 * time.Minute)
		if ready.others() > 0 {
			t.Errorf("pods became ready with %v", &ready)
		}
	})
}

// In an ordered rollout with a shared list of seeds, the second pod starts only once the first is ready.
func TestFirstNodeNeedsBootstrap(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{podSeeds(seeds(1, 2, 3, 200)...)}
		first := d.start(unawaited)
		t.RunFor(5 * time.Minute)
		wantNotReady(t, first.CheckReady(), "bootstrap")
		must(t, first.Bootstrap())
		within(t, 5*time.Second, "ready", first.CheckReady)
		must(t, first.fill("row:", 10, 10))
		second := d.start(waitReady)

		must(t, d.shutDown(first))
		_, err := d.try(5*time.Minute, podName(first.name), waitReady, lateSidecar(time.Hour))
		wantNotReady(t, err, "no seed has answered")

		// Bootstrap does not let a node skip the data of a cluster that it can reach.
		d.rate = 8 * mbit
		must(t, second.fill("row:", 800, 10_000))
		if got := d.start(waitReady, podSetup((*grapevine.Node).Bootstrap)).count("row:"); got != 800 {
			t.Errorf("a bootstrapped pod is ready with %d of 800 rows", got)
		}
	})
}

// Only a list of seeds that names every node, and no other, proves that a cluster is new.
func TestNewClusterBecomesReady(t *testing.T) {
	returns := func(addrs []transport.Addr, err error) []resolver.Resolver {
		return []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) { return addrs, err })}
	}
	for _, tt := range []struct {
		name  string
		pods  int
		seeds []resolver.Resolver
		want  bool
	}{
		{"the only seed", 1, seeds(1), true},
		{"all seeds", 3, seeds(1, 2, 3), true},
		{"all seeds and more pods", 12, seeds(1, 2, 3), true},
		{"a seed is missing", 12, seeds(1, 2, 200), false},
		{"empty list", 1, returns(nil, nil), false},
		{"misspelled name", 1, returns(nil, &net.DNSError{Name: "web", IsNotFound: true}), false},
		{"one resolver fails", 3, append(seeds(1, 2, 3), returns(nil, errors.New("timeout"))...), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				for range tt.pods {
					p := d.start(podSeeds(tt.seeds...), unawaited)
					// Constant writes keep the digests from agreeing, and suppress heartbeats.
					defer every(50*time.Millisecond, func() { _ = p.AddInfo(p.name, []byte(time.Now().String()), 0) })()
				}
				allReady := func() (err error) {
					for _, p := range d.running() {
						err = errors.Join(err, p.CheckReady())
					}
					return err
				}
				if !tt.want {
					t.RunFor(20 * time.Second)
					for _, p := range d.running() {
						wantNotReady(t, p.CheckReady(), "bootstrap")
					}
					must(t, d.running()[0].Bootstrap())
				}
				within(t, 15*time.Second, "ready", allReady)
			})
		})
	}
}

// The pods advertise host names, as certificates require, and their seeds resolve to IP addresses.
func TestNewClusterWithHostNames(t *testing.T) {
	for format, want := range map[string]bool{"web-%d.db": true, "web-%d.db.prod.svc": true, "web-%d.dbx": false} {
		t.Run(format, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				var addrs []transport.Addr
				for id := 1; id <= 3; id++ {
					addrs = append(addrs, address(id).WithServerName(fmt.Sprintf(format, id)))
				}
				hostName := func(p *pod, _ *grapevine.Config) { p.host = p.name + ".db" }
				d.with = []podOption{hostName, unawaited, podSeeds(resolver.Static(addrs...))}
				for _, p := range d.grow(2) {
					wantNotReady(t, p.CheckReady(), "bootstrap")
				}
				d.grow(1)
				for _, p := range d.running() {
					if err := p.CheckReady(); (err == nil) != want {
						t.Errorf("CheckReady returns %v, want ready: %t", err, want)
					}
				}
			})
		})
	}
}

func TestWholeClusterStartsTogether(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		const n = 30
		var starts []func(context.Context) error
		for i := range n {
			_, start := d.create(waitReady, podZone(fmt.Sprint("z", i%3)))
			starts = append(starts, start)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		began := time.Now()
		eachPod(d.running(), func(i int, p *pod) {
			t.RunFor(time.Duration(i) * 7 * time.Millisecond)
			if err := starts[i](ctx); err != nil {
				t.Error(err)
			} else if got := len(p.Members()); got != n {
				t.Errorf("a pod is ready with %d of %d members", got, n)
			}
		})
		t.Log("all pods are ready after", time.Since(began))
	})
}

// The old pod stops the moment that the new one is ready, and the others must not be left with neither.
func TestReadyPodIsKnown(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.setLatency(40 * time.Millisecond)
		all := d.grow(5)
		defer every(20*time.Millisecond, func() { _ = all[0].AddInfo("clock", []byte(time.Now().String()), 0) })()
		for range 3 {
			fresh := d.start(waitReady)
			must(t, d.shutDown(d.running()[1]))
			t.RunFor(81 * time.Millisecond) // the new pod's descriptor may still be two hops from the farthest pod
			for _, p := range d.running() {
				if m, ok := p.member(fresh); !ok || m.Draining {
					t.Errorf("the old pod has stopped, but %s lists its successor as %v", p.name, m)
				}
			}
		}
	})
}

// A pod that bootstraps at every start loses its links in the middle of the transfer. It must wait for the other pods if
// they return, and come up alone if they do not.
func TestBootstrappedPodLosesLinksWhileCatchingUp(t *testing.T) {
	for name, isGone := range map[string]bool{"partition": false, "crash": true} {
		t.Run(name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.rate = 8 * mbit
				old := d.grow(3)
				must(t, old[0].fill("row:", 500, 10_000))
				t.RunFor(20 * time.Second)
				nodes, result := make(chan *grapevine.Node, 1), make(chan error, 1)
				p, start := d.create(waitReady, podSetup(func(n *grapevine.Node) error {
					nodes <- n
					return n.Bootstrap()
				}))
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				d.wg.Go(func() { result <- start(ctx) })
				node := <-nodes
				t.RunFor(2 * time.Second)
				if isGone {
					d.kill(old...)
				} else {
					d.isolate(old...)
				}
				t.RunFor(40 * time.Second)
				wantNotReady(t, node.CheckReady(), "has lost the link")
				d.isolate()
				within(t, 40*time.Second, "ready", node.CheckReady)
				must(t, <-result)
				if (p.count("row:") < 500) != isGone {
					t.Errorf("the pod is ready with %d of 500 rows", p.count("row:"))
				}
			})
		})
	}
}

// The data reaches a new pod in bursts, as it does if the pod is short of CPU time and its socket's window opens rarely. Its
// requests still reach the old pod, whose responses wait behind the data.
func TestSlowPodIsNotRefused(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate = 8 * mbit
		old := d.grow(1)[0]
		must(t, old.fill("row:", 200, 10_000))
		t.RunFor(10 * time.Second)
		const period, open = 2700 * time.Millisecond, 300 * time.Millisecond
		began := time.Now()
		t.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
			if left := period - open - time.Since(began)%period; p.From == old.id && left > 0 {
				return gossiptest.Verdict{Late: left}
			}
			return gossiptest.Verdict{}
		})
		p, err := d.try(2*time.Minute, waitReady)
		if n := old.Stats().Refused.Misbehaved; n > 0 {
			t.Errorf("the new pod is refused %d times as misbehaved", n)
		}
		must(t, err)
		if p.count("row:") != 200 {
			t.Errorf("the pod is ready with %d of 200 rows", p.count("row:"))
		}
	})
}

// Two new pods find each other long before they reach the cluster. They must not take its old suspicion for a new one,
// and list a member that failed before they started.
func TestLatePodsInheritFailures(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		old := d.grow(3)
		d.kill(old[2])
		t.RunFor(time.Minute)
		d.isolate(old...)
		late := []*pod{d.start(unawaited), d.start(unawaited)}
		t.RunFor(20 * time.Second)
		d.isolate()
		for _, p := range late {
			within(t, time.Minute, "readiness", p.CheckReady)
			t.RunFor(100 * time.Millisecond)
			if m, ok := p.member(old[2]); ok {
				t.Errorf("%s lists %v, which failed before it started", p.name, m)
			}
		}
	})
}

// Pods that never become ready, because a seed is missing, have joined nevertheless. They must count from when an entry
// arrives, or members would have no time to refute the suspicions from a partition.
func TestUnreadyPodsDateNewsFromReceipt(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		all := d.grow(2, podSeeds(seeds(1, 2, 99)...), unawaited)
		t.RunFor(20 * time.Second)
		d.isolate(all[0])
		must(t, all[0].AddInfo("k", []byte("v"), 0))
		t.RunFor(20 * time.Second)
		d.isolate()
		within(t, time.Minute, "healing", func() error { _, err := all[1].GetInfo("k"); return err })
		if all[1].CheckReady() == nil {
			t.Fatal("the pod is ready without one of its seeds")
		}
		info, err := all[1].WaitFor(t.Context(), "k", func(gossip.Info) bool { return true })
		must(t, err)
		if info.Known > time.Second {
			t.Errorf("Known = %v for an entry that has just arrived, want at most 1s", info.Known)
		}
	})
}
