package deletiontest

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// settling is enough time for a member that has returned to end its absence, and for all nodes to clear their marks.
const settling = 3 * time.Minute

// turnOver begins more sessions on n, and deletes the oldest ones so that no more than the given number are live. It returns the number of
// sessions that have then begun.
func turnOver(t nodetest.T, n *grapevine.Node, begun, more, live int) int {
	ctx, value, opts := context.Background(), make([]byte, 100), &gossip.WriteOptions{NoWait: true}
	for i := begun; i < begun+more; i++ {
		err := n.Put(ctx, session(i), value, opts)
		if err == nil && i >= live {
			err = n.Delete(ctx, session(i-live), opts)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Must(t, n.Sync(ctx))
	return begun + more
}

func session(i int) string { return fmt.Sprintf("session:%012d", i) }

// restart stops and starts the pods one after another.
func (w *world) restart(pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		w.stop(p)
		w.check(p.try())
	}
}

// replace puts a pod with a new name and no disk in the place of each of pods, one after another. It returns the new pods.
func (w *world) replace(pods ...*pod) (next []*pod) {
	w.Helper()
	for _, p := range pods {
		w.names++
		q := w.diskless(fmt.Sprint("pod-", w.names))
		w.check(q.try())
		w.stop(p)
		next = append(next, q)
	}
	return next
}

// checkTombstones returns an error unless n holds the ordinary budget, and besides that at most the given number of tombstones.
func checkTombstones(n *grapevine.Node, exposed int) error {
	if s := n.Status(); s.Tombstones < s.TombstonesLimit || s.Tombstones > s.TombstonesLimit+exposed || s.Retention != math.MaxInt64 {
		return fmt.Errorf("%s holds %d tombstones and has a Retention of %v, want %d, up to %d exposed ones and no limit",
			n.NodeName(n.GetNodeID()), s.Tombstones, s.Retention, s.TombstonesLimit, exposed)
	}
	return nil
}

func (w *world) wantTombstones(exposed int, pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		w.check(checkTombstones(p.Node, exposed))
	}
}

// All sessions are live during a deploy, and are deleted just after it. That would fill the room for exposed tombstones in nine days.
func TestDeploysLeaveNoTombstones(t *testing.T) {
	days := 3
	if isFull() {
		days = 12
	}
	rolling := func(w *world, _ int, p []*pod) { w.restart(p...) }
	for _, tc := range []struct {
		name     string
		pods     int
		hasDisks bool
		deploy   func(w *world, day int, p []*pod)
		exposed  int
	}{
		{"stable names with disks", 3, true, rolling, 0},
		{"one node", 1, true, rolling, 0},
		{"stable names without disks", 3, false, rolling, 0},
		{"random names without disks", 3, false, func(w *world, _ int, p []*pod) { copy(p, w.replace(p...)) }, 0},
		{"all nodes restart together", 3, true, func(w *world, _ int, p []*pod) {
			w.crash(p...)
			w.startTogether(time.Second, p...)
		}, 0},
		{"a node without a disk crashes once", 3, false, func(w *world, day int, p []*pod) {
			if day == 0 {
				w.crash(p[1])
				w.RunFor(time.Minute)
				w.start(p[1])
			}
			w.restart(p...)
		}, 2 * budget},
		{"a partition heals", 3, false, func(w *world, _ int, p []*pod) {
			w.isolate(p[1])
			w.RunFor(time.Minute)
			w.hosts.Heal()
		}, 0},
		{"a disk is gone for good", 3, true, func(w *world, day int, p []*pod) {
			if day == 0 {
				gone := w.pod("gone")
				w.start(gone)
				w.stop(gone)
				w.RunFor(time.Minute)
			}
			w.restart(p...)
		}, 2 * budget}, // the sessions of the first day, and those that are written just after the departure
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWorld(t, smallBudget, func(w *world) {
				var pods []*pod
				for _, name := range []string{"a", "b", "c"}[:tc.pods] {
					if tc.hasDisks {
						pods = append(pods, w.pod(name))
					} else {
						pods = append(pods, w.diskless(name))
					}
				}
				w.start(pods...)
				w.RunFor(time.Minute)
				begun := turnOver(w, pods[0].Node, 0, budget, budget)
				for day := range days {
					w.RunFor(2 * time.Minute)
					tc.deploy(w, day, pods)
					begun = turnOver(w, pods[0].Node, begun, budget, budget)
				}
				w.RunFor(2 * settling)
				w.wantTombstones(tc.exposed, pods...)
			})
		})
	}
}

