package core_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// fullNode returns a node that is at capacity with n peers, whose IDs start at 10.
func fullNode(t *testing.T, n int) *world {
	t.Helper()
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = n })
	w.start(1)
	for id := range uint64(n) {
		w.admitted(t, 10+id, 1, wire.Join)
	}
	return w
}

func TestMaxPeersLimitsLinksEachWay(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 3 })
	w.start(1)
	n := 0
	for i, reason := range []wire.Reason{wire.Join, wire.Ring, wire.Heal, wire.Join, wire.Ring, wire.Heal, wire.Chord} {
		p := w.dialIn(t, 10+uint64(i), 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: reason})
		if p.recv().Hello.Verdict == wire.Admitted {
			n++
		}
	}
	if n != 3 {
		t.Errorf("%d links are admitted, want 3", n)
	}

	w = newWorld(1, func(c *core.Config) { c.MaxPeers = 3 })
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 10, 1, wire.Join)
	for id := range uint64(50) {
		o := core.Origin{Node: 20 + id, Incarnation: 100}
		p.send(firstDescriptor(o))
	}
	for range 20 {
		w.run(500 * ms)
		p.ping()
	}
	if got := len(w.nodes[1].dials); got != 3 {
		t.Errorf("%d dials are under way, want 3", got)
	}
}

// A peer that the node had dialed restarts and dials back. The new link replaces the old one, but only if a slot
// for an incoming link is free.
func TestRestartedPeerNeedsIncomingSlot(t *testing.T) {
	for _, tt := range []struct {
		name   string
		others int
		want   wire.Verdict
	}{
		{"room", 1, wire.Admitted},
		{"full", 2, wire.Redirected},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, up := joiningNode(t, 10, func(c *core.Config) { c.MaxPeers = 2 })
			up.recv()
			up.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
			w.manualDials = true
			for id := range tt.others {
				w.admitted(t, uint64(11+id), 1, wire.Join)
			}
			again := w.dialIn(t, 10, 1)
			again.inc++
			again.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
			if got := again.recv().Hello.Verdict; got != tt.want {
				t.Errorf("the verdict is %d, want %d", got, tt.want)
			}
			accepted := 0
			for _, l := range w.nodes[1].core.Links() {
				if l.Admitted && !l.Dialed {
					accepted++
				}
			}
			if accepted > 2 {
				t.Errorf("%d peers that dialed are admitted, want 2", accepted)
			}
		})
	}
}

func TestRingLinkEvictsNewestRandomLink(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 4 })
	w.start(1)
	join := w.admitted(t, 10, 1, wire.Join)
	ring := w.admitted(t, 11, 1, wire.Ring)
	old, young := w.admitted(t, 12, 1, wire.Chord), w.admitted(t, 13, 1, wire.Chord)
	w.admitted(t, 14, 1, wire.Ring)
	if !join.admitted() || !ring.admitted() || !old.admitted() || young.admitted() {
		t.Errorf("join %t, ring %t, random links %t and %t are up, want all but the newest random link", join.admitted(), ring.admitted(), old.admitted(), young.admitted())
	}
	p := w.dialIn(t, 15, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord})
	if h := p.recv().Hello; h.Verdict != wire.Refused || h.Refusal != wire.Busy || !old.admitted() {
		t.Errorf("a random link beyond the last is answered %+v", h)
	}
}

// The node must evict the link on which it receives the fewest origins. It sends a Bye so that the peer does not
// assume a failure, and grafts the affected origins elsewhere.
func TestEvictionPrefersLinksOutsideTrees(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 3 })
	w.start(1)
	old, idle, trunk := w.admitted(t, 11, 1, wire.Chord), w.admitted(t, 12, 1, wire.Chord), w.admitted(t, 13, 1, wire.Chord)
	for i, p := range []*peer{old, trunk, trunk, trunk} {
		p.send(update(core.Origin{Node: 20 + uint64(i), Incarnation: 100}, 1, 3))
	}
	old.send(update(core.Origin{Node: trunk.id, Incarnation: trunk.inc}, 1, 3))
	for _, want := range [][3]bool{{true, false, true}, {false, false, true}} {
		goes := old
		if idle.admitted() {
			goes = idle
		}
		goes.drop()
		w.admitted(t, 14+uint64(w.countEvents(1, core.LinkDown)), 1, wire.Ring)
		if f := goes.recv(); f == nil || f.Bye == nil || f.Bye.Reason != wire.NoRefusal {
			t.Errorf("the peer of the closed link gets %+v, want a Bye without a reason", f)
		}
		if got := [3]bool{old.admitted(), idle.admitted(), trunk.admitted()}; got != want {
			t.Errorf("the links that carry two, zero and three origins are up: %v, want %v", got, want)
		}
	}
	if s := trunk.recvAll(); !slices.ContainsFunc(s.grafts, func(g wire.Graft) bool { return g.NodeID == 20 }) {
		t.Errorf("the peer whose own entries came over the closed link gets %v, want a graft of node 20", s)
	}
}

