package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func targets(ids ...uint64) (members []wire.Member) {
	for _, id := range ids {
		members = append(members, wire.Member{NodeID: id, Addr: addr(id)})
	}
	return members
}

// The node knows the member 2, and the seed is 50 unless a row has none.
func TestWhomNodeDialsToJoin(t *testing.T) {
	for _, tt := range []struct {
		name       string
		setUp      func(*node)
		want       []wire.Addr
		wantJoined bool
	}{
		{name: "the seed", setUp: func(*node) {}, want: addrs(50)},
		{name: "the seed, in spite of another link", setUp: func(n *node) { n.link(2, wire.Join, false) }, want: addrs(50)},
		{name: "a member if there is no seed", setUp: func(n *node) { n.Resolved(nil) }, want: addrs(2)},
		{name: "a member if the seed is blocked", setUp: func(n *node) { n.Block(addr(50), 0) }, want: addrs(2)},
		{name: "no member that the resolvers have dropped", setUp: func(n *node) {
			n.Resolved(addrs(2))
			n.Resolved(addrs(50))
			n.Block(addr(50), 0)
		}},
		{name: "nobody if the seed has joined here", setUp: func(n *node) { n.link(50, wire.Join, false) }, wantJoined: true},
		{name: "another seed if this node and the first seed are leaves", want: addrs(51), setUp: func(n *node) {
			n.Resolved(addrs(50, 51))
			n.SetSelf(0)
			n.linkLeaf().Addr = addr(50)
		}},
		{name: "nobody if the seed leads to a peer", wantJoined: true, setUp: func(n *node) {
			n.refuse(n.dial(50, wire.Probe), peer(2), wire.Busy)
			n.link(2, wire.Join, false)
		}},
		{name: "nobody if a dial has found a link", wantJoined: true, setUp: func(n *node) {
			n.link(2, wire.Join, false)
			n.refuse(n.dial(60, wire.Join), peer(2), wire.DuplicateLink)
		}},
		{name: "nobody while a dial is pending", setUp: func(n *node) { n.dial(60, wire.Join) }},
		{name: "nobody after Resume", wantJoined: true, setUp: func(n *node) {
			n.link(2, wire.Ring, false)
			n.Resume()
		}},
	} {
		n := newNode(2)
		n.Resolved(addrs(50))
		tt.setUp(n)
		if got := dialedAddrs(n.run(ms), wire.Join); !slices.Equal(got, tt.want) || n.HasJoined() != tt.wantJoined {
			t.Errorf("%s: the node dials %v, and HasJoined = %t; want %v and %t", tt.name, got, n.HasJoined(), tt.want, tt.wantJoined)
		}
	}
}

// While the cluster is bootstrapping, the join links are its only ones, so a node that loses its contact node is cut off
// together with the nodes that have joined through it.
func TestNodeJoinsAgain(t *testing.T) {
	for _, tt := range []struct {
		name             string
		lost             []uint64 // node 2 is the contact node
		isSpare, isLater bool
		want             bool
	}{
		{name: "contact node while bootstrapping", lost: []uint64{2}, want: true},
		{name: "another peer while bootstrapping", lost: []uint64{3}},
		{name: "surplus link to the contact node", lost: []uint64{2}, isSpare: true},
		{name: "contact node later", lost: []uint64{2}, isLater: true},
		{name: "all peers later", lost: []uint64{2, 3}, isLater: true, want: true},
	} {
		n := joinedNode(50)
		if tt.isLater {
			n.add(4)
		}
		n.serve(100*ms, n.End)
		for _, id := range tt.lost {
			p := n.Linked(id)
			n.Drop(p)
			n.Lost(p, tt.isSpare)
		}
		if got := dialed(n.run(10*ms), wire.Join) != nil; got != tt.want {
			t.Errorf("loss of %s: the node dials to join within L: %t, want %t", tt.name, got, tt.want)
		}
		if got := n.Joined(n.link(50, wire.Join, true)); got != 2 || n.Sponsor() != 2 || !n.Linked(50).Joined {
			t.Errorf("loss of %s: Joined = %d, Sponsor = %d, want the first contact node 2", tt.name, got, n.Sponsor())
		}
	}
}

