package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Rule O16.
func TestFarPeers(t *testing.T) {
	for _, tt := range []struct {
		name            string
		near, far       time.Duration
		setUp           func(near, far *overlay.Peer)
		wantMaybe, want bool
	}{
		{name: "four times as far", near: 2 * ms, far: 8 * ms, wantMaybe: true, want: true},
		{name: "less than four times", near: 2 * ms, far: 8*ms - 1},
		{name: "5 ms farther", near: ms, far: 6 * ms, wantMaybe: true, want: true},
		{name: "less than 5 ms farther", near: ms, far: 6*ms - 1},
		{name: "two pings of the far peer", near: ms, far: 40 * ms, setUp: func(_, far *overlay.Peer) { far.Trips = 2 }, wantMaybe: true},
		{name: "two pings of the near peer", near: ms, far: 40 * ms, setUp: func(near, _ *overlay.Peer) { near.Trips = 2 }, wantMaybe: true},
		{name: "jitter of the near peer", near: ms, far: 40 * ms, setUp: func(near, _ *overlay.Peer) { near.Longest = int64(20 * ms) }, wantMaybe: true},
		{name: "one delayed ping", near: ms, far: ms, setUp: func(_, far *overlay.Peer) { far.Measured(int64(time.Second)) }},
		{name: "one fast ping", near: ms, far: 40 * ms, setUp: func(_, far *overlay.Peer) { far.Measured(int64(2 * ms)) }},
		{name: "near link closed", near: ms, far: 40 * ms, setUp: func(near, _ *overlay.Peer) { near.Up = false }},
	} {
		n := newNode(2, 3, 4)
		far, near := n.measure(n.link(2, wire.Chord, true), tt.far), n.measure(n.link(3, wire.Chord, true), tt.near)
		n.link(4, wire.Chord, true) // has not been measured
		if tt.setUp != nil {
			tt.setUp(near, far)
		}
		n.Rescale()
		if n.IsFar(far) != tt.want || n.IsFar(near) || n.IsMultiZone() != tt.want || n.MayBeMultiZone() != tt.wantMaybe {
			t.Errorf("%s: IsFar = %t, IsMultiZone = %t, MayBeMultiZone = %t; want %t, %[5]t, %t",
				tt.name, n.IsFar(far), n.IsMultiZone(), n.MayBeMultiZone(), tt.want, tt.wantMaybe)
		}
	}
}

// A node whose peers are all far cannot tell by itself, so it measures once a peer does.
func TestNodeMeasuresIfPeerDoes(t *testing.T) {
	n := newNode()
	before := n.IsMeasured()
	n.SetMeasured()
	if before || !n.IsMeasured() || !n.MayBeMultiZone() {
		t.Errorf("IsMeasured = %t and then %t, MayBeMultiZone = %t; want false, true, true", before, n.IsMeasured(), n.MayBeMultiZone())
	}
}

// withDistances returns a node of a cluster of 16, and the members that follow it on the ring. It has a link with each of the
// given latencies in milliseconds: first the ring link, and then random links.
func withDistances(latencies ...time.Duration) (*node, []uint64) {
	ring := successors(span(2, 16)...)
	n := newNode(ring...)
	why := wire.Ring
	for i, latency := range latencies {
		n.Joined(n.measure(n.link(ring[i], why, true), latency*ms))
		why = wire.Chord
	}
	return n, ring
}

// Rule O17. Every member responds to a probe with the same latency.
func TestSearchForNearMembers(t *testing.T) {
	for _, tt := range []struct {
		name       string
		links      []time.Duration
		saysFar    bool
		latency    time.Duration
		wantProbes int
		wantNear   int
	}{
		{name: "one region", links: []time.Duration{1, 1, 1, 1}, latency: ms},
		{name: "two far links", links: []time.Duration{40, 40, 1, 1}, latency: ms},
		{name: "three far links", links: []time.Duration{40, 40, 40, 1}, latency: ms, wantProbes: 1, wantNear: 1},
		{name: "no near member", links: []time.Duration{40, 40, 40, 1}, latency: 40 * ms, wantProbes: 11},
		{name: "only far links", links: []time.Duration{40, 40, 40, 40}, saysFar: true, latency: ms, wantProbes: 1, wantNear: 1},
		{name: "alone in its region", links: []time.Duration{40, 40, 40, 40}, saysFar: true, latency: 40 * ms, wantProbes: 11},
	} {
		n, ring := withDistances(tt.links...)
		n.Linked(ring[0]).SaysFar = tt.saysFar
		probes, near := 0, 0
		for end := n.now + time.Minute; n.now < end; {
			for _, d := range n.step(end) {
				if d.Reason != wire.Probe {
					t.Errorf("%s: the node starts %+v, want a probe", tt.name, d)
				}
				probes++
				p := peer(d.Node)
				p.Latency = int64(tt.latency)
				n.refuse(d, p, wire.Busy)
				near += len(dialed(n.started(), wire.Near))
			}
		}
		if probes != tt.wantProbes || near != tt.wantNear {
			t.Errorf("%s: %d probes and %d dials of near members, want %d and %d", tt.name, probes, near, tt.wantProbes, tt.wantNear)
		}
	}
}