// While the cluster is bootstrapping, a node that loses the link to its contact node must rejoin immediately,
// unless the contact node closed the link deliberately.
func TestNodeRejoinsWhenContactNodeIsLost(t *testing.T) {
	for _, parted := range []bool{false, true} {
		w, sponsor := joiningNode(t, 10, nil)
		sponsor.recv()
		sponsor.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
		w.admitted(t, 11, 1, wire.Join)
		w.run(1500 * ms) // a shorter-lived link would trigger dial backoff
		if parted {
			sponsor.send(wire.AppendBye(nil, wire.Bye{}))
		}
		sponsor.close()
		w.run(15 * ms)
		if again := len(w.nodes[1].dials) > 1; again == parted {
			t.Errorf("link closed on purpose: %t; the node joins again: %t, want the opposite", parted, again)
		}
	}
}

// A node at capacity must list each of its peers as the first redirect target equally often.
func TestRedirectTargetsRotate(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 4 })
	w.start(1)
	for id := range uint64(4) {
		w.admitted(t, 10+id, 1, wire.Join)
	}
	first := map[uint64]int{}
	for range 40 {
		p := w.dialIn(t, 50, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		first[p.recv().Hello.Alternates[0].NodeID]++
		p.close()
	}
	for id := range uint64(4) {
		if got := first[10+id]; got != 10 {
			t.Errorf("%d was named first %d times of 40, want 10", 10+id, got)
		}
	}
}

// While the cluster is bootstrapping, a node at capacity must prefer the peers that joined through it as redirect
// targets. In a stable cluster, it treats all peers equally.
func TestRedirectLeadsAwayFromContactNode(t *testing.T) {
	for _, settled := range []bool{false, true} {
		w, up := joiningNode(t, 10, func(c *core.Config) { c.MaxPeers = 2 })
		up.recv()
		up.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
		w.manualDials = true
		if settled {
			stabilize(w, up)
		}
		w.admitted(t, 11, 1, wire.Join)
		w.admitted(t, 12, 1, wire.Ring)
		first := map[uint64]int{}
		for range 12 {
			p := w.dialIn(t, 50, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
			first[p.recv().Hello.Alternates[0].NodeID]++
			p.close()
		}
		want := map[uint64]int{11: 12}
		if settled {
			want = map[uint64]int{10: 4, 11: 4, 12: 4}
		}
		if !maps.Equal(first, want) {
			t.Errorf("stable %v: first named are %v, want %v", settled, first, want)
		}
	}
}

// A node must admit a seed even above its target degree, but never beyond MaxPeers.
func TestFullNodeAdmitsSeed(t *testing.T) {
	for _, tt := range []struct {
		id       uint64
		maxPeers int
		want     wire.Verdict
	}{{20, 10, wire.Admitted}, {50, 10, wire.Redirected}, {20, 7, wire.Redirected}} {
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = tt.maxPeers })
		w.manualDials = true
		w.nodes[1].seeds = []wire.Addr{addrOf(20)}
		w.start(1)
		for id := range uint64(7) {
			w.admitted(t, 10+id, 1, wire.Join)
		}
		p := w.dialIn(t, tt.id, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if h := p.recv().Hello; h.Verdict != tt.want {
			t.Errorf("with MaxPeers %d, node %d is answered %+v, want verdict %v", tt.maxPeers, tt.id, h, tt.want)
		}
	}
}

