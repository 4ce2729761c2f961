package overlay_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// wantMembers checks that the node knows exactly the given other members, in the order of the ring.
func wantMembers(t *testing.T, n *node, want []uint64) {
	t.Helper()
	var got []uint64
	for m := range n.MembersAfter(1) {
		if found, ok := n.Member(m.Node); !ok || found != m {
			t.Errorf("Member(%d) = %+v, %t, want %+v", m.Node, found, ok, m)
		}
		got = append(got, m.Node)
	}
	if len(got) != len(want) || len(got) > 0 && !slices.Equal(got[1:], after(got[0], want...)) {
		t.Errorf("the members are %v, want %v in the order of the ring", got, want)
	}
}

// The list is large enough to be stored in several parts.
func TestMembersAreInRingOrder(t *testing.T) {
	all := span(2, 400)
	n := newNode(all...)
	n.Joined(n.link(1000, wire.Join, true))
	for ring := successors(all...); len(ring) > 0; ring = ring[min(70, len(ring)):] {
		dials := n.nextDials(time.Second)
		if got := dialed(dials, wire.Ring); !slices.Equal(got, ring[:1]) || n.Size() != len(ring)+1 {
			t.Errorf("the node dials %v for a ring of %d, want %d for a ring of %d", got, n.Size(), ring[0], len(ring)+1)
		}
		for _, d := range dials {
			n.End(d)
		}
		wantMembers(t, n, ring)
		for _, id := range ring[:min(70, len(ring))] {
			n.Remove(id)
		}
	}
	wantMembers(t, n, nil)
}

// Simulated nodes start from one Base, and must not see each other's changes.
func TestBaseIsNotModified(t *testing.T) {
	all := span(1, 300)
	var members []overlay.Member
	for _, id := range all {
		m := member(id)
		m.IsLost = id == 2
		members = append(members, m)
	}
	base := overlay.NewBase(members)
	if got := base.Nodes(); !slices.Equal(got[1:], after(got[0], all...)) {
		t.Errorf("Nodes = %v, want them in the order of the ring", got)
	}
	for range 2 {
		n := newNode()
		if n.Begin(overlay.NewBase(nil)) || !n.Begin(base) {
			t.Fatal("Begin does not report whether the Base has members")
		}
		wantMembers(t, n, all[1:])
		for _, want := range members[1:] {
			want.IsSuspected = want.IsLost
			if got, _ := n.Member(want.Node); got != want {
				t.Errorf("Member(%d) = %+v, want %+v", want.Node, got, want)
			}
		}
		n.skip(time.Second)
		if n.Size() != 299 || !n.IsStable() || n.Next() == overlay.Never {
			t.Errorf("Size = %d, IsStable = %t, Next = %d; want 299, true and a deadline", n.Size(), n.IsStable(), n.Next())
		}
		n.suspect(3)
		n.label("a", 4)
		n.SetMember(overlay.Member{Node: 5, Incarnation: 2})
		n.SetSuspected(2, false, false)
		n.Remove(6)
		n.add(301)
	}
}

// A node that has lost a link waits for its liveness dial before it sweeps the member. Other nodes of the Base have no reason to.
func TestLostLinkIsNotSharedThroughBase(t *testing.T) {
	ring := successors(2, 3)
	base := overlay.NewBase([]overlay.Member{member(2), member(3)})
	for _, hasLostLink := range []bool{true, false} {
		n := newNode()
		n.Begin(base)
		n.skip(time.Minute)
		n.Joined(n.link(ring[1], wire.Join, true))
		n.Block(addr(ring[0]), 0) // prevents the dial for the ring
		if hasLostLink {
			n.unlink(n.link(ring[0], wire.Ring, true))
		}
		n.run(time.Second)
		if got := n.Swept(); (got == nil) != hasLostLink {
			t.Errorf("with a lost link: %t, the node sweeps %v", hasLostLink, got)
		}
	}
}

