package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A leaf node is partitioned for two days, during which an entry is deleted. The entry must not come back when the
// leaf node reconnects.
func TestLeafNodeReturnsAfterLongPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates three nodes for 52 hours")
	}
	w := newWorld(3, func(c *core.Config) {
		c.Timers.Ping = 60 * second
		if c.Node == 3 {
			c.Node = 0
		}
	})
	w.nodes[2].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(1)}
	for i := 1; i <= 3; i++ {
		w.start(i)
		if i < 3 {
			w.describe(i)
		}
	}
	w.run(60 * second)
	w.add(1, "deleted", "v", 0)
	w.run(60 * second)
	if live(w.nodes[3].core.Record("deleted")) == nil || w.linkOf(3, 1) == 0 {
		t.Fatal("the leaf has no link, or not the entry")
	}
	at := [3]wire.Addr{1: w.nodes[1].cfg.Addr, 2: w.nodes[2].cfg.Addr}
	w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = wire.Addr{}, wire.Addr{} // makes dials fail
	w.sever(1, 3)
	w.sever(2, 3)
	w.run(hour)
	w.remove(2, "deleted")
	w.run(50 * hour)
	w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = at[1], at[2]
	w.run(hour)
	if w.linkOf(3, 1) == 0 && w.linkOf(3, 2) == 0 {
		t.Fatal("the leaf has no link")
	}
	for i := 1; i <= 3; i++ {
		if rec := w.nodes[i].core.Record("deleted"); live(rec) != nil {
			t.Errorf("node %d holds %s, which was deleted", i, show(rec))
		}
	}
}

// The only node with an ID starts from disk and runs for two days with one leaf node. After their link breaks, the
// leaf node must rejoin and have the data.
func TestLeafNodeRejoinsSoleServer(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates two nodes for 49 hours")
	}
	w := newWorld(2, func(c *core.Config) {
		c.Timers.Ping = 60 * second
		if c.Node == 2 {
			c.Node = 0
		}
	})
	w.nodes[1].cfg.Stored = []*core.Record{storedInfo("k", "v", 5)}
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	w.describe(1)
	w.start(2)
	w.run(48 * hour)
	w.sever(1, 2)
	w.run(hour)
	if w.linkOf(1, 2) == 0 || live(w.nodes[2].core.Record("k")) == nil {
		t.Error("the leaf has no link, or not the entry")
	}
}

// A node at its entry limit garbage-collects an origin while relaying one of the origin's entries. When it later
// stores the entry, its digest must be correct.
func TestOriginIsCollectedWhileItsEntryIsRelayed(t *testing.T) {
	const limit = 5
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = limit })
	for i := range limit {
		w.add(1, fmt.Sprint("own", i), "v", 0)
	}
	o := core.Origin{Node: 30, Incarnation: 100}
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)))
	w.nodes[1].core.ForceGC()
	w.do(1, core.Input{Kind: core.InDeadline})
	for range 5 {
		w.run(second)
		p.ping()
	}
	w.remove(1, "own0")
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1))) // as if in response to the node's graft
	w.run(second)
	w.wantValid(t)
}

// A node restarts with a tombstone that has one hour of retention left. It must garbage-collect the tombstone after
// that hour, and not before.
func TestRestoredDeletionKeepsItsAge(t *testing.T) {
	w := newWorld(1, nil)
	body := wire.Body{Stamp: wire.Stamp{Wall: epoch - 23*hour}, TTL: 24 * hour, State: wire.Tombstone}.With("k", "")
	w.nodes[1].cfg.Stored = []*core.Record{{Body: body, Born: w.now - (30*24-1)*hour, From: core.FromBase}}
	w.start(1)
	w.run(hour / 2)
	if w.nodes[1].core.Record("k") == nil {
		t.Error("the node has collected the deletion early")
	}
	w.run(hour)
	if rec := w.nodes[1].core.Record("k"); rec != nil {
		t.Errorf("after the retention period, the node still remembers it: %s", show(rec))
	}
}

