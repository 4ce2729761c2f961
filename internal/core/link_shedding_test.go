package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// wantStableLinks builds a cluster in which every oneIn-th node cannot accept connections. It fails the test if
// links still close after the cluster has stabilized.
func wantStableLinks(t *testing.T, oneIn, maxPeers int) {
	nodes := shortrun.Size(24, 12)
	w := newWorld(nodes, func(c *core.Config) { c.MaxPeers = maxPeers })
	w.manualDials = true
	hidden := map[wire.Addr]bool{}
	for i := 1; i <= nodes; i++ {
		hidden[addrOf(uint64(i))] = i%oneIn == 0
		w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(3)}
		w.start(i)
		w.describe(i)
	}
	run := func(d int64) (lost int) {
		for end := w.now + d; w.now < end; w.run(10 * ms) {
			for i := 1; i <= nodes; i++ {
				dials := w.nodes[i].dials
				w.nodes[i].dials = nil
				for _, d := range dials {
					if hidden[d.Addr] {
						w.do(i, core.Input{Kind: core.InDialFailed, Dial: d.ID})
					} else {
						w.connect(i, d)
						w.drain()
					}
				}
			}
		}
		for i := 1; i <= nodes; i++ {
			lost += w.countEvents(i, core.LinkDown)
		}
		return lost
	}
	before := run(40 * second)
	if after := run(20 * second); after > before {
		t.Errorf("%d links close within 20 s, as counted at both ends, want none", after-before)
	}
}

// A crowdedNode is a fixture in which node 1 has surplus links. Its target degree is 4, it sheds links above 5, and
// it admits joins up to 7.
type crowdedNode struct {
	w     *world
	peers []*peer
}

// newCrowdedNode returns a node with a link to each of ids. The first joined of them are join links, and the rest
// are links that healed a partition. The cluster has more additional members, which are not linked.
func newCrowdedNode(t *testing.T, ids []uint64, joined int, more uint64, set ...func(*core.Config)) *crowdedNode {
	t.Helper()
	k := &crowdedNode{w: newWorld(1, func(c *core.Config) {
		for _, f := range set {
			f(c)
		}
	})}
	k.w.manualDials = true
	k.w.start(1)
	k.w.describe(1)
	for i, id := range ids {
		reason := wire.Heal
		if i < joined {
			reason = wire.Join
		}
		p := k.w.admitted(t, id, 1, reason)
		k.peers = append(k.peers, p)
		k.describe(id, p.inc)
	}
	for id := range more {
		k.describe(100+id, 100)
	}
	return k
}

// describe makes the first peer send a member's descriptor.
func (k *crowdedNode) describe(id, inc uint64) {
	x := core.Origin{Node: id, Incarnation: inc}
	k.peers[0].send(frame(info(x, 1, fmt.Sprint("node:", id), descriptor(id), 1, hour), claim(x, 0, 1)))
}

// run advances time by d while all peers send pings.
func (k *crowdedNode) run(d int64) {
	for end := k.w.now + d; k.w.now < end; {
		k.w.run(100 * ms)
		for _, p := range k.peers {
			p.ping()
		}
	}
}

// linked returns the IDs of the admitted peers.
func (k *crowdedNode) linked() map[uint64]bool {
	ids := map[uint64]bool{}
	for _, l := range k.w.nodes[1].core.Links() {
		if l.Admitted {
			ids[l.Node] = true
		}
	}
	return ids
}

func tenIDs() []uint64 { return []uint64{10, 11, 12, 13, 14, 15, 16, 17, 18, 19} }

