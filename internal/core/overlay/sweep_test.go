package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// withGap returns a node of a cluster of 60, and the members that follow it on the ring. It has links to the given places on that
// ring and to the last six members, so it dials no random links.
func withGap(links ...int) (*node, []uint64) {
	ring := successors(span(2, 60)...)
	n := newNodeWith(maxPeers(16), ring...)
	for _, i := range append(links, 53, 54, 55, 56, 57, 58) {
		n.Joined(n.link(ring[i], wire.Join, false))
	}
	return n, ring
}

// Rules F6 and F8. The members are given by their places after this node on the ring.
func TestMembersInDoubt(t *testing.T) {
	// hear lets the successor respond to a dial after its link has failed.
	hear := func(n *node, ring []uint64) {
		n.unlink(n.link(ring[0], wire.Ring, true))
		n.skip(ms)
		n.Heard(ring[0])
		n.skip(ms)
	}
	refute := func(n *node, id uint64) {
		n.suspect(id)
		n.SetSuspected(id, true, false)
		n.skip(ms)
	}
	for _, tt := range []struct {
		name  string
		links []int
		event func(n *node, ring []uint64)
		want  []int
	}{
		{name: "no gap", links: []int{0}, event: func(n *node, ring []uint64) { n.suspect(ring[1:5]...) }},
		{name: "successor never heard", event: func(*node, []uint64) {}, want: []int{0}},
		{name: "one suspected", event: func(n *node, ring []uint64) { n.suspect(ring[0]) }, want: []int{1}},
		{name: "two suspected", event: func(n *node, ring []uint64) { n.suspect(ring[:2]...) }, want: []int{2, 3, 4, 5}},
		{name: "up to the first peer", links: []int{4}, event: func(n *node, ring []uint64) { n.suspect(ring[:2]...) }, want: []int{2, 3}},
		{name: "successor heard", links: []int{9}, event: hear},
		{name: "successor heard 30 s ago", links: []int{9}, want: []int{0}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.skip(30 * time.Second)
		}},
		{name: "successor heard before its link was lost", links: []int{9}, want: []int{0}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.unlink(n.link(ring[0], wire.Ring, true))
		}},
		{name: "former peer in the gap suspected", links: []int{5, 9}, want: []int{0}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.unlink(n.Linked(ring[5]))
			n.suspect(ring[5])
		}},
		{name: "stranger later in the gap suspected", links: []int{9}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.suspect(ring[5])
		}},
		{name: "peer at the end of the gap has left", links: []int{9}, want: []int{0}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.Remove(ring[9])
		}},
		{name: "peer beyond the gap has left", links: []int{9, 12}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.Remove(ring[12])
		}},
		{name: "stranger in the gap has left", links: []int{9}, event: func(n *node, ring []uint64) {
			hear(n, ring)
			n.Remove(ring[5])
		}},
		{name: "refutation after the suspicions", event: func(n *node, ring []uint64) {
			n.suspect(ring[:2]...)
			n.skip(ms)
			refute(n, ring[3])
		}, want: []int{2}},
		{name: "refutation before a suspicion", event: func(n *node, ring []uint64) {
			refute(n, ring[1])
			n.suspect(ring[0])
			n.skip(5*time.Second - 1)
		}},
		{name: "refutation before a failure", want: []int{1}, event: func(n *node, ring []uint64) {
			refute(n, ring[1])
			n.suspect(ring[0])
			n.skip(5 * time.Second)
		}},
	} {
		n, ring := withGap(tt.links...)
		tt.event(n, ring)
		var got []int
		for i, id := range ring {
			if n.IsInDoubt(id) {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: the members at %v are in doubt, want %v", tt.name, got, tt.want)
		}
	}
}

// Rule F7. No member responds, and the test suspects those that the node has swept, as the core would.
func TestSweepSpeedsUp(t *testing.T) {
	n, ring := withGap()
	n.suspect(ring[:2]...)
	next := 2
	for _, want := range []int{4, 32, 15, 0} {
		dials := n.run(400 * ms)
		swept := n.Swept()
		if !slices.Equal(swept, ring[next:next+want]) {
			t.Fatalf("with %d suspected members, the node sweeps %v, want %v", next, swept, ring[next:next+want])
		}
		for _, id := range swept {
			if !n.IsDialing(addr(id)) {
				t.Errorf("the node has swept node %d without a dial", id)
			}
		}
		for _, d := range dials {
			if d.IsSweep && (d.Reason != wire.Probe || d.Timeout <= n.Patience()) {
				t.Errorf("the sweep starts %+v, want a probe that outlasts the time to respond", d)
			}
			n.End(d)
		}
		n.suspect(swept...)
		next += want
	}
}

// Rule F7. After a failure, the sweep does not wait for a new member to settle.
func TestSweepIncludesNewMember(t *testing.T) {
	n, ring := withGap(3)
	n.Remove(ring[2])
	n.add(ring[2])
	n.suspect(ring[:2]...)
	n.run(100 * ms)
	if got := n.Swept(); !slices.Equal(got, ring[2:3]) {
		t.Errorf("the node sweeps %v, want %v", got, ring[2:3])
	}
}