// A node at capacity must redirect to at most four of its current peers, and never to itself or to the joining
// node.
func TestD13FullNodeRedirectsToLivePeers(t *testing.T) {
	for n := 1; n <= 6; n++ {
		w := fullNode(t, n)
		p := w.dialIn(t, 50, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		h := p.recv().Hello
		if h.Verdict != wire.Redirected || len(h.Alternates) != min(n, 4) {
			t.Fatalf("a node with %d links answers a join with %+v, want a redirect to up to 4 neighbors", n, h)
		}
		seen := map[uint64]bool{}
		for _, m := range h.Alternates {
			if m.NodeID < 10 || m.NodeID >= 10+uint64(n) || m.Addr != addrOf(m.NodeID) || seen[m.NodeID] {
				t.Errorf("a node with %d links names %+v, want neighbors only, each once", n, h.Alternates)
			}
			seen[m.NodeID] = true
		}
		if w.countEvents(1, core.PeerRedirected) != 1 {
			t.Errorf("events are %+v, want one PeerRedirected", w.nodes[1].events)
		}
	}
	t.Run("not to a pending dial", func(t *testing.T) { // a pending dial may fail, so it is not a redirect target
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = 1 })
		w.manualDials = true
		w.start(1)
		w.describe(1)
		p := w.admitted(t, 10, 1, wire.Join)
		o := core.Origin{Node: 30, Incarnation: 1}
		p.send(firstDescriptor(o))
		w.run(second)
		w.answer(t, 1, w.nodes[1].dials[0], 30).recv()
		q := w.dialIn(t, 50, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if h := q.recv().Hello; len(h.Alternates) != 1 || h.Alternates[0].NodeID != 10 {
			t.Errorf("the answer is %+v, want only node 10 named, which is linked", h)
		}
	})
	t.Run("by a bootstrapping node", func(t *testing.T) { // during bootstrap, the node redirects instead of evicting
		w := newWorld(1, nil)
		w.start(1)
		for id := range uint64(5) {
			w.admitted(t, 20+id, 1, wire.Join)
		}
		chord := w.admitted(t, 13, 1, wire.Chord)
		w.admitted(t, 14, 1, wire.Join)
		p := w.dialIn(t, 50, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if h := p.recv().Hello; h.Verdict != wire.Redirected || !chord.up() {
			t.Errorf("while the cluster bootstraps, a join is answered with %+v and the random link is up: %t; want a redirect, and the random link up", h, chord.up())
		}
	})
	t.Run("by a stable node", func(t *testing.T) { // in a stable cluster, the node evicts a random link first, then an old join link
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = 4 })
		w.start(1)
		w.describe(1)
		w.manualDials = true
		p := w.admitted(t, 10, 1, wire.Ring)
		old := w.admitted(t, 11, 1, wire.Join)
		chord := w.admitted(t, 12, 1, wire.Chord)
		stay := []*peer{p, old, w.admitted(t, 13, 1, wire.Ring)}
		o := core.Origin{Node: 20, Incarnation: 1}
		p.send(firstDescriptor(o))
		w.run(second)
		old.ping()
		join := func(id uint64) wire.Verdict {
			q := w.dialIn(t, id, 1)
			q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
			stay = append(stay, q)
			return q.recv().Hello.Verdict
		}
		if got := join(50); got != wire.Admitted || chord.admitted() || !old.admitted() {
			t.Errorf("the first join gets verdict %v; the random link is up: %t, the older join link: %t; want it admitted in place of the random link", got, chord.admitted(), old.admitted())
		}
		if got := join(51); got != wire.Redirected || !old.admitted() {
			t.Errorf("the second join gets verdict %v, and the older join link is up: %t; want a redirect, and the link up", got, old.admitted())
		}
		for range 5 {
			for _, q := range stay {
				if q.up() {
					q.ping()
				}
			}
			w.run(second)
		}
		if got := join(52); got != wire.Admitted || stay[3].admitted() {
			t.Errorf("five seconds later, a join gets verdict %v, and the previous join link is up: %t; want the join to replace that link", got, stay[3].admitted())
		}
	})
	t.Run("to a leaf, which has no other link", func(t *testing.T) {
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = 2 })
		w.start(1)
		w.describe(1)
		w.manualDials = true
		p, leaf := w.admitted(t, 10, 1, wire.Ring), w.admitted(t, 0, 1, wire.Join)
		o := core.Origin{Node: 10, Incarnation: p.inc} // makes peer 10 the ring successor
		p.send(firstDescriptor(o))
		for range 7 {
			w.run(second)
			p.ping()
			leaf.ping()
		}
		q := w.dialIn(t, 50, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if h := q.recv().Hello; h.Verdict != wire.Redirected || !leaf.up() {
			t.Errorf("a join is answered with %+v, and the leaf's link is up: %t; want a redirect, and the link up", h, leaf.up())
		}
	})
	t.Run("during bootstrap", func(t *testing.T) { // no link is evicted while members are still joining
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = 2 })
		w.start(1)
		w.describe(1)
		p := w.admitted(t, 10, 1, wire.Ring)
		chord := w.admitted(t, 12, 1, wire.Chord)
		o := core.Origin{Node: 20, Incarnation: 1}
		p.send(firstDescriptor(o))
		w.run(400 * ms)
		q := w.dialIn(t, 50, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if h := q.recv().Hello; h.Verdict != wire.Redirected || !chord.up() {
			t.Errorf("a join is answered with %+v, and the random link is up: %t; want a redirect, and the random link up", h, chord.up())
		}
	})
}

