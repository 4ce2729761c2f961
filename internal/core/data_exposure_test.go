package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// exposedTombstone builds a deletion of key by origin o that an absent node may need.
func exposedTombstone(o core.Origin, seq uint64, key string, stamp int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, State: gossippb.State_TOMBSTONE, Exposed: true,
		Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

// depart makes node 1 learn that the member with the given ID is suspected.
func depart(w *world, id uint64) { w.add(1, syskeys.Suspicion(id, 1), "1", hour) }

// churnExposed deletes n keys that were live when a member went missing.
func churnExposed(w *world, prefix string, n int) {
	churnExposedKeys(w, func(i int) string { return fmt.Sprint(prefix, i) }, n)
}

// churnExposedKeys is like churnExposed, for any layout of keys.
func churnExposedKeys(w *world, key func(int) string, n int) {
	for i := range n {
		w.now, w.steps = w.now+1, 0
		w.add(1, key(i), "v", 0)
	}
	depart(w, uint64(w.now))
	for i := range n {
		w.now, w.steps = w.now+1, 0
		w.remove(1, key(i))
	}
	w.nodes[1].replies = nil
	w.jump(hour)
}

// held returns how many of the first n keys with the given prefix have a record on node 1.
func held(w *world, prefix string, n int) (count int) {
	for i := range n {
		if w.nodes[1].core.Record(fmt.Sprint(prefix, i)) != nil {
			count++
		}
	}
	return count
}

func TestWhichTombstonesAreExposed(t *testing.T) {
	other := core.Origin{Node: 20, Incarnation: 100}
	put := func(w *world, _ *peer) { w.add(1, "k", "v", 0) }
	remove := func(w *world, _ *peer) { w.command(1, core.Command{Op: core.OpDelete, Key: "k", Unseen: true}) }
	suspect := func(w *world, _ *peer) { depart(w, 7) }
	wait := func(d int64) func(*world, *peer) { return func(w *world, p *peer) { w.idle(p, d) } }
	send := func(x part) func(*world, *peer) { return func(_ *world, p *peer) { p.send(frame(x)) } }
	type steps []func(*world, *peer)
	for _, tt := range []struct {
		name  string
		steps steps
		want  bool
	}{
		{"no departure", steps{put, remove}, false},
		{"live at a suspicion", steps{put, suspect, wait(60 * second), remove}, true},
		{"live when an unknown member has left", steps{put, send(tombstone(other, 1, "node:20", 1, hour)), wait(60 * second), remove}, true},
		{"written after the suspicion", steps{suspect, wait(ms), put, remove}, false},
		{"written after a second suspicion whose scan is delayed", steps{suspect, func(w *world, _ *peer) { depart(w, 8) }, wait(ms), put, remove}, false},
		{"deleted 29 pings before the suspicion", steps{put, remove, wait(29 * second), suspect}, true},
		{"deleted 31 pings before the suspicion", steps{put, remove, wait(31 * second), suspect}, false},
		{"deleted just before a second suspicion", steps{suspect, wait(ms), put, remove, func(w *world, _ *peer) { depart(w, 8) }}, true},
		{"overwritten after the suspicion", steps{put, suspect, wait(60 * second), put, remove, put, remove}, true},
		{"the value arrives late", steps{send(agedInfo(other, 1, "k", 0, 31*second)), remove}, true},
		{"the value arrives late, and after the deletion", steps{remove, send(agedInfo(other, 1, "k", 0, 31*second))}, true},
		{"the peer has marked it", steps{send(exposedTombstone(other, 1, "k", 1))}, true},
		{"the peer marks its copy later", steps{send(tombstone(other, 1, "k", 1, 0)), send(exposedTombstone(other, 1, "k", 1))}, true},
		{"the peer has marked an older one", steps{remove, send(exposedTombstone(other, 1, "k", 1))}, true},
		{"an ephemeral entry", steps{func(w *world, _ *peer) { w.add(1, "k", "v", hour) }, suspect, func(w *world, _ *peer) { w.logOut(1, "k") }}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, func(c *core.Config) { c.ReportDead = true })
			w.idle(p, 100*second)
			for _, step := range tt.steps {
				step(w, p)
			}
			w.idle(p, 2*second)
			if r := w.nodes[1].core.Record("k"); r == nil || r.State != wire.Tombstone || r.IsExposed() != tt.want {
				t.Fatalf("the node holds %s, want a tombstone for which IsExposed is %t", show(r), tt.want)
			}
			var persisted *core.Record
			for _, c := range w.nodes[1].changes {
				if c.Record.Key() == "k" && !c.Redundant {
					persisted = c.Record
				}
			}
			if persisted.IsExposed() != tt.want {
				t.Errorf("the last change to persist has IsExposed = %t, want %t", !tt.want, tt.want)
			}
		})
	}
}

// Neither kind of tombstone evicts the other, and only the eviction of an exposed one is reported.
func TestExposedTombstonesHaveRoomOfTheirOwn(t *testing.T) {
	const budget = 50
	w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = budget })
	w.start(1)
	want := func(when string, flags, old, jobs, reports int) {
		t.Helper()
		got := [...]int{held(w, "flag:", 10), held(w, "job:old-", 8*budget), held(w, "job:", 20*budget), w.countEvents(1, core.DeletionsEvicted)}
		if got[3] = min(got[3], 1); got != [...]int{flags, old, jobs, reports} {
			t.Errorf("%s, the flags, the exposed jobs, the other jobs and the reports are %v, want %v", when, got, []int{flags, old, jobs, reports})
		}
	}
	churnExposed(w, "flag:", 10)
	churnExposed(w, "job:old-", 8*budget-10)
	for i := range 20 * budget {
		churn(w, fmt.Sprint("job:", i))
	}
	w.jump(400 * 24 * hour)
	want("after many jobs and a year", 10, 8*budget-10, budget, 0)

	churnExposed(w, "job:new-", 100)
	want("after more exposed jobs", 10, 8*budget-110, budget, 1)
	if use := w.nodes[1].core.TombstoneUse(); use.Prefix[:4] != "job:" || w.now-use.EvictedTo < 400*24*hour {
		t.Errorf("the node reports %+v at %d, want the prefix job: and a deletion from a year ago", use, w.now)
	}
}

