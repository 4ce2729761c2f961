package overlay_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// dialOnlyNode returns a dial-only node that knows ten members, and those members from its best hub to its worst (rule Y2).
func dialOnlyNode() (*node, []uint64) {
	hubs := span(2, 11)
	slices.SortFunc(hubs, func(a, b uint64) int { return cmp.Compare(wire.Hash(1, a), wire.Hash(1, b)) })
	return newNodeWith(func(c *overlay.Config) { c.DialOnly, c.Addr = true, wire.Addr{} }, hubs...), hubs
}

// Rule Y1.
func TestHubKeepsDialOnlyPeersApart(t *testing.T) {
	n := newNodeWith(func(c *overlay.Config) { c.MaxPeers, c.MaxDialOnlyPeers = 1, 2 })
	for _, id := range span(10, 12) {
		p := peer(id)
		n.Add(p)
		n.SetDialOnly(p)
		wantVerdict, wantRefusal := wire.Admitted, wire.Refusal(0)
		if id == 12 {
			wantVerdict, wantRefusal = wire.Refused, wire.HubFull
		}
		verdict, refusal, _ := n.DecideAdmission(p, wire.Chord)
		if verdict != wantVerdict || refusal != wantRefusal {
			t.Errorf("DecideAdmission of node %d = %v, %v, want %v, %v", id, verdict, refusal, wantVerdict, wantRefusal)
		}
		p.Up = verdict == wire.Admitted
	}
	if n.DialOnlyPeers() != 2 || n.Degree() != 0 || n.Incoming() != 0 || !n.HasPeers() || n.Linked(12) != nil {
		t.Errorf("DialOnlyPeers = %d, Degree = %d, Incoming = %d, HasPeers = %t; want 2, 0, 0, true", n.DialOnlyPeers(), n.Degree(), n.Incoming(), n.HasPeers())
	}
	for _, id := range span(10, 11) {
		p := n.Linked(id)
		n.Drop(p)
		n.Lost(p, false)
	}
	if n.HasPeers() || n.Next() != overlay.Never {
		t.Errorf("after the links have closed, HasPeers = %t and Next = %d; want false, and no attempt to replace them", n.HasPeers(), n.Next())
	}
}

// Rule Y1. A dial-only node that is listed as a seed sends joining nodes to its hubs.
func TestDialOnlyNodeAdmitsNoLinks(t *testing.T) {
	for _, tt := range []struct {
		why    wire.Reason
		hasHub bool
		want   wire.Verdict
	}{
		{why: wire.Join, want: wire.Refused},
		{why: wire.Join, hasHub: true, want: wire.Redirected},
		{why: wire.Ring, hasHub: true, want: wire.Refused},
	} {
		n, hubs := dialOnlyNode()
		if tt.hasHub {
			n.link(hubs[0], wire.Join, true)
		}
		if got, _, _ := n.DecideAdmission(peer(100), tt.why); got != tt.want {
			t.Errorf("%+v: DecideAdmission = %v", tt, got)
		}
	}
}

// Rules Y2 and Y3. The node has joined through its worst hub. The hubs are given by their rank without labels or suspicions.
func TestChoiceOfHubs(t *testing.T) {
	for _, tt := range []struct {
		name  string
		setUp func(n *node, hubs []uint64)
		want  []int
	}{
		{name: "by hash", setUp: func(*node, []uint64) {}, want: []int{0, 1}},
		{name: "not a suspected member", setUp: func(n *node, hubs []uint64) { n.suspect(hubs[0]) }, want: []int{1, 2}},
		{name: "own zone first", want: []int{5, 0}, setUp: func(n *node, hubs []uint64) {
			n.SetZone("a")
			n.label("a", hubs[5])
		}},
		{name: "labels of others do not matter", setUp: func(n *node, hubs []uint64) { n.label("a", hubs[0]) }, want: []int{0, 1}},
	} {
		n, hubs := dialOnlyNode()
		tt.setUp(n, hubs)
		n.link(hubs[9], wire.Join, true)
		var got []int
		n.serve(10*time.Second, func(d *overlay.Dial) {
			got = append(got, slices.Index(hubs, d.Node))
			n.admit(d, d.Node)
		})
		if spare := idsOf(n.spare); !slices.Equal(got, tt.want) || !slices.Equal(spare, hubs[9:]) || !n.HasJoined() || n.HasGateways() {
			t.Errorf("%s: the node dials the hubs %v and would close %v, want %v and %v", tt.name, got, spare, tt.want, hubs[9:])
		}
	}
}