// A node must follow a redirect to the first target that is not itself, a current peer, or a node that has already
// redirected it. It stops following after twelve redirects.
func TestD16RedirectsAreFollowedTwelveTimes(t *testing.T) {
	w, p := joiningNode(t, 10, nil)
	w.admitted(t, 30, 1, wire.Chord)
	n := &w.nodes[1]
	for hop := range 12 {
		p.recv()
		next := uint64(100 + hop)
		before := []uint64{10, 100, next - 1}[min(hop, 2)] // a node that was already visited
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Redirected, Alternates: []wire.Member{
			{NodeID: 1, Addr: addrOf(1)}, {NodeID: 1, Addr: addrOf(99)}, {NodeID: 30, Addr: addrOf(30)}, {NodeID: 10, Addr: addrOf(10)},
			{NodeID: before, Addr: addrOf(before)}, {NodeID: next, Addr: addrOf(next)}, {NodeID: 40, Addr: addrOf(40)},
		}})
		if p.up() || len(n.dials) != hop+2 || n.dials[hop+1].Addr != addrOf(next) {
			t.Fatalf("after %d redirects the node dials %+v, want n%d last; the link that redirected is up: %t", hop+1, n.dials, next, p.up())
		}
		p = w.answer(t, 1, n.dials[hop+1], next)
	}
	p.recv()
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Redirected, Alternates: []wire.Member{{NodeID: 41, Addr: addrOf(41)}}})
	if len(n.dials) != 13 {
		t.Errorf("follows a thirteenth redirection, to %+v", n.dials[13:])
	}
	if w.countEvents(1, core.RedirectedUs) != 13 {
		t.Errorf("%d events of redirections, want 13", w.countEvents(1, core.RedirectedUs))
	}
}

// One in eight incoming slots is reserved for joining nodes, so random links get seven of eight slots, but all of
// seven.
func TestRandomLinksLeaveSlotForJoin(t *testing.T) {
	for _, tt := range []struct {
		maxPeers, chords int
		joins            wire.Verdict
	}{{7, 7, wire.Redirected}, {8, 7, wire.Admitted}} {
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = tt.maxPeers })
		w.start(1)
		p := w.admitted(t, 10, 1, wire.Chord)
		addMembers(w, p, 110)
		for _, d := range w.nodes[1].dials { // pending dials would count toward the degree
			w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
		}
		chords := 1
		for id := uint64(11); id < 20; id++ {
			p := w.dialIn(t, id, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord})
			if p.recv().Hello.Verdict == wire.Admitted {
				chords++
			}
		}
		if chords != tt.chords {
			t.Errorf("with MaxPeers %d, %d random links are admitted, want %d", tt.maxPeers, chords, tt.chords)
		}
		q := w.dialIn(t, 50, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		if got := q.recv().Hello.Verdict; got != tt.joins {
			t.Errorf("with MaxPeers %d, a join is answered with verdict %v, want %v", tt.maxPeers, got, tt.joins)
		}
	}
}
