package networktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// endings are the two ways to end a pod for good.
var endings = map[string]func(*deployment, *pod) error{"Shutdown": (*deployment).shutDown, "Close": (*deployment).close}

// allEndings also includes the way to end a pod without leaving.
var allEndings = map[string]func(*deployment, *pod) error{
	"Shutdown": (*deployment).shutDown, "Close": (*deployment).close,
	"Stop": func(d *deployment, p *pod) error { defer d.delete(p); return p.Stop(context.Background()) },
}

var work = calls.NewMethod("work", gossip.Bytes(), gossip.Bytes(), nil)

// serve registers a handler for work that takes the given time and then counts the job.
func serve(takes time.Duration) podOption {
	return podSetup(func(n *grapevine.Node) error {
		return work.Handle(n, func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
			err := sleep(ctx, takes)
			if err == nil {
				(&pod{Node: n}).jobs().Add(1)
			}
			return nil, err
		})
	})
}

// outcome classifies the result of a call.
func outcome(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, calls.ErrNoHandler) || calls.MayHaveRun(err):
		return err.Error()
	}
	return "safe to repeat"
}

// load starts f once per period without waiting for earlier calls, until stop is called.
func load(period time.Duration, f func(n int)) (stop func()) {
	var wg sync.WaitGroup
	n := 0
	end := every(period, func() {
		n++
		wg.Add(1)
		go func(n int) { defer wg.Done(); f(n) }(n)
	})
	return func() { end(); wg.Wait() }
}

// In a scale-down, most peers of a pod are stopping too.
func TestManyPodsStopTogether(t *testing.T) {
	scaleDown := func(from, to int) func(d *deployment) (stay, going []*pod) {
		return func(d *deployment) (stay, going []*pod) {
			all := d.grow(from)
			d.t.Rand().Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			return all[:to], all[to:]
		}
	}
	layouts := map[string]func(d *deployment) (stay, going []*pod){
		"40 to 3": scaleDown(40, 3),
		"40 to 1": scaleDown(40, 1), // more pods need the survivor than it has links
		"two of three zones": func(d *deployment) (stay, going []*pod) {
			const n = 8
			return d.grow(n, podZone("a")), append(d.grow(n, podZone("b")), d.grow(n, podZone("c"))...)
		},
		"dial-only pods and their hubs": func(d *deployment) (stay, going []*pod) {
			hubs := d.grow(8)
			return hubs[:1], append(hubs[1:], d.grow(8, dialOnlyPod)...)
		},
	}
	for layout, arrange := range layouts {
		for how, end := range endings {
			for _, spread := range []time.Duration{0, 20 * time.Millisecond, 100 * time.Millisecond} {
				t.Run(fmt.Sprint(layout, "/", how, "/", spread), func(t *testing.T) {
					deploy(t, func(t *gossiptest.Sim, d *deployment) {
						stay, going := arrange(d)
						stopTogether(t, d, stay[0], going, spread, end)
					})
				})
			}
		}
	}
}

func stopTogether(t *gossiptest.Sim, d *deployment, stays *pod, going []*pod, spread time.Duration, end func(*deployment, *pod) error) {
	got := d.subscribe(stays, "audit")
	var delays []time.Duration
	for _, p := range going {
		must(t, p.Put(t.Context(), "worker:"+p.name, nil, &gossip.WriteOptions{Ephemeral: true}))
		must(t, p.Publish(t.Context(), "audit", []byte("began"), nil))
		p.jobs().Add(1)
		delays = append(delays, time.Duration(d.t.Rand().Int64N(int64(spread)+1)))
	}
	t.RunFor(time.Second)
	seen := d.memberEvents(stays)
	eachPod(going, func(i int, p *pod) {
		t.RunFor(delays[i])
		p.jobs().Add(1)
		if err := errors.Join(p.Publish(t.Context(), "audit", []byte("ended"), nil), end(d, p)); err != nil {
			t.Error(err)
		}
	})
	t.RunFor(2 * time.Second)
	if ghosts, workers := len(stays.Members())-len(d.running()), stays.count("worker:"); ghosts != 0 || workers != 0 {
		t.Errorf("after 2 s, %d stopped pods are members and %d are registered", ghosts, workers)
	}
	t.RunFor(15 * time.Second)
	n := len(going)
	if sum := int(stays.jobs().Value()); sum != 2*n || got.get("ended") != n || got.get("gap") > 0 {
		t.Errorf("after %d pods have stopped, the count is %d and the events are %v", n, sum, got)
	}
	if seen.get("left") != n || seen.get("failed") > 0 {
		t.Errorf("after %d pods have stopped, the membership events are %v", n, seen)
	}
}

