package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Rule O1.
func TestTargetDegree(t *testing.T) {
	for members, want := range map[int]int{1: 0, 2: 1, 5: 4, 16: 4, 17: 5, 81: 6, 82: 7, 10_000: 20} {
		if got := overlay.Degree(members); got != want {
			t.Errorf("Degree(%d) = %d, want %d", members, got, want)
		}
	}
}

// Rule O2. The node has a link to its successor, and dials half of the missing random links at a time.
func TestRandomLinksAreDialedInRounds(t *testing.T) {
	for members, want := range map[uint64][]int{2: nil, 3: {1}, 16: {2, 1}, 81: {3, 1, 1}, 256: {4, 2, 1}} {
		for _, isAnswered := range []bool{true, false} {
			n := newNode(span(2, members)...)
			n.Joined(n.link(successors(span(2, members)...)[0], wire.Ring, true))
			var got []int
			for dials := n.nextDials(10 * time.Second); dials != nil; dials = n.nextDials(10 * time.Second) {
				got = append(got, len(dials))
				for _, d := range dials {
					if d.Reason != wire.Chord || n.Linked(d.Node) != nil {
						t.Errorf("%d members: the node starts %+v, want a random link to a new peer", members, d)
					}
					if isAnswered {
						n.admit(d, d.Node)
					}
				}
				if len(got) == 2 && n.now > time.Minute+100*ms {
					t.Errorf("%d members: the second round begins after %v, want a few times L", members, n.now-time.Minute)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%d members, answered %t: the rounds have %v dials, want %v", members, isAnswered, got, want)
			}
		}
	}
}

// Rule O2. Members that keep arriving postpone the dials, but for no more than 20 L.
func TestDialsWaitForNewMembers(t *testing.T) {
	for _, tt := range []struct {
		members uint64 // one arrives every 2 L
		want    time.Duration
	}{{members: 2, want: 50 * ms}, {members: 5, want: 110 * ms}, {members: 50, want: 200 * ms}} {
		n := newNode()
		n.Joined(n.link(2, wire.Join, true))
		began := n.now
		for id := uint64(2); n.now < began+time.Second; id++ {
			if id-2 < tt.members {
				n.add(id)
			}
			if n.nextDials(20*ms) != nil {
				break
			}
		}
		if got := n.now - began; got < tt.want || got > tt.want+20*ms || tt.members < 50 && got > tt.want+ms {
			t.Errorf("with %d new members, the first dial starts after %v, want %v", tt.members, got, tt.want)
		}
	}
}

// Rule O2. The node also waits for a burst of members that arrives later in its life.
func TestDialsWaitForLaterMembers(t *testing.T) {
	n := newNode(2)
	n.Joined(n.link(2, wire.Join, true))
	n.run(100 * ms)
	for _, id := range span(3, 6) {
		n.add(id)
		if dials := n.run(20 * ms); dials != nil {
			t.Fatalf("the node starts %d dials within 2 L of node %d, want none", len(dials), id)
		}
	}
	if n.run(20*ms) == nil {
		t.Error("the node starts no dial within 4 L of the last member")
	}
}

// A node reacts to these events within a few times L, and does not wait for its periodic maintenance.
func TestRingIsRepairedPromptly(t *testing.T) {
	ring := successors(span(2, 12)...)
	for _, tt := range []struct {
		name  string
		event func(n *node, pending *overlay.Dial)
		want  uint64
	}{
		{name: "failed dial", event: func(n *node, d *overlay.Dial) { n.fail(d) }, want: ring[2]},
		{name: "busy successor", event: func(n *node, d *overlay.Dial) { n.refuse(d, peer(d.Node), wire.Busy) }, want: ring[2]},
		{name: "suspected successor", event: func(n *node, d *overlay.Dial) { n.suspect(d.Node) }, want: ring[2]},
		{name: "departure of the successor", event: func(n *node, d *overlay.Dial) { n.Remove(d.Node) }, want: ring[2]},
		{name: "new successor", event: func(n *node, _ *overlay.Dial) { n.add(ring[0]) }, want: ring[0]},
		{name: "redirect", want: ring[1], event: func(n *node, d *overlay.Dial) {
			n.End(d)
			n.Redirected(d, nil)
		}},
		{name: "lost link", want: ring[1], event: func(n *node, d *overlay.Dial) {
			p := n.admit(d, d.Node)
			n.run(100 * ms)
			n.unlink(p)
		}},
		{name: "new address", want: ring[1], event: func(n *node, d *overlay.Dial) {
			n.SetMember(overlay.Member{Node: d.Node, Addr: addr(100), Incarnation: 2})
		}},
	} {
		n := newNode(ring[1:]...)
		for _, id := range ring[7:] {
			n.Joined(n.link(id, wire.Join, true))
		}
		tt.event(n, n.nextDials(100 * ms)[0])
		if got := dialed(n.run(50*ms), wire.Ring); !slices.Equal(got, []uint64{tt.want}) {
			t.Errorf("%s: the node dials %v for the ring, want %d", tt.name, got, tt.want)
		}
	}
}

// Rule O3 lets a member that is too busy for a random link admit a ring link.
func TestRefusedRandomLinkDoesNotDelayRingLink(t *testing.T) {
	ring := successors(span(2, 6)...)
	n := newNode(ring...)
	n.link(ring[4], wire.Join, true)
	n.refuse(n.dial(ring[0], wire.Chord), peer(ring[0]), wire.Busy)
	n.refuse(n.dial(ring[1], wire.Chord), peer(ring[1]), wire.Busy)
	dials := n.run(70 * ms)
	if got := dialed(dials, wire.Ring); !slices.Equal(got, ring[:1]) {
		t.Errorf("the node dials %v for the ring, want %v", got, ring[:1])
	}
	if got := dialed(dials, wire.Chord); slices.Contains(got, ring[1]) {
		t.Errorf("the node dials %v for random links, although %d has just refused one", got, ring[1])
	}
}

// Rule O5.
func TestSaturatedNodeStopsDialing(t *testing.T) {
	ring := successors(span(2, 12)...)
	for name, change := range map[string]func(*node){
		"new member": func(n *node) { n.add(13) },
		"departure":  func(n *node) { n.Remove(ring[5]) },
		"suspicion":  func(n *node) { n.suspect(ring[5]) },
		"lost link":  func(n *node) { n.unlink(n.Linked(ring[10])) },
	} {
		n := newNode(ring...)
		for _, id := range []uint64{ring[0], ring[9], ring[10]} {
			n.link(id, wire.Ring, true)
		}
		refusals := func(d time.Duration) int {
			return len(dialed(n.serve(d, func(d *overlay.Dial) { n.refuse(d, peer(d.Node), wire.Busy) }), wire.Chord))
		}
		if got := refusals(time.Minute); got != 8 {
			t.Errorf("%s: before it, the node dials %d random links, want 8", name, got)
		}
		change(n)
		refusals(35 * time.Second)
		if before, after := refusals(10*time.Second), refusals(time.Minute); before == 0 || after != 0 {
			t.Errorf("%s: %d dials from 35 s to 45 s after it, and %d later; want some and none", name, before, after)
		}
	}
}

// Rule O7. None of the links is to a neighbor on the ring.
func TestShedding(t *testing.T) {
	for _, tt := range []struct {
		name    string
		members uint64
		links   int
		why     wire.Reason
		late    bool
		want    bool
	}{
		{name: "d+1 of a small cluster", members: 16, links: 5, why: wire.Chord},
		{name: "d+2 of a small cluster", members: 16, links: 6, why: wire.Chord, want: true},
		{name: "d+2 of a larger cluster", members: 81, links: 8, why: wire.Chord},
		{name: "d+3 of a larger cluster", members: 81, links: 9, why: wire.Chord, want: true},
		{name: "join links of 16 nodes", members: 16, links: 9, why: wire.Join, want: true},
		{name: "join links of 17 nodes", members: 17, links: 9, why: wire.Join},
		{name: "running late", members: 16, links: 9, why: wire.Chord, late: true},
	} {
		ring := successors(span(2, tt.members)...)
		n := newNode(ring...)
		n.late = tt.late
		n.linkLeaf()
		var want []uint64
		for _, id := range ring[1 : 1+tt.links] {
			n.link(id, tt.why, false)
			if tt.want {
				want = append(want, id)
			}
		}
		n.run(time.Minute)
		if got := idsOf(n.spare); !slices.Equal(got, want) {
			t.Errorf("%s: the links to %v are surplus, want %v", tt.name, got, want)
		}
	}
}

// Rule O7.
func TestOneLinkIsShedPerSecond(t *testing.T) {
	n := newNode(span(2, 12)...)
	for _, id := range span(2, 10) {
		n.link(id, wire.Chord, false)
	}
	n.run(10 * time.Second)
	n.Shed()
	for _, tt := range []struct {
		wait time.Duration
		want bool
	}{{wait: 900 * ms}, {wait: 100 * ms, want: true}} {
		n.skip(tt.wait)
		n.spare = nil
		n.Admitted() // makes the node look at its links
		n.run(40 * ms)
		if got := n.spare != nil; got != tt.want {
			t.Errorf("after another %v, a link is surplus: %t, want %t", tt.wait, got, tt.want)
		}
	}
}

// Rule O7. A ring link is surplus only if the node would not dial it again.
func TestRingLinkBeyondSuccessorIsShedOnceObsolete(t *testing.T) {
	ring := successors(span(2, 12)...)
	for name, tt := range map[string]struct {
		event func(*node)
		want  bool
	}{
		"the successor is unreachable":  {event: func(*node) {}},
		"the successor is suspected":    {event: func(n *node) { n.suspect(ring[0]) }},
		"the successor has dialed":      {event: func(n *node) { n.link(ring[0], wire.Chord, false) }, want: true},
		"the successor has restarted":   {event: func(n *node) { n.SetMember(overlay.Member{Node: ring[0], Incarnation: 2}) }, want: true},
		"a member beyond has restarted": {event: func(n *node) { n.SetMember(overlay.Member{Node: ring[3], Incarnation: 2}) }},
	} {
		n := newNode(ring...)
		p := n.link(ring[2], wire.Ring, true)
		for _, id := range ring[4:10] {
			n.link(id, wire.Chord, false)
		}
		tt.event(n)
		n.run(10 * time.Second)
		if got := slices.Contains(n.spare, p); got != tt.want || n.spare == nil {
			t.Errorf("%s: the links to %v are surplus, want %d among them: %t", name, idsOf(n.spare), p.Node, tt.want)
		}
	}
}

// Rule O7. Each ring has its own neighbors, which are live members.
func TestLinksToNeighborsAreNotShed(t *testing.T) {
	n, ring := inZones("bbbabababbb")
	for _, id := range ring[1:] {
		n.link(id, wire.Chord, false)
	}
	n.suspect(ring[0])
	n.run(10 * time.Second)
	if got, want := idsOf(n.spare), []uint64{ring[2], ring[4], ring[5], ring[6], ring[8], ring[9]}; !slices.Equal(got, want) {
		t.Errorf("the links to %v are surplus, want %v of the ring %v", got, want, ring)
	}
}

// Rule O1. MaxPeers is 3, and limits the outgoing links together with the pending dials.
func TestLimitOnOutgoingLinks(t *testing.T) {
	ring := successors(span(2, 12)...)
	for _, tt := range []struct {
		name         string
		links, dials int
		age          time.Duration
		why          wire.Reason
		want         bool
	}{
		{name: "below the limit", links: 1, dials: 1, why: wire.Chord, want: true},
		{name: "at the limit with dials", links: 1, dials: 2, why: wire.Chord},
		{name: "random link at the limit", links: 3, age: time.Minute, why: wire.Chord},
		{name: "ring link that can replace another", links: 3, age: 5 * time.Second, why: wire.Ring, want: true},
		{name: "healing link that can replace another", links: 3, age: time.Minute, why: wire.Heal, want: true},
		{name: "ring link among new links", links: 3, age: 5*time.Second - 1, why: wire.Ring},
		{name: "probe at the limit", links: 3, why: wire.Probe, want: true},
		{name: "second dial at the limit", links: 3, dials: 1, why: wire.Probe},
	} {
		n := newNodeWith(maxPeers(3), ring...)
		n.link(ring[8], wire.Chord, false)
		for _, id := range ring[1 : 1+tt.links] {
			n.link(id, wire.Chord, true)
		}
		for _, id := range ring[5 : 5+tt.dials] {
			n.dial(id, wire.Chord)
		}
		n.skip(tt.age)
		if got := n.Dial(overlay.Dial{Addr: addr(100), Reason: tt.why}); got != tt.want || n.IsDialing(addr(100)) != got {
			t.Errorf("%s: Dial = %t, and IsDialing = %t; want %t", tt.name, got, n.IsDialing(addr(100)), tt.want)
		}
	}
}

// A link that the application has asked for may be the only one between two clusters, so even a ring link gives way to it.
func TestOutgoingLinkAboveLimitReplacesAnother(t *testing.T) {
	ring := successors(span(2, 12)...)
	for _, tt := range []struct {
		name     string
		limit    int
		other    uint64
		onDemand bool
		wantOver bool
		want     []uint64
	}{
		{name: "within the limit", limit: 2, other: ring[3]},
		{name: "beside a random link", limit: 1, other: ring[3], wantOver: true, want: ring[3:4]},
		{name: "beside the ring link", limit: 1, other: ring[0], wantOver: true},
		{name: "on demand, beside the ring link", limit: 1, other: ring[0], onDemand: true, wantOver: true, want: ring[:1]},
	} {
		n := newNodeWith(maxPeers(tt.limit), ring...)
		n.link(tt.other, wire.Chord, true)
		n.link(ring[5], wire.Chord, false)
		n.skip(time.Minute)
		if tt.onDemand {
			n.DialNow(addr(100), wire.Heal)
		} else {
			n.DialRegardless(overlay.Dial{Addr: addr(100), Reason: wire.Heal})
		}
		d := n.started()[0]
		if spare, isOver := n.TooManyDialed(d, n.admit(d, 100)); isOver != tt.wantOver || !slices.Equal(idsOf(spare), tt.want) {
			t.Errorf("%s: TooManyDialed = %v, %t, want %v, %t", tt.name, idsOf(spare), isOver, tt.want, tt.wantOver)
		}
	}
}

// Rule O11. Maintenance runs every 1.25 s on average, so 480 times in the ten minutes of a row.
func TestDialsToSuspectedMember(t *testing.T) {
	for _, tt := range []struct {
		name     string
		members  uint64
		setUp    func(n *node, lost uint64)
		low, top int
	}{
		{name: "small cluster", members: 5, low: 300, top: 480},
		{name: "a tenth of the rate in a cluster of 120", members: 121, low: 15, top: 75},
		{name: "after half an hour", members: 5, setUp: func(n *node, _ uint64) { n.skip(30 * time.Minute) }, low: 30, top: 110},
		{name: "after an hour", members: 5, setUp: func(n *node, _ uint64) { n.skip(time.Hour) }},
		{name: "pending dial", members: 5, setUp: func(n *node, lost uint64) { n.dial(lost, wire.Heal) }},
		{name: "address of a peer", members: 5, setUp: func(n *node, lost uint64) { n.link(200, wire.Join, true).To = addr(lost) }},
		{name: "address of a live member", members: 5, setUp: func(n *node, lost uint64) {
			n.SetMember(overlay.Member{Node: 200, Addr: addr(lost), Incarnation: 1})
		}},
		{name: "address that is no longer a seed", members: 5, setUp: func(n *node, lost uint64) {
			n.Resolved(addrs(lost))
			n.Resolved(addrs(300))
		}},
	} {
		ring := successors(span(2, tt.members)...)
		n := newNode(ring...)
		n.Joined(n.link(ring[0], wire.Ring, true))
		n.suspect(ring[2])
		if tt.setUp != nil {
			tt.setUp(n, ring[2])
		}
		got := dialed(n.serve(10*time.Minute, func(d *overlay.Dial) {
			if d.Reason == wire.Heal {
				n.End(d)
			}
		}), wire.Heal)
		if len(got) < tt.low || len(got) > tt.top || slices.ContainsFunc(got, func(id uint64) bool { return id != ring[2] }) {
			t.Errorf("%s: the node dials %v to heal a partition, want only node %d, %d to %d times", tt.name, got, ring[2], tt.low, tt.top)
		}
	}
}

// Rule O11 does not override a backoff.
func TestBlockedSuspectedMemberIsNotDialed(t *testing.T) {
	n := joinedNode()
	n.add(4)
	n.suspect(4)
	n.Block(addr(4), 4)
	if during, later := len(n.run(8*time.Second-1)), len(n.run(2*time.Second)); during != 0 || later != 1 {
		t.Errorf("%d dials during the backoff and %d after it, want 0 and 1", during, later)
	}
}

// Rule O12. Another node has responded at the address of the successor.
func TestReplacedSuccessorIsSkipped(t *testing.T) {
	ring := successors(span(2, 12)...)
	other := overlay.Member{Node: ring[6], Addr: addr(ring[0]), Incarnation: 2}
	for name, tt := range map[string]struct {
		setUp func(*node)
		want  uint64
	}{
		"a member that advertises it":      {setUp: func(n *node) { n.SetMember(other) }, want: ring[1]},
		"a peer":                           {setUp: func(n *node) { n.link(other.Node, wire.Chord, false) }, want: ring[1]},
		"a member that advertises another": {setUp: func(*node) {}, want: ring[0]},
		"a suspected member that advertises it": {want: ring[0], setUp: func(n *node) {
			n.SetMember(other)
			n.suspect(other.Node)
		}},
	} {
		n := newNode(ring...)
		for _, id := range ring[7:] {
			n.link(id, wire.Join, true)
		}
		tt.setUp(n)
		n.refuse(n.dial(ring[0], wire.Probe), peer(other.Node), wire.Busy)
		if got := dialed(n.run(100*ms), wire.Ring); !slices.Equal(got, []uint64{tt.want}) {
			t.Errorf("%s: the node dials %v for the ring, want %d", name, got, tt.want)
		}
	}
}
