package overlay_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Rules O3 and O4. Unless a row says otherwise, the cluster has 12 members, so d is 4, and the node has 8 connection slots.
func TestAdmission(t *testing.T) {
	const admitted, evicting, freeing, redirected, busy = "admitted", "admitted for a link", "admitted for a client", "redirected", "busy"
	for _, tt := range []struct {
		name            string
		why             wire.Reason
		members         uint64
		slots           int
		growing         bool // a member has just appeared
		isSeed, isLeaf  bool // of the dialing node
		joins, chords   int  // new incoming links, of which only the chords are evictable
		out, dials      int  // outgoing links, and pending dials
		leaves, clients int
		want            string
	}{
		{name: "join below d+3", why: wire.Join, growing: true, joins: 6, want: admitted},
		{name: "join at d+3", why: wire.Join, growing: true, joins: 7, want: redirected},
		{name: "join at d+3 with outgoing links", why: wire.Join, growing: true, joins: 3, out: 4, want: redirected},
		{name: "join at d+3 with leaves", why: wire.Join, growing: true, joins: 5, leaves: 2, want: redirected},
		{name: "join below d+3 of a large cluster", why: wire.Join, growing: true, members: 80, slots: 16, joins: 8, want: admitted},
		{name: "join at d+3 of a large cluster", why: wire.Join, growing: true, members: 80, slots: 16, joins: 9, want: redirected},
		{name: "seed at d+3", why: wire.Join, growing: true, isSeed: true, joins: 7, want: admitted},
		{name: "seed without a slot", why: wire.Join, growing: true, isSeed: true, joins: 8, want: redirected},
		{name: "join among clients", why: wire.Join, growing: true, clients: 8, want: freeing},
		{name: "join among clients and a peer", why: wire.Join, growing: true, joins: 1, clients: 7, want: redirected},
		{name: "join among leaves", why: wire.Join, growing: true, leaves: 8, want: busy},

		{name: "stable join below d+3 with leaves", why: wire.Join, chords: 5, leaves: 2, want: admitted},
		{name: "stable join at d+3", why: wire.Join, chords: 7, want: evicting},
		{name: "stable join with nothing to evict", why: wire.Join, joins: 7, want: admitted},
		{name: "stable join without a slot", why: wire.Join, joins: 8, want: redirected},
		{name: "stable join for a client's slot", why: wire.Join, chords: 7, clients: 1, want: freeing},
		{name: "stable join beside a client", why: wire.Join, joins: 3, out: 4, clients: 1, want: admitted},
		{name: "leaf at d+3", why: wire.Join, isLeaf: true, chords: 7, want: admitted},
		{name: "leaf without a slot", why: wire.Join, isLeaf: true, chords: 8, want: redirected},

		{name: "chord below d+2", why: wire.Chord, growing: true, joins: 5, want: admitted},
		{name: "chord at d+2", why: wire.Chord, growing: true, joins: 6, want: busy},
		{name: "chord that would be kept", why: wire.Chord, joins: 4, want: admitted},
		{name: "chord that would be shed", why: wire.Chord, joins: 5, want: busy},
		{name: "chord beside pending dials", why: wire.Chord, joins: 3, dials: 2, want: busy},
		{name: "chord that leaves a slot", why: wire.Chord, clients: 6, want: admitted},
		{name: "chord for the last slot", why: wire.Chord, clients: 7, want: busy},
		{name: "near link without a far one", why: wire.Near, joins: 5, want: busy},

		{name: "ring link for the last slot", why: wire.Ring, chords: 7, out: 3, want: admitted},
		{name: "ring link for a chord's slot", why: wire.Ring, chords: 8, want: evicting},
		{name: "ring link for a client's slot", why: wire.Ring, chords: 7, clients: 1, want: freeing},
		{name: "ring link without a slot", why: wire.Ring, joins: 8, want: busy},
		{name: "healing link for a chord's slot", why: wire.Heal, chords: 8, want: evicting},
	} {
		n := newNodeWith(maxPeers(cmp.Or(tt.slots, 8)), span(2, cmp.Or(tt.members, 12))...)
		if tt.growing {
			n.add(99)
		}
		if tt.isSeed {
			n.Resolved(addrs(100))
		}
		id := uint64(1)
		repeat := func(times int, add func()) {
			for range times {
				id++
				add()
			}
		}
		repeat(tt.joins, func() { n.link(id, wire.Join, false) })
		repeat(tt.chords, func() { n.link(id, wire.Chord, false) })
		repeat(tt.out, func() { n.link(id, wire.Chord, true) })
		repeat(tt.dials, func() { n.dial(id, wire.Chord) })
		repeat(tt.leaves, func() { n.linkLeaf() })
		repeat(tt.clients, func() { n.AdmitCaller(id, 1, addr(id)) })
		p := peer(100)
		p.IsLeaf = tt.isLeaf
		n.Add(p)

		verdict, refusal, spare := n.DecideAdmission(p, tt.why)
		var got string
		switch hasFreed := len(n.Callers()) < tt.clients; {
		case verdict == wire.Admitted && hasFreed && spare == nil:
			got = freeing
		case hasFreed:
			got = "a needless eviction of a client"
		case verdict == wire.Admitted && spare != nil:
			got = evicting
		case verdict == wire.Admitted:
			got = admitted
		case verdict == wire.Redirected:
			got = redirected
		case refusal == wire.Busy:
			got = busy
		}
		if got != tt.want {
			t.Errorf("%s: the result is %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestUnknownReasonIsMisbehavior(t *testing.T) {
	if verdict, refusal, _ := newNode().DecideAdmission(peer(2), 99); verdict != wire.Refused || refusal != wire.Misbehaved {
		t.Errorf("DecideAdmission = %v, %v, want Refused, Misbehaved", verdict, refusal)
	}
}

// Rule O6. The link is from the node's predecessor on the ring, or from the member before that one.
func TestEvictableLinks(t *testing.T) {
	ring := successors(span(2, 8)...)
	second, predecessor := ring[5], ring[6]
	for _, tt := range []struct {
		name       string
		from       uint64
		why        wire.Reason
		isDialed   bool
		age        time.Duration
		comesLater bool // the predecessor joins after the link has been established
		want       bool
	}{
		{name: "new random link", from: second, why: wire.Chord, want: true},
		{name: "new near link", from: second, why: wire.Near, want: true},
		{name: "outgoing random link", from: second, why: wire.Chord, isDialed: true, age: time.Hour},
		{name: "young join link", from: second, why: wire.Join, age: 5*time.Second - 1},
		{name: "old join link", from: second, why: wire.Join, age: 5 * time.Second, want: true},
		{name: "old join link of a neighbor", from: predecessor, why: wire.Join, age: 5 * time.Second, want: true},
		{name: "old healing link", from: second, why: wire.Heal, age: 5 * time.Second, want: true},
		{name: "old healing link of a neighbor", from: predecessor, why: wire.Heal, age: time.Hour},
		{name: "ring link", from: predecessor, why: wire.Ring, age: time.Hour},
		{name: "ring link that skips an unreachable member", from: second, why: wire.Ring, age: time.Hour},
		{name: "young obsolete ring link", from: second, why: wire.Ring, comesLater: true, age: 4 * time.Second},
		{name: "old obsolete ring link", from: second, why: wire.Ring, comesLater: true, age: 5 * time.Second, want: true},
	} {
		n := newNodeWith(maxPeers(1), ring...)
		if tt.comesLater {
			n.Remove(predecessor)
		}
		n.linkLeaf() // takes the only slot, and is never evictable
		p := n.link(tt.from, tt.why, tt.isDialed)
		n.add(predecessor)
		n.skip(tt.age)
		var want []*overlay.Peer
		if tt.want {
			want = append(want, p)
		}
		if _, _, spare := n.DecideAdmission(peer(100), wire.Ring); !slices.Equal(spare, want) {
			t.Errorf("%s: the links to %v are evictable, want %v", tt.name, idsOf(spare), idsOf(want))
		}
	}
}

// No link is evicted to admit a leaf, so that happens when the leaf gets an ID, as if it had just joined.
func TestLeafThatGetsIDCountsAsJoin(t *testing.T) {
	for _, tt := range []struct {
		chords  uint64
		growing bool
		want    int
	}{{chords: 6, want: 0}, {chords: 7, want: 7}, {chords: 7, growing: true, want: 0}} {
		n := newNode(span(2, 12)...)
		p := n.linkLeaf()
		for _, id := range span(2, 1+tt.chords) {
			n.link(id, wire.Chord, false)
		}
		n.skip(time.Minute)
		if tt.growing {
			n.add(13)
		}
		p.IsLeaf, p.Node = false, 100
		if got := len(n.LeafGotID(p)); got != tt.want {
			t.Errorf("%+v: LeafGotID proposes %d links for eviction", tt, got)
		}
		if _, _, spare := n.DecideAdmission(peer(101), wire.Join); slices.Contains(spare, p) {
			t.Errorf("%+v: the link of the former leaf is evictable immediately", tt)
		}
	}
}

func TestTargetsOfRedirect(t *testing.T) {
	for _, tt := range []struct {
		name  string
		setUp func(*node) // the node has dialed node 2, and nodes 3 and 4 have dialed it
		want  []uint64
	}{
		{name: "all peers", setUp: func(*node) {}, want: []uint64{2, 3, 4}},
		{name: "at most four", want: []uint64{2, 3, 4, 5}, setUp: func(n *node) {
			n.link(5, wire.Join, false)
			n.link(6, wire.Join, false)
		}},
		{name: "only other members that can be dialed", want: []uint64{2, 4}, setUp: func(n *node) {
			n.Linked(3).Addr = wire.Addr{}
			n.link(100, wire.Join, false)
			n.linkLeaf().Addr = addr(50)
			n.Add(peer(5))
		}},
		{name: "those that joined here first, while bootstrapping", want: []uint64{4, 2, 3}, setUp: func(n *node) {
			n.Linked(2).Joined, n.Linked(4).Joined = true, true
		}},
		{name: "no such preference later", want: []uint64{2, 3, 4}, setUp: func(n *node) {
			n.Linked(4).Joined = true
			n.add(5)
		}},
		{name: "other zones last", want: []uint64{3, 4, 2}, setUp: func(n *node) {
			n.SetZone("a")
			n.label("b", 2)
			n.label("a", 4)
		}},
	} {
		n := newNode(2, 3, 4)
		for _, id := range span(2, 4) {
			n.link(id, wire.Join, id == 2)
		}
		tt.setUp(n)
		var got []uint64
		for _, m := range n.Alternates(100) {
			got = append(got, m.NodeID)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: Alternates = %v, want %v", tt.name, got, tt.want)
		}
	}
}

// Rule R1.
func TestClientsHoldSlots(t *testing.T) {
	n := newNodeWith(maxPeers(3))
	n.link(2, wire.Join, false)
	var ids []uint64
	for _, tt := range []struct {
		name      string
		node, inc uint64
		wantNew   bool // the client gets an ID that no client has had
		wantSlots int  // 0 if the client is turned away
		changes   bool
	}{
		{name: "first request", node: 10, inc: 1, wantNew: true, wantSlots: 2, changes: true},
		{name: "second request", node: 10, inc: 1, wantSlots: 2},
		{name: "client that also has a link", node: 2, inc: 1, wantNew: true, wantSlots: 2},
		{name: "anonymous client", wantNew: true, wantSlots: 3, changes: true},
		{name: "another anonymous client", wantSlots: 3},
		{name: "client without a slot", node: 11, inc: 1},
		{name: "restart", node: 10, inc: 2, wantNew: true, wantSlots: 3, changes: true},
		{name: "request after the restart", node: 10, inc: 2, wantSlots: 3},
	} {
		isNew, slots := false, 0
		if k := n.AdmitCaller(tt.node, tt.inc, addr(tt.node)); k != nil {
			isNew, slots = !slices.Contains(ids, k.ID), n.Incoming()
			ids = append(ids, k.ID)
		}
		if changed := n.Changed(); isNew != tt.wantNew || slots != tt.wantSlots || changed != tt.changes {
			t.Errorf("%s: new ID %t, %d slots in use, changed %t; want %t, %d, %t", tt.name, isNew, slots, changed, tt.wantNew, tt.wantSlots, tt.changes)
		}
	}
}

// Rule R1. The client that has been idle longest loses its slot, after ten intervals or when a node needs the slot.
func TestIdleClientLosesSlot(t *testing.T) {
	for name, free := range map[string]func(*node){
		"timeout": func(n *node) {
			n.at(time.Duration(n.CallersNext()))
			if want := 71 * time.Second; n.now != want {
				t.Errorf("CallersNext = %v, want %v", n.now, want)
			}
			n.CallersDue()
		},
		"link": func(n *node) { n.DecideAdmission(peer(2), wire.Ring) },
	} {
		n := newNodeWith(maxPeers(2))
		for _, id := range []uint64{10, 11, 10} {
			n.AdmitCaller(id, 1, addr(id))
			n.skip(time.Second)
		}
		n.Changed()
		n.CallersDue()
		if n.Changed() {
			t.Errorf("%s: the clients have changed before any has expired", name)
		}
		free(n)
		if left, changed := n.Callers(), n.Changed(); len(left) != 1 || left[0].Node != 10 || !changed {
			t.Errorf("%s: %d clients are left, and Changed = %t; want only node 10, and true", name, len(left), changed)
		}
	}
}