func TestAllPodsStopTogether(t *testing.T) {
	for how, end := range allEndings {
		for _, n := range []int{1, 2, 30} {
			for _, gap := range []time.Duration{0, 3 * time.Millisecond} {
				t.Run(fmt.Sprint(how, "/", n, "/", gap), func(t *testing.T) {
					deploy(t, func(t *gossiptest.Sim, d *deployment) {
						pods := d.grow(n)
						began := time.Now()
						eachPod(pods, func(i int, p *pod) {
							t.RunFor(time.Duration(i) * gap)
							p.jobs().Add(1)
							before := p.Stats().Dials
							if err := end(d, p); err != nil {
								t.Error(err)
							}
							if dials := p.Stats().Dials - before; dials > uint64(4*n) {
								t.Errorf("%s made %d dials while it stopped, want at most 4 per member", p.name, dials)
							}
						})
						if took := time.Since(began); took > 1500*time.Millisecond {
							t.Errorf("stopping takes %v of virtual time", took)
						} else {
							t.Log("stopping takes", took)
						}
					})
				})
			}
		}
	}
}

// The last pod of a scale-down has dropped entries that no other pod is left to supply.
func TestLastPodStopsLookingForDroppedEntries(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		small := d.grow(1, podLimits(gossip.Limits{Infos: 100}))[0]
		large := d.start()
		must(t, large.fill("row:", 300, 10))
		t.RunFor(5 * time.Second)
		if err := d.shutDown(large); !errors.Is(err, gossip.ErrTooFewPeers) || !small.Status().Incomplete {
			t.Fatalf("Shutdown returns %v, and Incomplete is %t", err, small.Status().Incomplete)
		}
		for key := range small.Infos("row:") {
			must(t, small.Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true}))
		}
		t.RunFor(10 * time.Minute)
		if small.Status().Incomplete {
			t.Errorf("the pod is still incomplete with %d entries", small.Status().Infos)
		}
	})
}

// Two pods that stop together must not take each other's confirmation for that of a member that stays.
func TestStoppingPeerIsNoSuccessor(t *testing.T) {
	for _, how := range []string{"Shutdown", "Stop"} {
		t.Run(how, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				all := d.grow(3)
				d.isolate(all[0])
				must(t, all[1].fill("row:", 1, 10))
				t.RunFor(100 * time.Millisecond)
				eachPod(all[1:], func(_ int, p *pod) {
					if err := allEndings[how](d, p); !errors.Is(err, gossip.ErrTooFewPeers) {
						t.Errorf("%s of %s returns %v, want ErrTooFewPeers", how, p.name, err)
					}
				})
			})
		})
	}
}