// Node c goes missing with a key, which is deleted only after the events of each case. Once c is back for good, its absence ends.
func TestAbsenceLastsUntilReturn(t *testing.T) {
	// cutOff starts c so that it is ready from its old disk, and reaches no other node.
	cutOff := func(w *world, c *pod) {
		w.isolate(c)
		c.configure = func(c *gossip.Config) { c.Resolvers = nil }
		w.start(c)
		c.configure = nil
		w.RunFor(settling)
		c.wantServing(revoked)
	}
	for _, tc := range []struct {
		name    string
		before  func(w *world, p []*pod, c *pod) // precedes the deletion; it may replace elements of p
		after   func(w *world, p []*pod, c *pod) // follows the deletion
		exposed int                              // the number of tombstones that stay exposed for good
	}{
		{name: "the others restart", before: func(w *world, p []*pod, _ *pod) { w.restart(p...) }},
		{name: "the others crash together", before: func(w *world, p []*pod, _ *pod) {
			w.crash(p...)
			w.startTogether(time.Second, p...)
		}},
		{name: "the others are replaced after its descriptor is collected", before: func(w *world, p []*pod, _ *pod) {
			w.RunFor(2 * shortDay)
			for i := range p {
				next := w.pod(fmt.Sprint("new-", i))
				w.start(next)
				w.stop(p[i])
				p[i] = next
			}
		}, exposed: 1},
		{name: "the key is overwritten, and the others restart", before: func(w *world, p []*pod, _ *pod) {
			p[0].put(revoked)
			w.RunFor(settling)
			w.restart(p...)
		}},
		{name: "another member leaves and returns", after: func(w *world, p []*pod, _ *pod) { w.restart(p[1]) }},
		{name: "it is ready but cut off", after: func(w *world, _ []*pod, c *pod) {
			cutOff(w, c)
			w.stop(c)
			w.hosts.Heal()
		}},
		{name: "it cannot store the deletion", after: func(w *world, _ []*pod, c *pod) {
			cutOff(w, c)
			defer c.breakDisk()()
			w.hosts.Heal()
			w.RunFor(2 * settling)
			w.wantDeleted(c)
			w.crash(c)
		}},
		{name: "its name returns with an empty disk", after: func(w *world, _ []*pod, c *pod) {
			old := c.disk
			c.disk = new(storage.Memory)
			w.start(c)
			w.restart(c)
			w.RunFor(2 * settling)
			w.crash(c)
			c.disk = old
		}, exposed: 1},
		{name: "its name returns without a disk", after: func(w *world, _ []*pod, c *pod) {
			old := c.disk
			c.disk = nil
			w.start(c)
			w.RunFor(settling)
			w.stop(c)
			c.disk = old
		}, exposed: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWorld(t, func(c *gossip.Config) { smallBudget(c); c.Timers.TombstoneTTL = shortDay }, func(w *world) {
				p, c := []*pod{w.pod("a"), w.pod("b")}, w.pod("c")
				w.start(p[0], p[1], c)
				w.RunFor(time.Minute)
				p[0].put(revoked)
				w.stop(c)
				w.RunFor(time.Minute)
				if tc.before != nil {
					tc.before(w, p, c)
					w.RunFor(settling)
				}
				p[0].delete(revoked)
				w.RunFor(time.Minute)
				p[0].overflow()
				if tc.after != nil {
					tc.after(w, p, c)
					w.RunFor(settling)
				}
				w.start(c)
				w.wantDeleted(append(p, c)...)
				p[0].overflow()
				w.RunFor(time.Minute)
				w.wantTombstones(tc.exposed, append(p, c)...)
			})
		})
	}
}

// A member without a disk has not left in good order, so it may be running on the other side of a partition.
func TestCutOffNodeWithoutDiskStaysAbsent(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b, c := w.diskless("a"), w.diskless("b"), w.diskless("c")
		w.start(a, b, c)
		w.RunFor(time.Minute)
		a.put(revoked)
		w.RunFor(time.Second)
		w.isolate(c)
		w.RunFor(time.Minute)
		w.seeds = []string{"a", "b"}
		p := w.replace(a)
		w.seeds = []string{"b", p[0].name, "c"}
		w.restart(b)
		w.RunFor(settling)
		b.delete(revoked)
		b.overflow()
		w.RunFor(settling)
		w.hosts.Heal()
		w.wantDeleted(p[0], b)
		w.RunFor(settling)
		if c.has(revoked) {
			w.Error("c shows the deleted key")
		}
	})
}

// Node a is down while c comes and goes. The only witness has no disk, and crashes.
func TestAbsenceWithoutWitness(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b, c := w.pod("a"), w.diskless("b"), w.pod("c")
		w.start(a, b)
		w.RunFor(time.Minute)
		a.put(revoked)
		w.stop(a)
		w.start(c)
		w.stop(c)
		w.crash(b)
		w.start(a, b)
		w.RunFor(2 * settling)
		a.delete(revoked)
		a.overflow()
		w.RunFor(settling)
		w.start(c)
		w.wantDeleted(a, b, c)
	})
}