// A node without links keeps trying the members, even if its resolvers never return.
func TestIsolatedNodeKeepsDialingMembers(t *testing.T) {
	n := newNode(2)
	n.suspect(2)
	n.skip(2 * time.Hour) // no other rule dials the member any more
	if got := len(dialed(n.serve(time.Minute, n.fail), wire.Join)); got < 6 {
		t.Errorf("the node dials to join %d times in a minute, want at least 6", got)
	}
}

// Rule O10.
func TestJoinFollowsFirstUsableTarget(t *testing.T) {
	n := withSeeds(1)
	d := n.nextDials(ms)[0]
	n.link(2, wire.Join, false)
	n.dial(3, wire.Chord)
	n.Block(addr(4), 4)
	n.End(d)
	n.Redirected(d, append([]wire.Member{{NodeID: 1, Addr: addr(9)}}, targets(2, 3, 4, 100, 5, 6)...))
	if got := dialed(n.started(), wire.Join); !slices.Equal(got, []uint64{5}) {
		t.Errorf("the node follows the redirect to %v, want only 5", got)
	}
}

// Rule O10. Every node redirects to a new one, until a link resets the backoff.
func TestJoinStartsOverAfterTwelveRedirects(t *testing.T) {
	n := withSeeds(1)
	dials := n.nextDials(ms)
	for attempt, want := range []time.Duration{10 * ms, 20 * ms, 40 * ms, 80 * ms, 160 * ms, 10 * ms} {
		if attempt == 5 {
			n.linkLeaf()
		}
		followed := uint64(0)
		for ; dials != nil && followed < 100; followed++ {
			n.End(dials[0])
			n.Redirected(dials[0], targets(200+followed))
			dials = n.started()
		}
		began := n.now
		dials = n.nextDials(time.Second)
		if got := n.now - began; followed != 1+12 || got < want || got > 2*want {
			t.Fatalf("attempt %d has %d dials and a pause of %v, want 13 and %v to %v", attempt+1, followed, got, want, 2*want)
		}
	}
}

// Rule O10. A link to a dial-only or leaf node does not end the join, and such a node may be a seed.
func TestLinkedSeedIsRarelyDialedWhileAnotherHangs(t *testing.T) {
	n := newNode()
	n.Resolved(addrs(50, 51))
	p := peer(51)
	n.Add(p)
	n.SetDialOnly(p)
	p.Up = true
	n.dial(50, wire.Join)
	got := 0
	for range 400 {
		n.serve(10*ms, func(d *overlay.Dial) {
			got++
			n.refuse(d, p, wire.DuplicateLink)
		})
	}
	if got < 3 || got > 6 {
		t.Errorf("the node has dialed the linked seed %d times in 4 s, want 3 to 6", got)
	}
}

// Rule O10. The response of a slow seed is not needed if the node has joined through another one.
func TestLateJoin(t *testing.T) {
	for _, tt := range []struct {
		why       wire.Reason
		age       time.Duration
		hasJoined bool
		want      bool
	}{
		{why: wire.Join, age: 250 * ms, hasJoined: true, want: true},
		{why: wire.Join, age: 250*ms - 1, hasJoined: true},
		{why: wire.Join, age: time.Second},
		{why: wire.Ring, age: time.Second, hasJoined: true},
	} {
		n := newNode()
		d := n.dial(50, tt.why)
		n.skip(tt.age)
		if tt.hasJoined {
			n.Joined(n.link(2, wire.Join, true))
		}
		if got := n.IsLate(d); got != tt.want {
			t.Errorf("%+v: IsLate = %t", tt, got)
		}
	}
}