// The result of Shutdown says whether the pod's last write is safe.
func TestShutdownReportsUnconfirmedWrites(t *testing.T) {
	for _, tt := range []struct {
		name    string
		prepare func(d *deployment, p *pod, others []*pod)
		want    error
	}{
		{"partition begins", func(d *deployment, p *pod, _ []*pod) { d.isolate(p) }, gossip.ErrTooFewPeers},
		{"long partition", func(d *deployment, p *pod, _ []*pod) { d.isolate(p); d.t.RunFor(time.Minute) }, gossip.ErrTooFewPeers},
		{"partition has just ended", func(d *deployment, p *pod, _ []*pod) {
			d.isolate(p)
			d.t.RunFor(time.Minute)
			d.isolate()
		}, nil},
		{"all peers have lost power", func(d *deployment, p *pod, others []*pod) {
			peers := append(p.Incoming(), p.Outgoing()...)
			for _, other := range others {
				if slices.Contains(peers, other.GetNodeID()) {
					d.powerOff(other.id)
				}
			}
		}, nil},
		{"the members that stay are suspected", func(d *deployment, p *pod, others []*pod) {
			d.isolate(others[:2]...)
			d.t.RunFor(5 * time.Second)
			eachPod(others[2:], func(_ int, other *pod) { _ = other.SetDraining(true) })
			for _, other := range others[2:] {
				d.wg.Go(func() { _ = d.shutDown(other) })
			}
		}, gossip.ErrTooFewPeers},
		{"the others are too small", func(d *deployment, _ *pod, others []*pod) {
			d.start(podLimits(gossip.Limits{Value: 1 << 10}))
			eachPod(others, func(_ int, other *pod) { _ = d.shutDown(other) })
		}, gossip.ErrTooFewPeers},
		{"the others are too small and draining", func(d *deployment, _ *pod, others []*pod) {
			_ = d.start(podLimits(gossip.Limits{Value: 1 << 10})).SetDraining(true)
			eachPod(others, func(_ int, other *pod) { _ = d.shutDown(other) })
		}, gossip.ErrTooFewPeers},
		{"the others are draining", func(d *deployment, _ *pod, others []*pod) {
			eachPod(others, func(_ int, other *pod) { _ = other.SetDraining(true) })
			d.t.RunFor(time.Second)
		}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				all := d.grow(12)
				p := all[0]
				tt.prepare(d, p, all[1:])
				must(t, p.AddInfo("row:last", make([]byte, 2000), 0))
				if err := d.shutDown(p); !errors.Is(err, tt.want) {
					t.Errorf("Shutdown returns %v, want %v", err, tt.want)
				}
				t.RunFor(5 * time.Second)
				if isSafe := d.rowsAnywhere() == 1; isSafe != (tt.want == nil) {
					t.Errorf("another pod has the write: %t", isSafe)
				}
			})
		})
	}
}

// The successor has learned of a large value through a pod that cannot hold it, and so has only a marker.
func TestHandoverIncludesOversizedValues(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.grow(1, podLimits(gossip.Limits{Value: 1 << 10}))
		both := d.grow(2)
		writer, successor := both[0], both[1]
		pair := []int{writer.id, successor.id}
		heal := t.Impose(fault.Fault{Kind: fault.OneWay, Nodes: pair, To: pair})
		t.RunFor(10 * time.Second)
		must(t, writer.fill("row:", 1, 2000))
		t.RunFor(2 * time.Minute)
		heal()
		d.dropDials(func(from, _ int) bool { return from == successor.id })
		if err := d.shutDown(writer); err != nil || successor.count("row:") != 1 {
			t.Errorf("Shutdown returns %v, and the successor has %d rows", err, successor.count("row:"))
		}
	})
}

// A pod loses power during a scale-down, and its peers leave before they notice.
func TestLastPodNoticesACrash(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		all := d.grow(16)
		last := all[0]
		peers := append(last.Incoming(), last.Outgoing()...)
		dead := all[1+slices.IndexFunc(all[1:], func(p *pod) bool { return !slices.Contains(peers, p.GetNodeID()) })]
		d.powerOff(dead.id)
		eachPod(all[1:], func(_ int, p *pod) {
			if p != dead {
				_ = d.shutDown(p) // the result depends on whether the pod finds the last one
			}
		})
		within(t, time.Minute, "the dead pod is failed", func() error {
			if m, ok := last.member(dead); ok {
				return fmt.Errorf("it is listed as %v", m)
			}
			return nil
		})
	})
}

func TestHungPeerDoesNotDelayShutdown(t *testing.T) {
	for how, end := range allEndings {
		for hung := 1; hung <= 2; hung++ {
			t.Run(fmt.Sprint(how, "/", hung), func(t *testing.T) {
				deploy(t, func(t *gossiptest.Sim, d *deployment) {
					all := d.grow(3)
					d.isolate(all[hung])
					began := time.Now()
					err := end(d, all[0])
					if took := time.Since(began); err != nil || took > time.Second || strings.Contains(all[0].log.String(), "confirmed") {
						t.Errorf("stopping returns %v after %v of virtual time, and logs:\n%s", err, took, &all[0].log)
					}
				})
			})
		}
	}
}

