package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestLeafReturnsLate cuts off a node without an ID, while the others delete an info.
func TestLeafReturnsLate(t *testing.T) {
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
		t.Fatal("the leaf has no link, or not the info")
	}
	at := [3]wire.Addr{1: w.nodes[1].cfg.Addr, 2: w.nodes[2].cfg.Addr}
	w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = wire.Addr{}, wire.Addr{} // so that dials fail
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

// TestLeavesOfLoneServer has the only node with an ID restart, and run for two days with a leaf. If their
// link breaks for a moment, the leaf joins as usual.
func TestLeavesOfLoneServer(t *testing.T) {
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
		t.Error("the leaf has no link, or not the info")
	}
}

// TestOriginIsForgottenWhileItsInfoPasses has a full node forget an origin whose info passes at that moment.
// Once there is room, it gets the info again, and its digest is that of what it holds.
func TestOriginIsForgottenWhileItsInfoPasses(t *testing.T) {
	const limit = 5
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = limit })
	for i := range limit {
		w.add(1, fmt.Sprint("own", i), "v", 0)
	}
	o := core.Origin{Node: 30, Incarnation: 100}
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)))
	w.nodes[1].core.ForgetSoon()
	w.do(1, core.Input{Kind: core.InDeadline})
	for range 5 {
		w.run(second)
		p.ping()
	}
	w.remove(1, "own0")
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1))) // as the node asks for it
	w.run(second)
	w.wantValid(t)
}

// TestRestoredDeletionKeepsItsAge restarts a node whose disk has a deletion with one hour of retention left.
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

// TestQuietOriginWritesAgain has a node without a descriptor write after all have forgotten its life.
func TestQuietOriginWritesAgain(t *testing.T) {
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
			t.Errorf("node %d lacks the info after five seconds", i)
		}
	}
	w.wantValid(t)
}

// TestSurvivorMeetsReplacedSeed has the first node of a network of two fail. A day later somebody replaces
// it: the new one has no disk, and names no other node, so it takes itself for complete. The survivor has all
// that there is. It dials the address of the first node again and again, so the two meet within seconds.
func TestSurvivorMeetsReplacedSeed(t *testing.T) {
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
					t.Errorf("they meet after %d ms: node %d has lost the info %s", met/ms, i, key)
				}
			}
		}
	}
}

// refusingNode returns a world in which node 1 has written more infos than node 2 takes: k0, k1 and so on.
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

// TestFullNodeAsksLessAndLess has a full node get a little room in each second. It may not have all that it
// lacks sent again each time.
func TestFullNodeAsksLessAndLess(t *testing.T) {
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
	t.Logf("%d infos in %d s", infos, seconds)
	if most := seconds + (seconds/32+5)*more; infos > most {
		t.Errorf("the full node was sent %d infos in %d s, want %d at most", infos, seconds, most)
	}
}

// TestFullNodeAsksOnceAllFits has a full node get room for one info in each second, while another one comes.
// Soon after there is room for all that it lacks, it holds that.
func TestFullNodeAsksOnceAllFits(t *testing.T) {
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
		t.Fatal("the node lacks nothing")
	}
	for _, key := range keys(true)[:len(lacking)+3] {
		w.remove(1, key)
	}
	w.run(6 * second)
	if still := keys(false); len(still) > 0 {
		t.Errorf("there is room for all %d infos that the node lacked, and it still lacks %q", len(lacking), still)
	}
}

// TestCrowdedDeletionsComeToRest has three nodes get more deletions than they remember, in different orders.
func TestCrowdedDeletionsComeToRest(t *testing.T) {
	w := newWorld(3, func(c *core.Config) { c.Limits.Infos = 20 })
	w.assemble(3, 0)
	// Ended lives, each of which has deleted one key.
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
		t.Errorf("%d infos travel in 1000 s though nobody writes", infos)
	}
}

// TestPassingKeyIsWrittenTwice has a key for which node 1 has no room be written several times in a moment.
// No frame to node 2 may have the key twice: decoders refuse that, and the link ends.
func TestPassingKeyIsWrittenTwice(t *testing.T) {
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
	for _, err := range w.wrong {
		t.Error(err)
	}
}

// TestWriterOfPassedInfoEnds has nodes 1 and 2, which are full, lack an info of node 3, which crashes. Nobody
// has it any more. Once there is room, the nodes are as good as new: a node that joins catches up.
func TestWriterOfPassedInfoEnds(t *testing.T) {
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