// The clocks are behind when c goes missing, so the key that it holds seems to have been written after that.
func TestAbsenceWhileClocksAreBehind(t *testing.T) {
	const behind = 20 * time.Minute
	inWorld(t, smallBudget, func(w *world) {
		a, c := w.pod("a"), w.pod("c")
		w.start(a, c)
		w.RunFor(behind)
		a.put(revoked)
		w.stop(c, a)
		a.setSkew(-behind)
		c.setSkew(-behind)
		w.startTogether(time.Second, a, c)
		w.RunFor(settling)
		w.stop(c, a)
		a.setSkew(0)
		c.setSkew(0)
		w.start(a)
		w.deleteAndReturn(a, c)
	})
}

// deleteAndReturn makes p delete the revoked key and evict all ordinary tombstones. It then starts absent, which must not bring the key back.
func (w *world) deleteAndReturn(p, absent *pod) {
	w.Helper()
	w.RunFor(settling)
	p.delete(revoked)
	w.RunFor(time.Minute)
	p.overflow()
	w.start(absent)
	w.wantDeleted(p, absent)
}

// An old process of c still runs on the far side of a partition, while a new one returns.
func TestReplacedProcessIsStillRunning(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, old, next := w.diskless("a"), w.diskless("c"), w.diskless("c2")
		old.configure = func(c *gossip.Config) { c.NodeID = 7 }
		next.configure = old.configure
		w.start(a, old)
		w.RunFor(settling)
		a.put(revoked)
		w.RunFor(time.Second)
		w.isolate(old)
		w.RunFor(time.Minute)
		w.start(next)
		w.RunFor(settling)
		a.delete(revoked)
		w.RunFor(time.Minute)
		a.overflow()
		w.hosts.Heal()
		w.wantDeleted(a)
	})
}

// Node c comes and goes on the far side of a partition. The only witness has no disk, and restarts.
func TestAbsenceBehindPartition(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b, c := w.pod("a"), w.diskless("b"), w.pod("c")
		w.start(a, b)
		w.RunFor(settling)
		a.put(revoked)
		w.RunFor(time.Second)
		w.isolate(a)
		w.start(c)
		c.wantServing(revoked)
		w.stop(c)
		w.crash(b)
		w.hosts.Heal()
		w.start(b)
		w.deleteAndReturn(a, c)
	})
}

// TestRunOnAnotherDiskStaysAbsent runs one ID on a first disk, on a second, and twice more on the first. The first of those two runs
// is too short to learn of the second disk, and may be cut off.
func TestRunOnAnotherDiskStaysAbsent(t *testing.T) {
	for _, isCutOff := range []bool{false, true} {
		inWorld(t, smallBudget, func(w *world) {
			a, first, second := w.pod("a"), w.pod("c"), w.pod("c2")
			sameID := func(c *gossip.Config) { c.NodeID = 7 }
			first.configure, second.configure = sameID, sameID
			w.start(a, first)
			w.RunFor(settling)
			w.stop(first)
			w.start(second)
			w.RunFor(settling)
			a.put(revoked)
			w.RunFor(5 * time.Second)
			w.stop(second)

			if isCutOff {
				w.isolate(first)
				first.configure = func(c *gossip.Config) { c.NodeID, c.Resolvers = 7, nil }
			}
			w.start(first)
			w.RunFor(5 * time.Second)
			w.stop(first)
			first.configure = sameID
			w.hosts.Heal()
			w.start(first)
			w.RunFor(settling)

			a.delete(revoked)
			w.RunFor(time.Minute)
			a.overflow()
			w.stop(first)
			w.start(second)
			w.wantDeleted(a, second)
		})
	}
}

// TestRunWithALaterClockStaysAbsent restarts the first disk with a clock that is behind the start of the run on the second. The node
// must then raise its incarnation above that run, which still is not one of its own.
func TestRunWithALaterClockStaysAbsent(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, first, second := w.pod("a"), w.pod("c"), w.pod("c2")
		sameID := func(c *gossip.Config) { c.NodeID = 7 }
		first.configure, second.configure = sameID, sameID
		w.start(a, first)
		w.RunFor(settling)
		w.stop(first)
		w.start(second)
		w.RunFor(settling)
		a.put(revoked)
		w.RunFor(5 * time.Second)
		w.stop(second)

		first.setSkew(-time.Hour)
		w.start(first)
		w.RunFor(settling)
		w.stop(first)
		first.setSkew(0)
		w.start(first)
		w.RunFor(settling)

		a.delete(revoked)
		w.RunFor(time.Minute)
		a.overflow()
		w.stop(first)
		w.start(second)
		w.wantDeleted(a, second)
	})
}