// Calls and queries go on while every pod that serves them is replaced, with some latency so that requests are in
// flight when a pod stops.
func TestRollingUpdateLeavesNoCallInDoubt(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.setLatency(10 * time.Millisecond)
		d.with = []podOption{waitReady, serve(100 * time.Millisecond)}
		all := d.grow(4)
		front, seen := all[0], d.memberEvents(all[0])
		var results, queries census
		stopCalls := load(3*time.Millisecond, func(n int) {
			list := front.Members()
			_, err := work.Call(t.Context(), front, list[n%len(list)].NodeID, nil)
			results.add(outcome(err))
		})
		stopQueries := load(20*time.Millisecond, func(int) {
			q := work.Query(t.Context(), front, nil, nil)
			for range q.Answers() {
				results.add("ok")
			}
			queries.add(fmt.Sprint(q.Wait()))
		})
		for range 5 {
			d.start()
			must(t, d.shutDown(d.running()[1]))
		}
		stopCalls()
		stopQueries()
		t.RunFor(15 * time.Second)
		if results.others("ok", "safe to repeat") > 0 || results.get("safe to repeat") == 0 || queries.others("<nil>") > 0 {
			t.Errorf("calls: %v; queries: %v", &results, &queries)
		}
		if got, want := int(front.jobs().Value()), results.get("ok"); got != want {
			t.Errorf("the handlers have counted %d jobs, and %d calls have succeeded", got, want)
		}
		if seen.others("joined", "updated", "left") > 0 {
			t.Errorf("the membership events are %v", seen)
		}
	})
}

// A pod is a member while it is still fetching the cluster's data.
func TestJoiningPodHasItsHandlers(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate, d.with = 20*mbit, []podOption{serve(0)}
		all := d.grow(2)
		must(t, all[0].fill("row:", 300, 10_000))
		t.RunFor(10 * time.Second)
		var queries census
		stop := load(20*time.Millisecond, func(int) { queries.add(fmt.Sprint(work.Query(t.Context(), all[0], nil, nil).Wait())) })
		handled := calls.For(d.start().Gossip).Stats().Handled
		stop()
		if queries.others("<nil>") > 0 || handled == 0 {
			t.Errorf("the pod has handled %d queries during Start; the results are %v", handled, &queries)
		}
	})
}

func TestDrainingPodIsSkipped(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		all := d.grow(3, serve(0))
		for _, draining := range []bool{true, false} {
			must(t, all[1].SetDraining(draining))
			must(t, all[1].SetMeta(fmt.Append(nil, draining)))
			t.RunFor(time.Second)
			if m, _ := all[0].member(all[1]); m.Draining != draining || string(m.Meta()) != fmt.Sprint(draining) {
				t.Errorf("after SetDraining(%t), the member is %v with Meta %q", draining, m, m.Meta())
			}
			isAsked, q := false, work.Query(t.Context(), all[0], nil, nil)
			for m := range q.Answers() {
				isAsked = isAsked || m.NodeID == all[1].GetNodeID()
			}
			if err := all[1].CheckReady(); q.Wait() != nil || isAsked == draining || (err != nil) != draining {
				t.Errorf("after SetDraining(%t), the pod is asked: %t, with error %v; CheckReady returns %v", draining, isAsked, q.Wait(), err)
			}
			_, err := work.Call(t.Context(), all[0], all[1].GetNodeID(), nil)
			must(t, err)
		}
	})
}