// A member is suspected until it refutes the suspicion, and counts as having been suspected until it restarts.
func TestStatesOfMember(t *testing.T) {
	n := newNode(2, 3)
	lost, restarted := member(3), member(3)
	lost.IsLost, restarted.Incarnation = true, 2
	for _, tt := range []struct {
		name                string
		event               func()
		isSuspected, isLost bool
		size                int
		changesRing         bool
	}{
		{name: "the same descriptor", event: func() { n.add(3) }, size: 3},
		{name: "suspicion", event: func() { n.suspect(3) }, isSuspected: true, isLost: true, size: 2, changesRing: true},
		{name: "second suspicion", event: func() { n.suspect(3) }, isSuspected: true, isLost: true, size: 2},
		{name: "refutation", event: func() { n.add(3) }, isSuspected: true, size: 3, changesRing: true},
		{name: "new zone", event: func() { n.label("a", 3) }, isSuspected: true, size: 3, changesRing: true},
		{name: "restart", event: func() { n.SetMember(restarted) }, size: 3, changesRing: true},
		{name: "removal of an old suspicion", event: func() { n.SetSuspected(3, false, false) }, size: 3},
		{name: "departure", event: func() { n.Remove(3) }, size: 2, changesRing: true},
		{name: "second departure", event: func() { n.Remove(3) }, size: 2},
		{name: "arrival under suspicion", event: func() { n.SetMember(lost) }, isSuspected: true, isLost: true, size: 2, changesRing: true},
		{name: "departure under suspicion", event: func() { n.Remove(3) }, size: 2, changesRing: true},
		{name: "arrival", event: func() { n.add(3) }, size: 3, changesRing: true},
		{name: "this node takes the ID", event: func() { n.SetSelf(3) }, size: 2, changesRing: true},
	} {
		version := n.RingVersion()
		tt.event()
		m, _ := n.Member(3)
		changed := n.RingVersion() != version
		if m.IsSuspected != tt.isSuspected || m.IsLost != tt.isLost || n.Size() != tt.size || changed != tt.changesRing {
			t.Errorf("%s: IsSuspected = %t, IsLost = %t, Size = %d, new RingVersion %t; want %t, %t, %d, %t",
				tt.name, m.IsSuspected, m.IsLost, n.Size(), changed, tt.isSuspected, tt.isLost, tt.size, tt.changesRing)
		}
	}
}

// Rule N3 ranks a node by the live members with lower IDs.
func TestCountLowerIDs(t *testing.T) {
	n := newNode(span(2, 6)...)
	n.suspect(3)
	if got := n.CountLowerIDs(5); got != 2 {
		t.Errorf("CountLowerIDs(5) = %d, want 2", got)
	}
}

// See "Notation" for the two phases.
func TestBootstrappingAndStability(t *testing.T) {
	for _, tt := range []struct {
		members uint64
		every   time.Duration
		want    bool
	}{
		{members: 2, every: 100 * ms, want: true},
		{members: 2, every: 100*ms + 1},
		{members: 11, every: 50 * ms, want: true},
		{members: 12, every: 50 * ms},
	} {
		n := newNode()
		if n.IsStable() {
			t.Error("a node without members is stable")
		}
		for id := range tt.members {
			n.skip(tt.every)
			n.add(2 + id)
		}
		n.skip(500*ms - 1)
		isEarly := n.IsStable()
		n.skip(1)
		if got := n.IsBootstrapping(); got != tt.want || isEarly || !n.IsStable() {
			t.Errorf("%+v: IsBootstrapping = %t; IsStable = %t just before 50 L, and %t then", tt, got, isEarly, n.IsStable())
		}
	}
}

func TestPlaceOnRing(t *testing.T) {
	all := span(1, 7)
	byPosition := slices.SortedFunc(slices.Values(all), func(a, b uint64) int { return cmp.Compare(wire.Hash(a), wire.Hash(b)) })
	for want, self := range byPosition {
		ring := after(self, all...)
		for _, linked := range [][]uint64{{ring[0], ring[5]}, {ring[0], ring[4]}, {ring[1], ring[5]}} {
			n := newNode()
			n.SetSelf(self)
			n.add(ring...)
			first := n.link(linked[0], wire.Ring, true)
			n.link(linked[1], wire.Ring, false)
			successor, index, size := n.PlaceOnRing()
			if hasNeighbors := linked[0] == ring[0] && linked[1] == ring[5]; !hasNeighbors && successor != nil {
				t.Errorf("node %d has a place on the ring %v with links to %v", self, ring, linked)
			} else if hasNeighbors && (successor != first || index != want || size != 7) {
				t.Errorf("PlaceOnRing of node %d = %+v, %d, %d, want node %d, %d, 7", self, successor, index, size, ring[0], want)
			}
		}
	}
}