// After five seconds without a membership change, a node must close its surplus links one at a time, each with a
// Bye. A leaf node must keep its only link.
func TestSurplusLinksAreShed(t *testing.T) {
	k := newCrowdedNode(t, tenIDs()[:6], 6, 4)
	leaf := k.w.admitted(t, 0, 1, wire.Join)
	for _, id := range tenIDs()[6:9] {
		p := k.w.admitted(t, id, 1, wire.Heal)
		k.describe(id, p.inc)
		k.peers = append(k.peers, p)
	}
	k.peers = append(k.peers, leaf)
	k.run(4 * second)
	if len(k.linked()) != 10 {
		t.Fatalf("%d links soon after, want all 10", len(k.linked()))
	}
	for _, p := range k.peers {
		p.drop()
	}
	k.run(2 * second)
	if n := len(k.linked()); n != 9 {
		t.Errorf("%d links after six seconds, want one less", n)
	}
	k.run(180 * second)
	if n := len(k.linked()); n != 6 || !leaf.admitted() {
		t.Errorf("%d links in the end, and the leaf's link is up: %t; want 6 with that of the leaf", n, leaf.admitted())
	}
	for _, p := range k.peers {
		told := 0
		for f := p.recv(); f != nil; f = p.recv() {
			if f.Bye != nil && f.Bye.Reason == wire.NoRefusal {
				told++
			}
		}
		want := 1
		if p.admitted() {
			want = 0
		}
		if told != want {
			t.Errorf("peer %d, whose link is up: %t, gets %d Byes without a reason, want %d", p.id, p.admitted(), told, want)
		}
	}
}

// The whole cluster sheds about four join links per tick, so each of eleven nodes waits two or three ticks on
// average.
func TestJoinLinksAreShedSlowly(t *testing.T) {
	const seeds = 20
	soon := 0
	for seed := range uint64(seeds) {
		k := newCrowdedNode(t, tenIDs()[:6], 6, 4, func(c *core.Config) { c.Seed = seed })
		k.run(7 * second)
		soon += 6 - len(k.linked())
		k.run(60 * second)
		if len(k.linked()) != 5 {
			t.Errorf("seed %d: %d links in the end, want 5", seed, len(k.linked()))
		}
	}
	if soon < 2 || soon > seeds*3/4 {
		t.Errorf("with %d of %d seeds, a link is shed within seven seconds, want some and not most", soon, seeds)
	}
}

// In a cluster of more than 16 nodes, join links must not be shed.
func TestJoinLinksStayInLargerClusters(t *testing.T) {
	for more, want := range map[uint64]int{7: 5, 8: 7} {
		k := newCrowdedNode(t, tenIDs()[:8], 7, more)
		k.run(180 * second)
		if len(k.linked()) != want {
			t.Errorf("%d links in the end in a cluster of %d, want %d", len(k.linked()), 1+8+more, want)
		}
	}
}

// Leaf nodes must not stop a node from keeping its other links, admitting random links, or dialing up to its target
// degree.
func TestLeafLinksAreNotSurplus(t *testing.T) {
	const leaves = 3
	for _, others := range []int{2, 4} {
		k := newCrowdedNode(t, tenIDs()[:others], 0, 4)
		for i := range leaves {
			p := k.w.dialIn(t, 0, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Instance: uint64(1000 + i)})
			k.peers = append(k.peers, p)
		}
		k.run(20 * second)
		for i, p := range k.peers {
			if !p.up() {
				t.Errorf("with %d leaf nodes among %d links, the link to peers[%d] was closed", leaves, others+leaves, i)
			}
		}
		dialed := map[wire.Addr]bool{}
		for _, d := range k.w.nodes[1].dials {
			dialed[d.Addr] = true
		}
		if others == 2 && len(dialed) < 2 {
			t.Errorf("%d members are dialed, want two or more: so many links are missing", len(dialed))
		}
		if others == 4 {
			k.w.admitted(t, 30, 1, wire.Chord)
		}
	}
}

func TestNoLinkIsShedWhileMembersJoin(t *testing.T) {
	k := newCrowdedNode(t, tenIDs(), 6, 4)
	for id := uint64(200); id < 210; id++ {
		k.run(2 * second)
		k.describe(id, 100)
	}
	if len(k.linked()) != 10 {
		t.Errorf("%d links, want all 10", len(k.linked()))
	}
}

// The node must keep its ring links, and prefer to shed links that are not part of any broadcast tree.
func TestRingAndTreeLinksAreNotShed(t *testing.T) {
	ids := tenIDs()
	ring := append(tenIDs(), 1)
	slices.SortFunc(ring, func(a, b uint64) int { return cmp.Compare(core.RingPos(a), core.RingPos(b)) })
	i := slices.Index(ring, 1)
	next, last := ring[(i+1)%len(ring)], ring[(i+len(ring)-1)%len(ring)]
	ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == next || id == last })
	ids = slices.Insert(ids, 1, next, last)
	k := newCrowdedNode(t, ids, 0, 0)
	for node := uint64(50); node < 53; node++ {
		k.peers[3].send(update(core.Origin{Node: node, Incarnation: 100}, 1, 3))
	}
	k.run(20 * second)
	got := k.linked()
	for i, id := range ids {
		if want := i < 4 || i > 8; got[id] != want {
			t.Errorf("the peer %d: linked %v, want %v", i, got[id], want)
		}
	}
}