// Rule O17. Probes that find nothing become rarer, and only one is pending at a time.
func TestProbesForNearMembersBackOff(t *testing.T) {
	n, _ := withDistances(40, 40, 40, 1)
	first := len(n.serve(10*time.Second, n.End))
	n.serve(10*time.Minute, n.End)
	later := len(n.serve(10*time.Minute, n.End))
	if pending := len(n.run(10 * time.Minute)); first < 6 || later < 9 || later > 10 || pending != 1 {
		t.Errorf("%d probes in the first 10 s, %d in ten later minutes, and %d without a result; want at least 6, 9 or 10, and 1", first, later, pending)
	}
}

// Rule O17. Once every member has been measured, the node dials one that it knows to be near.
func TestKnownNearMemberIsDialed(t *testing.T) {
	n, ring := withDistances(40, 40, 40, 1)
	for _, id := range ring[4:] {
		p := peer(id)
		p.Latency = int64(40 * ms)
		if id == ring[7] || id == ring[9] {
			p.Latency = int64(ms)
		}
		n.Answered(&overlay.Dial{Addr: p.Addr, Reason: wire.Chord, At: int64(n.now)}, p, true)
	}
	dials := n.run(10 * time.Second)
	if got := dialed(dials, wire.Near); len(dials) != 1 || len(got) != 1 || got[0] != ring[7] && got[0] != ring[9] {
		t.Errorf("%d dials, of which those to %v are near; want one, to %d or %d", len(dials), got, ring[7], ring[9])
	}
}

// Rule O17. A node that is short of links, and has its two far ones, chooses about half of the new links among the members that it
// knows to be near.
func TestNewLinksPreferNearMembers(t *testing.T) {
	for _, tt := range []struct {
		links    []time.Duration
		low, top int
	}{{links: []time.Duration{40, 1, 1}}, {links: []time.Duration{40, 40, 1}, low: 25, top: 75}} {
		n, ring := withDistances(tt.links...)
		for i, latency := range []time.Duration{ms, 0, 40 * ms} {
			p := peer(ring[7+i])
			p.Latency = int64(latency)
			n.Answered(&overlay.Dial{Addr: p.Addr, Reason: wire.Chord, At: int64(n.now)}, p, true)
		}
		var near []uint64
		for range 100 {
			for _, d := range n.nextDials(2 * time.Second) {
				n.End(d)
				if d.Reason == wire.Near {
					near = append(near, d.Node)
				}
			}
		}
		if len(near) < tt.low || len(near) > tt.top || slices.ContainsFunc(near, func(id uint64) bool { return id != ring[7] }) {
			t.Errorf("with links of %d ms, the near ones among 100 dials go to %v, want %d to %d to node %d", tt.links, near, tt.low, tt.top, ring[7])
		}
	}
}

// Rules O1 and O17. Closing an outgoing link frees no slot for an incoming one.
func TestNearLinkNeedsSlot(t *testing.T) {
	for leaves, want := range map[int]wire.Verdict{7: wire.Admitted, 8: wire.Refused} {
		n, _ := withDistances(40, 40, 40, 1)
		for range leaves {
			n.linkLeaf()
		}
		if got, _, _ := n.DecideAdmission(peer(100), wire.Near); got != want {
			t.Errorf("with %d of 8 slots in use, DecideAdmission = %v, want %v", leaves, got, want)
		}
	}
}

// Rule O17. The target degree is 4.
func TestLinkThatNearLinkReplaces(t *testing.T) {
	for _, tt := range []struct {
		name  string
		links []time.Duration
		why   wire.Reason
		want  int // the index of the link, or -1
	}{
		{name: "the farthest", links: []time.Duration{40, 50, 60, 45}, why: wire.Near, want: 2},
		{name: "not the ring link", links: []time.Duration{90, 50, 40, 1}, why: wire.Near, want: 1},
		{name: "none of two far links", links: []time.Duration{40, 50, 1, 1}, why: wire.Near, want: -1},
		{name: "none at the target degree", links: []time.Duration{40, 50, 60}, why: wire.Near, want: -1},
		{name: "none for a random link", links: []time.Duration{40, 50, 60, 45}, why: wire.Chord, want: -1},
	} {
		n, ring := withDistances(tt.links...)
		got := -1
		if p := n.ReplacedBy(n.measure(n.link(ring[10], tt.why, true), ms)); p != nil {
			got = slices.Index(ring, p.Node)
		}
		if got != tt.want {
			t.Errorf("%s: ReplacedBy returns link %d, want %d", tt.name, got, tt.want)
		}
	}
}