// A node without a descriptor writes again after the other nodes have garbage-collected its origin. The write must
// reach them all.
func TestCollectedOriginWritesAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates five nodes for 26 hours")
	}
	w := chain(5, nil)
	w.add(1, "a", "v", second)
	w.run(5 * second)
	for range 26 {
		w.run(hour)
	}
	w.add(1, "b", "v", 0)
	w.run(5 * second)
	for i := 2; i <= 5; i++ {
		if live(w.nodes[i].core.Record("b")) == nil {
			t.Errorf("node %d is missing the entry after five seconds", i)
		}
	}
	w.wantValid(t)
}

// The seed of a two-node cluster fails, and is replaced a day later by a node with no disk and no seeds, which
// therefore considers itself caught up. The survivor keeps dialing the seed's address, so the two reconnect within
// seconds. No entry may be lost.
func TestSurvivorKeepsDataWhenSeedIsReplaced(t *testing.T) {
	for k := range workload[int64](12, 1) {
		w := newWorld(2, func(c *core.Config) {
			if c.Node == 2 {
				c.Resolvers = 1
			}
		})
		w.nodes[2].seeds = []wire.Addr{addrOf(1)}
		w.start(1, 2)
		w.describe(1)
		w.describe(2)
		w.run(3 * second)
		w.add(1, "of 1", "v", 0)
		w.add(2, "of 2", "v", 0)
		w.run(10 * second)
		w.crash(1)
		w.run(25*hour + k*second)
		began := w.now
		w.start(1)
		w.describe(1)
		for w.linkOf(1, 2) == 0 {
			w.run(100 * ms)
		}
		met := w.now - began
		w.run(60 * second)
		for i := 1; i <= 2; i++ {
			for _, key := range []string{"of 1", "of 2"} {
				if live(w.nodes[i].core.Record(key)) == nil {
					t.Errorf("they meet after %d ms: node %d has lost the entry %s", met/ms, i, key)
				}
			}
		}
	}
}

// refusingNode returns two linked nodes. Node 2 can store only limit entries, and node 1 has written the given
// larger number of keys, named k0, k1 and so on.
func refusingNode(limit, more int) *world {
	w := newWorld(2, nil)
	w.nodes[2].cfg.Limits.Infos = limit
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1, 2)
	w.describe(1)
	w.describe(2)
	w.run(5 * second)
	for i := range more {
		w.add(1, fmt.Sprint("k", i), "v", 0)
		w.run(10 * ms)
	}
	w.run(60 * second)
	return w
}

// A node at its entry limit gains one free entry per second. It must not fetch all of its missing entries again
// each time.
func TestFullNodeBacksOffRefetching(t *testing.T) {
	const limit, more = 20, 200
	w := refusingNode(limit, more)
	infos := 0
	w.watch = func(node int, in core.Input, _ *core.Outputs) {
		if node == 2 && in.Kind == core.InFrame {
			infos += len(in.Frame.Infos)
		}
	}
	const seconds = 320
	for range seconds {
		for i := range more {
			if key := fmt.Sprint("k", i); live(w.nodes[2].core.Record(key)) != nil {
				w.remove(1, key)
				break
			}
		}
		w.run(second)
	}
	t.Logf("%d entries in %d s", infos, seconds)
	if most := seconds + (seconds/32+5)*more; infos > most {
		t.Errorf("the full node was sent %d entries in %d s, want %d at most", infos, seconds, most)
	}
}

// A node stays at its entry limit while entries are deleted and added. Once all of its missing entries fit, it must
// fetch them within a few seconds.
func TestFullNodeRefetchesOnceAllFits(t *testing.T) {
	const limit, more = 20, 30
	w := refusingNode(limit, more)
	written := more
	keys := func(held bool) (keys []string) {
		for i := range written {
			key := fmt.Sprint("k", i)
			if live(w.nodes[1].core.Record(key)) != nil && held == (live(w.nodes[2].core.Record(key)) != nil) {
				keys = append(keys, key)
			}
		}
		return keys
	}
	for range 100 {
		w.remove(1, keys(true)[0])
		w.add(1, fmt.Sprint("k", written), "v", 0)
		written++
		w.run(second)
	}
	lacking := keys(false)
	if len(lacking) == 0 {
		t.Fatal("the node is missing nothing")
	}
	for _, key := range keys(true)[:len(lacking)+3] {
		w.remove(1, key)
	}
	w.run(6 * second)
	if still := keys(false); len(still) > 0 {
		t.Errorf("there is capacity for all %d entries that the node was missing, and it still is missing %q", len(lacking), still)
	}
}