// An old pod lives on for half a minute after its successor has registered under the same key.
func TestSuccessorTakesOverAnEphemeralKey(t *testing.T) {
	const key = "shard:7"
	for _, tt := range []struct {
		name          string
		before, after func(old *pod) error
	}{
		{name: "draining before", before: func(old *pod) error { return old.SetDraining(true) }},
		{name: "released before", before: func(old *pod) error { return old.Release(context.Background(), key) }},
		{name: "draining after it has reclaimed the key", after: func(old *pod) error {
			for v, _ := old.GetInfo(key); string(v) != "old"; v, _ = old.GetInfo(key) {
				time.Sleep(100 * time.Millisecond)
			}
			return old.SetDraining(true)
		}},
		{name: "leaving after it has reclaimed the key", after: func(old *pod) error {
			for v, _ := old.GetInfo(key); string(v) != "old"; v, _ = old.GetInfo(key) {
				time.Sleep(100 * time.Millisecond)
			}
			return errors.Join(old.Release(context.Background(), key), old.Close())
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				all := d.grow(3)
				old, ephemeral := all[2], &gossip.WriteOptions{Ephemeral: true}
				must(t, old.Put(t.Context(), key, []byte("old"), ephemeral))
				t.RunFor(2 * time.Second)
				if tt.before != nil {
					must(t, tt.before(old))
				}
				t.RunFor(2 * time.Second)
				if v, _ := all[0].GetInfo(key); string(v) != "old" {
					t.Errorf("before the successor starts, the key is %q", v)
				}
				must(t, d.start().Put(t.Context(), key, []byte("new"), ephemeral))
				t.RunFor(100 * time.Millisecond)
				if tt.after != nil {
					must(t, tt.after(old))
					t.RunFor(100 * time.Millisecond)
				}
				var seen census
				stop := every(10*time.Millisecond, func() { v, _ := all[0].GetInfo(key); seen.add(string(v)) })
				t.RunFor(28 * time.Second)
				must(t, d.shutDown(old))
				t.RunFor(40 * time.Second)
				stop()
				if seen.others("new") > 0 {
					t.Errorf("the values of the key were %v", &seen)
				}
			})
		})
	}
}

func TestStopWithoutLeaving(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		all := d.grow(4)
		p, seen := all[1], d.memberEvents(all[0])
		p.jobs().Add(1)
		p.jobs().Add(1)
		must(t, p.Stop(t.Context()))
		d.delete(p)
		p = d.start(podName(p.name), waitReady)
		t.RunFor(15 * time.Second)
		if m, ok := all[0].member(p); !ok || m.Draining || seen.get("left")+seen.get("failed") > 0 || p.jobs().Value() != 2 {
			t.Errorf("after a restart, the member is %v, the events are %v and the count is %d", m, seen, p.jobs().Value())
		}

		must(t, p.Stop(t.Context()))
		d.delete(p)
		t.RunFor(15 * time.Second)
		if seen.get("left") > 0 || seen.get("failed") != 1 {
			t.Errorf("without a restart, the events are %v, want one failure", seen)
		}
	})
}

// Requests and new connections cross the shutdown at every possible moment. A call must either get its response, or
// fail without having run.
func TestCallsCrossAShutdown(t *testing.T) {
	for how, end := range allEndings {
		t.Run(how, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.setLatency(5 * time.Millisecond)
				var handled, results census
				callee := d.grow(1, podSetup(func(n *grapevine.Node) error {
					return work.Handle(n, func(context.Context, calls.Caller, []byte) ([]byte, error) {
						handled.add("ok")
						return nil, nil
					})
				}))[0]
				callers := d.grow(12)
				d.wg.Go(func() {
					t.RunFor(50 * time.Millisecond)
					if err := end(d, callee); err != nil {
						t.Error(err)
					}
				})
				eachPod(callers, func(i int, p *pod) {
					t.RunFor(time.Duration(i) * 7 * time.Millisecond) // its first call opens the connection
					defer load(time.Millisecond, func(int) {
						_, err := work.Call(t.Context(), p, callee.GetNodeID(), nil)
						results.add(outcome(err))
					})()
					t.RunFor(200 * time.Millisecond)
				})
				if results.others("ok", "safe to repeat") > 0 || results.get("ok") != handled.get("ok") || results.get("ok") == 0 {
					t.Errorf("%d calls were handled, and the results are %v", handled.get("ok"), &results)
				}
			})
		})
	}
}

// A pod that crashes while it is draining must not be draining after a restart from its disk.
func TestRestartEndsDraining(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		other, disk := d.grow(2)[0], podDisk()
		p := d.start(podName("db"), disk)
		must(t, p.SetDraining(true))
		t.RunFor(5 * time.Second)
		d.kill(p)
		p = d.start(podName("db"), disk, waitReady)
		t.RunFor(2 * time.Second)
		if m, ok := other.member(p); !ok || m.Draining || p.CheckReady() != nil {
			t.Errorf("the member is %v, and CheckReady returns %v", m, p.CheckReady())
		}
	})
}