// Rules F7 and F8. The successor is new, and the node does not dial it for the ring, as when another process has its address.
func TestTimeOfSweeps(t *testing.T) {
	for _, tt := range []struct {
		name  string
		setUp func(*node)
		want  bool
	}{
		{name: "idle", setUp: func(*node) {}, want: true},
		{name: "running late", setUp: func(n *node) { n.late = true }},
		{name: "stopped", setUp: func(n *node) { n.Stop() }},
	} {
		n, ring := withGap(1)
		n.Remove(ring[0])
		n.add(ring[0])
		n.Block(addr(ring[0]), 0)
		tt.setUp(n)
		last, sweeps := n.now, 0
		n.serve(7500*ms, func(d *overlay.Dial) {
			if n.now-last < 2*time.Second || !d.IsSweep {
				t.Errorf("%s: the node starts %+v after %v, want a sweep after at least 2 s", tt.name, d, n.now-last)
			}
			last = n.now
			sweeps++
			n.End(d)
		})
		if (sweeps >= 2) != tt.want || !tt.want && sweeps > 0 {
			t.Errorf("%s: %d sweeps in 7.5 s, want several: %t", tt.name, sweeps, tt.want)
		}
	}
}

// Rule F7. The first member that responds to a sweep gets a ring link, without waiting for the dial to the silent successor.
func TestResponseToSweepRepairsRing(t *testing.T) {
	for _, tt := range []struct {
		name      string
		setUp     func(n *node, ring []uint64)
		responder int // the place of the node that responds at the address of place 4
		want      bool
	}{
		{name: "the member", setUp: func(*node, []uint64) {}, responder: 4, want: true},
		{name: "another node", setUp: func(*node, []uint64) {}, responder: 5},
		{name: "a new peer", setUp: func(n *node, ring []uint64) { n.link(ring[4], wire.Chord, false) }, responder: 4},
		{name: "a member beyond the gap", setUp: func(n *node, ring []uint64) { n.link(ring[3], wire.Chord, false) }, responder: 4},
		{name: "after Stop", setUp: func(n *node, _ []uint64) { n.Stop() }, responder: 4},
		{name: "after another response", responder: 4, setUp: func(n *node, ring []uint64) {
			n.refuse(&overlay.Dial{Addr: addr(ring[5]), Node: ring[5], Reason: wire.Probe, IsSweep: true}, peer(ring[5]), wire.Busy)
			n.started()
		}},
	} {
		n, ring := withGap()
		n.suspect(ring[:2]...)
		dials := n.nextDials(time.Second)
		probe := dials[slices.IndexFunc(dials, func(d *overlay.Dial) bool { return d.Node == ring[4] })]
		tt.setUp(n, ring)
		n.refuse(probe, peer(ring[tt.responder]), wire.Busy)
		if got := dialed(n.started(), wire.Ring); (got != nil) != tt.want || tt.want && got[0] != ring[4] {
			t.Errorf("%s: the node dials %v for the ring, want node %d: %t", tt.name, got, ring[4], tt.want)
		}
	}
}

// Rule F9. The node has lost its only peer, and no dial gets a response.
func TestIsolatedNode(t *testing.T) {
	ring := successors(span(2, 20)...)
	for _, hasHeard := range []bool{false, true} {
		n := newNode(ring...)
		n.unlink(n.link(ring[0], wire.Ring, true))
		n.suspect(ring[0])
		dials := map[uint64]int{}
		n.serve(54*time.Second, func(d *overlay.Dial) {
			if d.IsSweep {
				dials[d.Node]++
			}
			n.fail(d)
		})
		for id, count := range dials {
			if count != 1 || n.IsInDoubt(id) {
				t.Errorf("within 54 s, node %d is probed %d times, and IsInDoubt = %t; want 1 and false", id, count, n.IsInDoubt(id))
			}
		}
		if swept := n.Swept(); swept != nil || len(dials) < len(ring)/2 || !n.MayBePartitioned() {
			t.Errorf("within 54 s, the node probes %d members and suspects %v, want most and none", len(dials), swept)
		}

		if hasHeard {
			n.Heard(100)
		}
		n.serve(3*time.Second, n.fail)
		want := sorted(ring[1:])
		if hasHeard {
			want = ring[1:2]
		}
		if got := slices.Compact(sorted(n.Swept())); !slices.Equal(got, want) || n.IsInDoubt(ring[9]) == hasHeard {
			t.Errorf("after 55 s, with a handshake: %t, the node suspects %v, want %v", hasHeard, got, want)
		}
	}
}

// Rule F9. The last node of a scale-down is not isolated.
func TestLastPeerHasStopped(t *testing.T) {
	n := newNode(2, 3)
	p := n.link(2, wire.Ring, true)
	n.SetLastPeerStopped(true)
	n.unlink(p)
	n.Remove(2)
	if n.MayBePartitioned() || n.IsLast() || !n.IsInDoubt(3) {
		t.Errorf("MayBePartitioned = %t, IsLast = %t, IsInDoubt = %t; want only the last to be true", n.MayBePartitioned(), n.IsLast(), n.IsInDoubt(3))
	}
	n.Remove(3)
	isLast := n.IsLast()
	n.SetLastPeerStopped(false)
	if !isLast || n.IsLast() {
		t.Errorf("without members, IsLast = %t after a peer that stopped, and %t after one that failed; want true and false", isLast, n.IsLast())
	}
}
