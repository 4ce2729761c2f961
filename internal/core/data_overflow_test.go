package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node at its entry limit sits between two others. It must report each new key that it rejects, but forward it
// without delay. Once it has capacity again, both it and a node that joined through it must receive the missing
// entries.
func TestFullNodeForwardsEntries(t *testing.T) {
	const limit, more = 20, 30
	w := newWorld(4, nil)
	w.nodes[2].cfg.Limits.Infos, w.nodes[4].cfg.Resolvers = limit, 1
	w.manualDials = true
	link := func(i, to int) {
		w.nodes[i].seeds = []wire.Addr{addrOf(uint64(to))}
		w.start(i)
		w.connect(i, w.nodes[i].dials[0])
		w.drain()
		w.settle()
	}
	w.start(1)
	w.describe(1)
	link(2, 1)
	w.describe(2)
	link(3, 2)
	w.describe(3)
	w.run(second)
	w.add(1, "known", "old", 0)
	w.run(100 * ms)
	for i := range more {
		ttl := int64(0)
		if i%2 == 0 {
			ttl = 60 * second
		}
		w.add(1, fmt.Sprint("k", i), "v", ttl)
		w.run(10 * ms)
	}
	holds := func(i int) (n int) {
		for k := range more {
			if live(w.nodes[i].core.Record(fmt.Sprint("k", k))) != nil {
				n++
			}
		}
		return n
	}
	w.add(1, "known", "new", 0)
	w.run(100 * ms)
	if n := holds(3); n != more {
		t.Errorf("the node behind the full one holds %d of %d entries, want all", n, more)
	}
	refused := more - holds(2)
	if n := w.countEvents(2, core.InfoRefused); refused < more-limit || n != refused {
		t.Errorf("the full node reports %d rejected entries, and is missing %d", n, refused)
	}
	for i := 2; i <= 3; i++ {
		if v := w.nodes[i].core.Record("known").Value(); v != "new" {
			t.Errorf("node %d has %q of a key that all have, want its new value", i, v)
		}
	}
	w.run(20 * second)
	link(4, 2)
	w.describe(4)
	w.run(3 * second)
	if n := holds(4); n != holds(2) {
		t.Errorf("a node that joins through the full one holds %d entries, want the %d that there are", n, holds(2))
	}
	if w.nodes[4].core.CaughtUp() {
		t.Error("that node believes that it has caught up")
	}
	w.run(60 * second)
	for i := 2; i <= 4; i++ {
		if n := holds(i); n != more/2 {
			t.Errorf("once there is capacity, node %d holds %d entries, want %d", i, n, more/2)
		}
	}
	for i := range w.nodes {
		if n := len(w.nodes[i].closes); n > 0 {
			t.Errorf("node %d has closed %d links", i, n)
		}
	}
}

// A peer sends a stand-in with sequence number 0, which no real node does. A node at its entry limit must not
// conclude that it is missing a write.
func TestStandInWithoutSequenceNumber(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = 1 })
	w.add(1, "own", "v", 0)
	p.send(frame(superseded(core.Origin{Node: 30, Incarnation: 100}, 0, "k")))
	p.drop()
	p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7}))
	if pings := p.recvAll().pings; len(pings) != 1 || pings[0].HopsBehind != 0 {
		t.Errorf("the node answers %+v, want a ping that says that it has caught up", pings)
	}
}

// A peer sends small entries that the node can only forward, and then overwrites them with large ones. The memory
// used for forwarding must stay bounded.
func TestForwardedEntriesAreBounded(t *testing.T) {
	const infos = 20
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos, c.Timers.Ping = 1, 60*second })
	w.add(1, "own", "v", 0)
	o := core.Origin{Node: 30, Incarnation: 100}
	for i, value := range []string{"v", strings.Repeat("v", 1<<20)} {
		for k := range infos {
			seq := uint64(infos*i + k + 1)
			p.send(frame(info(o, seq, fmt.Sprint("k", k), value, int64(seq), 0), claim(o, seq-1, seq)))
			p.drop()
		}
	}
	if n := w.nodes[1].core.ForwardedBytes(); n < 1<<20 || n > 16<<20 {
		t.Errorf("%d bytes are held for forwarding, want 1 to 16 MiB", n)
	}
}