// A link younger than five seconds must not be shed, even though no tree uses it yet.
func TestNewLinkIsNotShed(t *testing.T) {
	k := newCrowdedNode(t, tenIDs()[:9], 6, 4)
	for i, p := range k.peers[6:] {
		p.send(update(core.Origin{Node: uint64(50 + i), Incarnation: 100}, 1, 3))
	}
	k.run(4 * second)
	k.peers = append(k.peers, k.w.admitted(t, 30, 1, wire.Heal))
	k.run(3 * second)
	if got := k.linked(); len(got) > 9 || !got[30] {
		t.Errorf("after three seconds, the link to 30 is up: %t, of %d links; want it up, and 9 links at most", got[30], len(got))
	}
}

// Half of the nodes cannot accept connections, so the others get more random links than they need. They must not
// admit links only to shed them again.
func TestLinksAreStableAmongUndialableNodes(t *testing.T) { wantStableLinks(t, 2, 10) }

// Ring links that bypass an unreachable member must not keep evicting each other.
func TestRingLinksAreStableOnFullNodes(t *testing.T) { wantStableLinks(t, 3, 3) }

// A node at its limit of outgoing links must not close one in order to dial an unreachable ring neighbor.
func TestUndialableRingNeighborEvictsNoLink(t *testing.T) {
	const nodes, never = 10, 6
	w := newWorld(nodes, func(c *core.Config) { c.MaxPeers = 3 })
	w.manualDials = true
	for i := 1; i <= nodes; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2)}
		w.start(i)
		w.describe(i)
	}
	run := func(d int64) (lost int) {
		for end := w.now + d; w.now < end; w.run(10 * ms) {
			for i := 1; i <= nodes; i++ {
				n := &w.nodes[i]
				dials := n.dials
				n.dials = nil
				for _, d := range dials {
					if d.Addr == addrOf(never) {
						w.do(i, core.Input{Kind: core.InDialFailed, Dial: d.ID})
					} else {
						w.connect(i, d)
						w.drain()
					}
				}
			}
		}
		for i := 1; i <= nodes; i++ {
			lost += w.countEvents(i, core.LinkDown)
		}
		return lost
	}
	before := run(60 * second)
	if after := run(60 * second); after > before {
		t.Errorf("%d links close in the second minute, as counted at both ends, want none", after-before)
	}
}

// A cluster is stable once no member has joined for 50 times the latency, even if the last one joined at monotonic
// time 0.
func TestClusterIsStableAfterFiftyLatencies(t *testing.T) {
	for _, at := range []int64{0, second} {
		w := newWorld(1, nil)
		w.now = at
		w.start(1)
		p := w.admitted(t, 10, 1, wire.Chord)
		if w.nodes[1].core.IsStable() {
			t.Errorf("from %d on: the cluster counts as stable before there is a member", at)
		}
		x := core.Origin{Node: 20, Incarnation: 100}
		p.send(firstDescriptor(x))
		base := core.New(core.Config{Base: w.nodes[1].core.Base(), Limits: config(2).Limits, Timers: config(2).Timers})
		base.Step(core.Now{Mono: at, Wall: epoch + at}, core.Input{Kind: core.InStart})
		for name, c := range map[string]*core.Core{"heard of it": w.nodes[1].core, "begins with it": base} {
			for _, after := range []int64{499 * ms, 501 * ms} {
				c.Step(core.Now{Mono: at + after, Wall: epoch + at + after}, core.Input{Kind: core.InDeadline})
				if got, want := c.IsStable(), after > 500*ms; got != want {
					t.Errorf("from %d on: after %d, a node that %s considers the cluster stable: %t, want %t", at, after, name, got, want)
				}
			}
		}
	}
}