// Three nodes receive more tombstones than they can retain, in different orders. They must not keep exchanging
// them.
func TestExcessTombstonesQuiesce(t *testing.T) {
	w := newWorld(3, func(c *core.Config) { c.Limits.Infos = 20 })
	w.assemble(3, 0)
	// Each tombstone comes from a different origin that no longer runs.
	p := w.admitted(t, 50, 1, wire.Chord)
	q := w.admitted(t, 51, 2, wire.Chord)
	for i := range uint64(15) {
		a, b := core.Origin{Node: 100 + i, Incarnation: 1}, core.Origin{Node: 200 + i, Incarnation: 1}
		p.send(frame(tombstone(a, 1, fmt.Sprint("a", i), int64(i)+1, 24*hour), claim(a, 0, 1)))
		q.send(frame(tombstone(b, 1, fmt.Sprint("b", i), int64(i)+1, 24*hour), claim(b, 0, 1)))
	}
	w.run(second)
	p.close()
	q.close()
	w.run(60 * second)
	infos := 0
	w.watch = func(node int, in core.Input, _ *core.Outputs) {
		if in.Kind == core.InFrame {
			infos += len(in.Frame.Infos)
		}
	}
	w.run(1000 * second)
	if infos > 30 {
		t.Errorf("%d entries travel in 1000 s though nobody writes", infos)
	}
}

// A key that node 1 can only relay, not store, is written many times in quick succession. No frame may contain the
// key twice, because the receiver would reject the frame and close the link.
func TestRelayedKeyIsSentOncePerFrame(t *testing.T) {
	const limit = 8
	w := linkedPair(func(c *core.Config) {
		if c.Node == 1 {
			c.Limits.Infos = limit
		}
	})
	p := w.admitted(t, 10, 1, wire.Chord)
	for i := range limit {
		w.add(1, fmt.Sprint("own", i), "v", 0)
	}
	o := core.Origin{Node: 10, Incarnation: p.inc}
	for seq := uint64(1); seq <= 40; seq++ {
		p.send(frame(info(o, seq, "hot", "v", int64(seq), 0), claim(o, seq-1, seq)))
		if seq <= 20 {
			w.run(50 * ms)
		}
	}
	w.run(100 * ms)
	for _, err := range w.violations {
		t.Error(err)
	}
}

// Nodes 1 and 2 are at their entry limit and miss an entry from node 3, which then crashes, so the entry is lost
// for good. Once they have capacity again, they must stop asking for it, and a joining node must be able to catch
// up.
func TestWriterOfRelayedEntryCrashes(t *testing.T) {
	const limit = 8
	w := newWorld(4, func(c *core.Config) {
		if c.Node <= 2 {
			c.Limits.Infos = limit
		}
		if c.Node == 4 {
			c.Resolvers = 1
		}
	})
	w.assemble(3, 0)
	for i := range limit {
		w.add(1, fmt.Sprint("k", i), "v", 0)
	}
	w.run(5 * second)
	w.add(3, "lost", "v", 0)
	w.run(5 * second)
	w.crash(3)
	for i := range limit {
		w.remove(1, fmt.Sprint("k", i))
	}
	w.run(600 * second)
	w.nodes[4].seeds = []wire.Addr{addrOf(1)}
	w.start(4)
	w.describe(4)
	w.run(600 * second)
	if !w.nodes[4].core.CaughtUp() {
		t.Error("a node that joins does not catch up in ten minutes")
	}
	sent := 0
	w.watch = func(_ int, in core.Input, _ *core.Outputs) {
		if in.Kind == core.InFrame {
			sent += len(in.Frame.Grafts) + len(in.Frame.Marks)
		}
	}
	w.run(600 * second)
	if sent > 0 {
		t.Errorf("the nodes send %d grafts and marks in ten minutes, though nobody writes", sent)
	}
	for _, i := range []int{2, 4} {
		if w.nodes[i].core.Digest() != w.nodes[1].core.Digest() {
			t.Errorf("nodes 1 and %d have different digests", i)
		}
	}
}