// Rule Y3. No dial gets a response.
func TestDialOnlyNodeFallsBack(t *testing.T) {
	n, hubs := dialOnlyNode()
	n.Joined(n.link(hubs[9], wire.Join, true))
	n.Resolved(addrs(hubs[9], hubs[5]))
	var pending []*overlay.Dial
	for i, want := range addrs(hubs[0], hubs[1], hubs[5]) {
		began := n.now
		dials := n.nextDials(time.Second)
		if got := dialedAddrs(dials, wire.Chord); !slices.Equal(got, []wire.Addr{want}) || i > 0 && n.now-began != 250*ms {
			t.Fatalf("after %v, dial %d goes to %v, want %v after 250 ms", n.now-began, i+1, got, want)
		}
		pending = append(pending, dials...)
	}
	n.run(time.Second)
	n.fail(pending[0])
	if got := n.run(300 * ms); got != nil {
		t.Errorf("the node dials %d random members while two dials are pending, want none", len(got))
	}
	n.fail(pending[1])
	if got := dialed(n.nextDials(100*ms), wire.Chord); len(got) != 1 || !slices.Contains(hubs[2:9], got[0]) || got[0] == hubs[5] {
		t.Errorf("after two failures, the node dials %v, want one member that it has not tried", got)
	}
}

// Rule Y3. The node has two hubs when its best one returns.
func TestDialOnlyNodeMovesToBetterHub(t *testing.T) {
	n, hubs := dialOnlyNode()
	n.suspect(hubs[0])
	n.link(hubs[1], wire.Chord, true)
	n.link(hubs[2], wire.Chord, true)
	n.run(10 * time.Second)
	n.SetSuspected(hubs[0], true, false)
	early, dials := n.run(time.Second-1), n.nextDials(2*time.Second)
	if got := dialed(dials, wire.Chord); early != nil || !slices.Equal(got, hubs[:1]) {
		t.Fatalf("%d dials within a second, and then those to %v; want none, and %v", len(early), got, hubs[:1])
	}
	n.admit(dials[0], hubs[0])
	n.run(time.Second - 1)
	before := idsOf(n.spare)
	n.run(1)
	if got := idsOf(n.spare); before != nil || !slices.Equal(got, hubs[2:3]) {
		t.Errorf("the links to %v are surplus within a second, and then those to %v; want none, and %v", before, got, hubs[2:3])
	}
}

// Rule Y3.
func TestBackoffFromHubGrowsToAMinute(t *testing.T) {
	for name, respond := range map[string]func(*node, *overlay.Dial){
		"unreachable": (*node).fail,
		"full":        func(n *node, d *overlay.Dial) { n.refuse(d, peer(d.Node), wire.HubFull) },
	} {
		n, hubs := dialOnlyNode()
		n.link(hubs[1], wire.Chord, true)
		n.link(hubs[2], wire.Chord, true)
		count := func(d time.Duration) int { return len(n.serve(d, func(d *overlay.Dial) { respond(n, d) })) }
		first := count(15 * time.Second)
		count(5 * time.Minute)
		if later := count(10 * time.Minute); first < 3 || later < 8 || later > 10 {
			t.Errorf("%s: %d dials in the first 15 s, and %d in ten later minutes; want at least 3, and 8 to 10", name, first, later)
		}
	}
}

// Rule Y3. From the second failure on, a pause that doubles from one second is added to the backoff of rule O8.
func TestPauseBeforeHubIsDialedAgain(t *testing.T) {
	n, hubs := dialOnlyNode()
	n.link(hubs[1], wire.Chord, true)
	n.link(hubs[2], wire.Chord, true)
	dials := n.nextDials(time.Second)
	for i, tt := range []struct{ backoff, pause time.Duration }{{1, 0}, {2, 1}, {4, 2}, {8, 4}, {8, 8}, {8, 16}, {8, 32}, {8, 60}} {
		n.fail(dials[0])
		began := n.now
		for dials = nil; dials == nil && n.now < began+2*time.Minute; dials = n.nextDials(30 * ms) {
			n.Admitted() // makes the node look at its links
		}
		if got := n.now - began - tt.pause*time.Second; !isAbout(got, tt.backoff*time.Second) {
			t.Fatalf("after failure %d, the node waits %v, want about %d s plus %d s", i+1, n.now-began, tt.backoff, tt.pause)
		}
	}
}

// Rule Y5. The first live member after the dial-only node 100 on the ring that can be a hub is responsible for it.
func TestFirstHubAfterDialOnlyNode(t *testing.T) {
	ring := after(100, span(2, 6)...)
	for i, self := range ring {
		n := newNode()
		n.SetSelf(self)
		for j, id := range ring {
			if id != self {
				m := member(id)
				m.IsLost = j == 0
				n.SetMember(m)
			}
		}
		if got, want := n.IsFirstHubAfter(100), i <= 1; got != want {
			t.Errorf("IsFirstHubAfter at place %d = %t, want %t", i, got, want)
		}
	}
}