// A node at its entry limit must still store the cluster's uptime entry. Otherwise it would start its own count,
// and other nodes would adopt it.
func TestFullNodeStoresUptime(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos, c.Limits.Spare = 1, 1 })
	o := core.Origin{Node: 30, Incarnation: 100}
	for i, key := range []string{"a", "b", "c", "network-uptime"} {
		seq := uint64(i + 1)
		p.send(frame(info(o, seq, key, "57 name", int64(seq), 0), claim(o, seq-1, seq)))
	}
	if got, want := w.nodes[1].core.Keys(), []string{"a", "b", "network-uptime"}; !slices.Equal(got, want) {
		t.Errorf("the full node holds %q, want %q", got, want)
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
		t.Errorf("%d entries are sent in 1000 s without any write", infos)
	}
}

// A key that node 1 can only forward, not store, is written many times in quick succession. No frame may contain the
// key twice, because the receiver would reject the frame and close the link.
func TestForwardedKeyIsSentOncePerFrame(t *testing.T) {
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
func TestWriterOfForwardedEntryCrashes(t *testing.T) {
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

// A peer ignores the first request for a dropped entry, as it does on a new link. The node must ask again before it
// concludes that the entry no longer exists.
func TestIgnoredRefillIsRepeated(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = 1 })
	w.add(1, "own", "v", 0)
	o := core.Origin{Node: 30, Incarnation: 100}
	dropped := frame(info(o, 1, "dropped", "v", 1, 0), claim(o, 0, 1))
	p.send(dropped)
	w.idle(p, 2*second)
	w.remove(1, "own")
	requests := 0
	for range 20 {
		if slices.ContainsFunc(p.recvAll().grafts, func(g wire.Graft) bool { return g.NodeID == o.Node && g.From == 0 }) {
			requests++
			if requests > 1 {
				p.send(dropped)
			}
		}
		p.ping()
		w.run(second)
	}
	if c := w.nodes[1].core; live(c.Record("dropped")) == nil {
		t.Errorf("the entry is missing after %d requests; Incomplete is %v", requests, c.Usage().Incomplete)
	}
}

// linkInARow links each node to the previous one. No other dial succeeds until w.manualDials is cleared.
func linkInARow(w *world, n int) {
	w.manualDials = true
	w.start(1)
	w.describe(1)
	for i := 2; i <= n; i++ {
		w.nodes[i].cfg.Resolvers, w.nodes[i].seeds = 1, []wire.Addr{addrOf(uint64(i - 1))}
		w.start(i)
		w.connect(i, w.nodes[i].dials[0])
		w.drain()
		w.settle()
		w.describe(i)
	}
	w.run(10 * second)
}

// entriesSentTo counts the application's entries that a node receives from now on.
func entriesSentTo(w *world, node int) *int {
	n := new(int)
	w.watch = func(to int, in core.Input, _ *core.Outputs) {
		if to == node && in.Kind == core.InFrame {
			for _, info := range in.Frame.Infos {
				if strings.HasPrefix(info.Key(), "k") {
					*n++
				}
			}
		}
	}
	return n
}

// Full nodes in a row have dropped entries of a writer that has crashed, and only the last one has kept some. No node
// can send a complete range, but once they have room, each must get those entries.
func TestFullNodesCompleteEachOther(t *testing.T) {
	const nodes, limit = 6, 30
	w := newWorld(nodes, nil)
	for i := 2; i <= nodes; i++ {
		w.nodes[i].cfg.Limits.Infos = limit
	}
	w.nodes[nodes].cfg.Limits.Infos += 10
	linkInARow(w, nodes)
	written := 0
	for ; !w.nodes[nodes].core.Usage().Incomplete; written++ {
		w.add(1, fmt.Sprint("k", written), "v", 3600*second) // the digests do not cover entries with such a TTL
		w.run(10 * ms)
	}
	w.run(5 * second)
	w.crash(1)
	for i := range 18 {
		w.remove(2, fmt.Sprint("k", i))
	}
	w.run(300 * second)
	for i, key := 2, fmt.Sprint("k", written-4); i <= nodes; i++ {
		if c := w.nodes[i].core; live(c.Record(key)) == nil || c.Usage().Incomplete {
			t.Errorf("node %d has %s under %s; Incomplete is %v", i, show(c.Record(key)), key, c.Usage().Incomplete)
		}
	}
}