// Exposed tombstones may use the bytes that nothing else needs, and keep their share when the live entries fill the node.
func TestBytesOfExposedTombstones(t *testing.T) {
	const limit, share = 1 << 20, 3 << 16
	size := int(core.EntryBytes(len("old:1000"), 0))
	w := newWorld(1, func(c *core.Config) { c.Limits.Bytes = limit })
	w.start(1)
	churnExposed(w, "old:", 3000)
	if got := held(w, "old:", 3000); got != 3000 {
		t.Errorf("an empty node holds %d exposed tombstones, want 3000", got)
	}
	for i := 0; w.add(1, fmt.Sprint("big:", i), string(make([]byte, 2000)), 0) == core.OK && i < 400; i++ {
		w.now, w.steps = w.now+1, 0
	}
	for i := range 10_000 {
		churn(w, fmt.Sprint("old:", 10_000+i))
	}
	if got := held(w, "old:", 3000); got < share/size-1 || got > share/size+1 {
		t.Errorf("a busy node holds %d exposed tombstones, want about %d", got, share/size)
	}
	if got := held(w, "old:", 20_000) - held(w, "old:", 3000); got < share/(size+1) {
		t.Errorf("a busy node holds %d other tombstones, want at least %d", got, share/(size+1))
	}
}

// The exposed tombstones outnumber the others, and have no pattern. The node must still find the busy prefix among the others.
func TestExposedTombstonesHideNoBusyPrefix(t *testing.T) {
	const budget = 100
	w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = budget })
	w.start(1)
	for i := range 8 * budget {
		churnExposed(w, letters(i), 1)
	}
	churn(w, "flag:1")
	for i := range 3 * budget {
		churn(w, fmt.Sprint("job:", i))
	}
	if r := w.nodes[1].core.Record("flag:1"); r == nil || r.IsExposed() {
		t.Errorf("the flag has %s, want an ordinary tombstone", show(r))
	}
}

// A departure after a burst of deletions marks them over several steps, and a mass failure does not scan in each step.
func TestExposureTakesShortSteps(t *testing.T) {
	const deletions = 10_000
	f := newFlood(t, func(l *core.Limits) { l.Tombstones, l.Infos = deletions, 1000 })
	w, n := f.w, &f.w.nodes[1]
	w.run(2 * second)
	marked := func() (count int) {
		for r := range n.core.Records {
			if r.State == wire.Tombstone && r.IsExposed() {
				count++
			}
		}
		return count
	}
	f.send(f.frame(deletions/2, numbered("job:"))...)
	depart(w, 1000)
	if got := marked(); got == 0 || got >= deletions/2 || n.next > w.now {
		t.Fatalf("one step has marked %d deletions, and the deadline is in %d ns; want some, and no delay", got, n.next-w.now)
	}
	w.run(ms)
	f.send(f.frame(deletions/2, numbered("job:"))...)
	for id := range uint64(100) {
		depart(w, 2000+id)
		w.run(ms)
	}
	if got := marked(); got != deletions/2 {
		t.Errorf("within a ping interval of the first scan, %d deletions are marked, want %d", got, deletions/2)
	}
	w.run(second)
	if got := marked(); got != deletions {
		t.Errorf("after a ping interval, %d deletions are marked, want %d", got, deletions)
	}
}

// All peers have the tombstones, and nothing tells this node that a member elsewhere in the cluster has been cut off.
func TestTombstonesWaitForLateSuspicion(t *testing.T) {
	const budget = 10
	for _, tt := range []struct {
		isSuspected bool
		want        int
	}{{true, 3 * budget}, {false, budget}} {
		w := linkedPair(func(c *core.Config) { c.Limits.Tombstones = budget })
		w.run(100 * second)
		for i := range 3 * budget {
			churn(w, fmt.Sprint("job:", i))
		}
		w.run(29 * second)
		if tt.isSuspected {
			depart(w, 7)
		}
		w.run(3 * second)
		if got := held(w, "job:", 3*budget); got != tt.want {
			t.Errorf("with isSuspected = %t, the node holds %d tombstones, want %d", tt.isSuspected, got, tt.want)
		}
	}
}

// A draining member that refuses dials is suspected only after more than 30 ping intervals (rule F13).
func TestLongProbeExposesTombstones(t *testing.T) {
	d := gossippb.NodeDescriptor{NodeId: 7, Address: &gossippb.UnresolvedAddr{Network: "test", Address: "n7"}, Draining: true}
	draining, err := d.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	w, q := nodeThatLostMember(t)
	q.send(frame(info(member7, 2, "node:7", string(draining), 2, hour), claim(member7, 1, 2)))
	churn(w, "k")
	refuseAsLeaving(t, w, q, 35*second, wire.Hello{ClusterID: "test"})
	if r := w.nodes[1].core.Record("k"); r == nil || !r.IsExposed() {
		t.Errorf("the node holds %s, want an exposed tombstone", show(r))
	}
}