// A node has room again, but its only peer is still full. It must look for a complete node, and not conclude that the
// entries are gone.
func TestRefillLooksBeyondFullPeers(t *testing.T) {
	w := newWorld(3, nil)
	w.nodes[2].cfg.Limits.Infos, w.nodes[3].cfg.Limits.Infos = 10, 30
	linkInARow(w, 3)
	const entries, deleted = 40, 20
	for i := range entries {
		w.add(1, fmt.Sprint("k", i), "v", 3600*second)
		w.run(10 * ms)
	}
	w.run(5 * second)
	for i := range deleted {
		w.remove(1, fmt.Sprint("k", i))
	}
	last := fmt.Sprint("k", entries-1)
	w.run(120 * second)
	if !w.nodes[3].core.Usage().Incomplete {
		t.Errorf("the node does not report that it is incomplete, and has %s under %s", show(w.nodes[3].core.Record(last)), last)
	}
	for _, d := range w.takeDials(3) {
		w.do(3, core.Input{Kind: core.InDialFailed, Dial: d.ID})
	}
	w.manualDials = false
	w.run(120 * second)
	if live(w.nodes[3].core.Record(last)) == nil {
		t.Error("the node has not fetched the entries")
	}
}

// A node is far below its limit, but has dropped an entry that is too large ever to fit. It must not fetch that entry
// again and again, and must notice when the entry is gone.
func TestEntryThatNeverFitsIsNotRefetched(t *testing.T) {
	for name, ttl := range map[string]int64{"deleted": 0, "expired": 600 * second} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(2, nil)
			w.nodes[2].cfg.Limits.Bytes = 10_000
			linkInARow(w, 2)
			w.add(1, "k", strings.Repeat("v", 20_000), ttl)
			w.run(60 * second)
			sent := entriesSentTo(w, 2)
			w.run(500 * second)
			if *sent > 0 || !w.nodes[2].core.Usage().Incomplete {
				t.Errorf("the entry was sent %d more times; Incomplete is %v", *sent, w.nodes[2].core.Usage().Incomplete)
			}
			if ttl == 0 {
				w.remove(1, "k")
			}
			w.run(90 * second)
			if w.nodes[2].core.Usage().Incomplete {
				t.Error("the node is still incomplete after the entry is gone")
			}
		})
	}
}

// A full node keeps the previous values of keys whose larger values it has dropped. Its peer has no record left of their
// writer, but must not be sent those values again and again.
func TestPreviousValuesAreNotResent(t *testing.T) {
	const keys = 20
	w := newWorld(3, nil)
	w.nodes[1].cfg.Limits.Bytes = 10_000
	linkInARow(w, 3)
	for i := range keys {
		w.add(3, fmt.Sprint("k", i), "v", 0)
	}
	w.run(second)
	w.crash(3)
	w.remove(2, "node:3")
	for i := range keys {
		w.add(2, fmt.Sprint("k", i), strings.Repeat("v", 20_000), 0)
	}
	w.run(300 * second)
	sent := entriesSentTo(w, 2)
	w.run(600 * second)
	if *sent > 0 || !w.nodes[1].core.Usage().Incomplete {
		t.Errorf("the full node has sent %d entries; Incomplete is %v", *sent, w.nodes[1].core.Usage().Incomplete)
	}
}

// Every node is missing something. One is above its limit but has a little room left, and its only peer lacks what it
// has dropped. It must keep reporting that it is incomplete, because a distant node still holds those entries.
func TestNodeAboveItsLimitKeepsLooking(t *testing.T) {
	for name, limit := range map[string]func(*core.Limits, int){
		"entries": func(l *core.Limits, n int) { l.Infos, l.Spare = n, n/4 },
		"bytes":   func(l *core.Limits, n int) { l.Bytes = int64(n) * 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(4, nil)
			for i, n := range []int{60, 20, 40} {
				limit(&w.nodes[i+2].cfg.Limits, n)
			}
			linkInARow(w, 4)
			for i := range 100 {
				w.add(1, fmt.Sprint("k", i), strings.Repeat("v", 800), 3600*second)
				w.run(100 * ms)
			}
			w.run(5 * second)
			w.remove(1, "k30")
			w.remove(1, "k31")
			w.run(30 * second) // node 2 fills up again
			w.crash(1)
			w.run(300 * second)
			if live(w.nodes[2].core.Record("k60")) == nil || live(w.nodes[4].core.Record("k60")) != nil {
				t.Fatal("want k60 on node 2, and not on node 4")
			}
			if !w.nodes[4].core.Usage().Incomplete {
				t.Error("the node does not report that it is incomplete")
			}
		})
	}
}
