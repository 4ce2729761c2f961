package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestSuccessorInRingIsDialed(t *testing.T) {
	ring := successors(2, 3, 4, 5, 6)
	n := newNode(2, 3, 4, 5, 6)
	n.link(ring[4], wire.Join, true)
	if got := dialed(n.run(time.Second), wire.Ring); !cmp.Equal(got, ring[:1]) {
		t.Errorf("node 1 dials %v for the ring, want %v", got, ring[:1])
	}
}

func TestSuspectedSuccessorIsSkipped(t *testing.T) {
	ring := successors(2, 3, 4, 5, 6)
	n := newNode(2, 3, 4, 5, 6)
	n.link(ring[4], wire.Join, true)
	n.SetSuspected(ring[0], true, true)
	dials := n.run(time.Second)
	if got := dialed(dials, wire.Ring); !cmp.Equal(got, ring[1:2]) {
		t.Errorf("the successor is suspected, and node 1 dials %v for the ring, want %v", got, ring[1:2])
	}
	if got := dialed(dials, wire.Heal); !cmp.Equal(got, ring[:1]) {
		t.Errorf("node 1 dials %v to heal a partition, want %v", got, ring[:1])
	}
}

func TestLinkedSuccessorIsNotDialed(t *testing.T) {
	n := newNode(2, 3, 4, 5, 6)
	n.link(successors(2, 3, 4, 5, 6)[0], wire.Chord, false)
	if got := dialed(n.run(10*time.Second), wire.Ring); len(got) != 0 {
		t.Errorf("node 1 dials %v for the ring, want no dials", got)
	}
}

// A node that is running late dials one address at a time, because concurrent dials would compete for the CPU.
func TestLaggingNodeDialsOneAtATime(t *testing.T) {
	for _, late := range []bool{false, true} {
		n := newNode(2, 3, 4, 5, 6)
		n.late = late
		n.link(successors(2, 3, 4, 5, 6)[4], wire.Join, true)
		if dials := n.run(10 * time.Second); late != (len(dials) == 1) {
			t.Errorf("running late %t: %d dials are pending", late, len(dials))
		}
	}
}

// A joining node dials another seed when the previous one times out, and doubles the timeout each time.
func TestJoinDialsNextSeedAfterTimeout(t *testing.T) {
	for _, tt := range []struct {
		late bool
		want []time.Duration
	}{
		{false, []time.Duration{0, 250 * time.Millisecond, 750 * time.Millisecond}},
		{true, []time.Duration{0, 2 * time.Second, 6 * time.Second}},
	} {
		n := newNode()
		n.late = tt.late
		n.Resolved([]wire.Addr{addr(2), addr(3), addr(4)})
		begin, got := n.now, []time.Duration(nil)
		for range 1000 {
			for range n.run(10 * time.Millisecond) {
				got = append(got, (n.now - begin).Truncate(50*time.Millisecond))
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("running late %t: seeds are dialed after %v, want %v", tt.late, got, tt.want)
		}
	}
}

func TestStoppedNodeDoesNotDial(t *testing.T) {
	n := newNode(2, 3, 4, 5, 6)
	n.Stop()
	if dials := n.run(10 * time.Second); len(dials) != 0 {
		t.Errorf("the node made %d dials, want 0", len(dials))
	}
}

// If the ring successor does not respond, the node backs off from it and dials the next member.
func TestUnreachableSuccessorIsSkipped(t *testing.T) {
	ring := successors(2, 3, 4, 5, 6)
	n := newNode(2, 3, 4, 5, 6)
	n.link(ring[4], wire.Join, true)
	for _, d := range n.run(time.Second) {
		n.End(d)
		if d.Reason == wire.Ring {
			n.Failed(d)
		}
	}
	if got := dialed(n.run(100*time.Millisecond), wire.Ring); !cmp.Equal(got, ring[1:2]) {
		t.Errorf("node 1 dials %v for the ring, want %v", got, ring[1:2])
	}
}

// A full node in a stable cluster admits a joining node by evicting another link, but refuses a random link.
func TestFullNodeAdmitsOnlyJoins(t *testing.T) {
	others := []uint64{2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}
	ring := successors(others...)
	n := newNode(others...)
	n.link(ring[0], wire.Ring, true)
	n.link(ring[len(ring)-1], wire.Ring, false)
	var chords []*overlay.Peer
	for _, id := range ring[1:7] {
		chords = append([]*overlay.Peer{n.link(id, wire.Chord, false)}, chords...)
	}
	n.at(n.now + 10*time.Second)
	p := &overlay.Peer{Node: 20, Instance: 20, Addr: addr(20)}
	if verdict, refusal, _ := n.DecideAdmission(p, wire.Chord); verdict != wire.Refused || refusal != wire.Busy {
		t.Errorf("DecideAdmission(Chord) = %v, %v, want Refused, Busy", verdict, refusal)
	}
	verdict, _, spare := n.DecideAdmission(p, wire.Join)
	if verdict != wire.Admitted || !slices.Equal(spare, chords) {
		t.Errorf("DecideAdmission(Join) = %v, evicting %v, want Admitted, evicting a random link", verdict, spare)
	}
}

// A full node rotates through its peers as redirect targets.
func TestRedirectTargetsRotate(t *testing.T) {
	n := newNode(2, 3, 4)
	for id := range uint64(3) {
		n.link(id+2, wire.Join, false)
	}
	var first []uint64
	for range 6 {
		first = append(first, n.Alternates(20)[0].NodeID)
	}
	if want := []uint64{2, 3, 4, 2, 3, 4}; !cmp.Equal(first, want) {
		t.Errorf("the first alternates are %v, want %v", first, want)
	}
}

// A node with surplus links proposes some for eviction once the membership is stable. It never proposes ring links
// or new links.
func TestSurplusLinksAreEvictable(t *testing.T) {
	others := []uint64{2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}
	ring := successors(others...)
	n := newNode(others...)
	n.link(ring[0], wire.Ring, true)
	n.link(ring[len(ring)-1], wire.Ring, false)
	var old []*overlay.Peer
	for _, id := range ring[1:5] {
		old = append(old, n.link(id, wire.Chord, false))
	}
	for _, why := range []string{"the links are new", "a member has just come"} {
		n.run(4 * time.Second)
		if n.spare != nil {
			t.Errorf("%s, and %d links are evictable, want 0", why, len(n.spare))
		}
		n.SetMember(overlay.Member{Node: 13, Addr: addr(13), Incarnation: 1})
	}
	n.link(ring[5], wire.Chord, false)
	n.run(4 * time.Second)
	if !slices.Equal(n.spare, old) {
		t.Errorf("finally, %d links are evictable, want the %d old random links", len(n.spare), len(old))
	}
}

// In a multi-zone cluster, a link from a near peer replaces the link to the farthest peer.
func TestNearPeerReplacesFarthest(t *testing.T) {
	n := newNode(2, 3, 4, 5, 6, 7, 8, 9)
	var peers []*overlay.Peer
	for i, trip := range []time.Duration{2, 2, 80, 90, 100, 2} {
		p := n.link(uint64(i)+2, wire.Chord, false)
		p.Measured(int64(trip * time.Millisecond))
		p.Trips, p.Longest = 3, p.Latency
		peers = append(peers, p)
	}
	n.Rescale()
	if !n.IsMultiZone() || n.IsFar(peers[0]) || !n.IsFar(peers[2]) {
		t.Errorf("multi-zone: %t; the peer at 1 ms is far: %t; the one at 40 ms: %t; want true, false, true", n.IsMultiZone(), n.IsFar(peers[0]), n.IsFar(peers[2]))
	}
	verdict, _, spare := n.DecideAdmission(&overlay.Peer{Node: 9, Instance: 9, Addr: addr(9)}, wire.Near)
	if verdict != wire.Admitted || !slices.Equal(spare, peers[4:5]) {
		t.Errorf("DecideAdmission(Near) = %v, evicting %v, want Admitted, evicting the farthest peer", verdict, spare)
	}
}

// If a seed leads to an unknown node, the node dials it to merge the two partitions.
func TestSeedInOtherPartitionIsDialed(t *testing.T) {
	n := newNode(2, 3)
	n.link(2, wire.Ring, true)
	n.link(3, wire.Ring, true)
	n.Joined(&overlay.Peer{Node: 2})
	n.Resolved([]wire.Addr{addr(50)})
	var probe *overlay.Dial
	for _, d := range n.run(5 * time.Second) {
		if d.Addr == addr(50) && d.Reason == wire.Probe {
			probe = d
		}
	}
	if probe == nil {
		t.Fatal("the seed is not probed in 5 s")
	}
	p := &overlay.Peer{Node: 50, Instance: 50, Addr: addr(50)}
	n.Answered(probe, p, true)
	n.End(probe)
	n.Refused(probe, p, wire.Busy)
	if got := dialed(n.run(time.Second), wire.Heal); !cmp.Equal(got, []uint64{50}) {
		t.Errorf("once node 50 has answered, node 1 dials %v to heal a partition, want 50", got)
	}
}

// Linked peers have taken over the addresses of two members, one suspected and one live. The node must not dial
// those addresses for a link, because that would only replace the existing link to the same process.
func TestAddressOfLinkedPeerIsNotDialed(t *testing.T) {
	ring := successors(2, 3, 4, 5, 6)
	live, lost := ring[0], ring[1]
	n := newNode(2, 3, 4, 5, 6)
	n.SetSuspected(lost, true, true)
	for _, id := range []uint64{live, lost} {
		p := n.link(id+10, wire.Join, true)
		p.To = addr(id)
		n.Answered(&overlay.Dial{Addr: addr(id), Reason: wire.Join, At: int64(n.now)}, p, false)
	}
	for _, d := range n.run(20 * time.Second) {
		if !d.IsSweep && (d.Addr == addr(live) || d.Addr == addr(lost)) {
			t.Errorf("the node dials the old address of node %d", d.Node)
		}
	}
}

// The ring successor accepts no connections, and refutes every suspicion. It must be in doubt only after a failure,
// and less and less often if members that are far away on the ring keep failing.
func TestUnreachableSuccessorIsRarelyInDoubt(t *testing.T) {
	var ids []uint64
	for id := range uint64(100) {
		ids = append(ids, id+2)
	}
	ring := successors(ids...)
	n := newNode(ids...)
	n.link(ring[1], wire.Ring, true)
	refute := func() {
		n.SetSuspected(ring[0], true, true)
		n.SetSuspected(ring[0], true, false)
	}
	refute()
	n.at(n.now + time.Hour)
	if n.IsInDoubt(ring[0]) {
		t.Error("the successor is in doubt although no member has failed")
	}
	doubts := 0
	for _, id := range ring[2:] {
		n.SetSuspected(id, true, true)
		n.at(n.now + 10*time.Second)
		if n.IsInDoubt(ring[0]) {
			doubts++
			refute()
			n.at(n.now + time.Second)
		}
	}
	if doubts < 5 || doubts > 10 {
		t.Errorf("98 failures put the successor in doubt %d times, want 5 to 10", doubts)
	}
}

// News of a live member ends the backoff from failed dials to its address, but does not lift a block.
func TestLiveMemberEndsFailureBackoff(t *testing.T) {
	for _, isKnown := range []bool{false, true} {
		for _, isBlocked := range []bool{false, true} {
			n := newNode()
			if isKnown {
				n.SetMember(overlay.Member{Node: 2, Addr: addr(2), Incarnation: 1, IsLost: true})
			}
			if isBlocked {
				n.Block(addr(2), 2)
			}
			for range 4 {
				n.Failed(&overlay.Dial{Addr: addr(2), Reason: wire.Ring})
			}
			n.SetMember(overlay.Member{Node: 2, Addr: addr(2), Incarnation: 1})
			if got := len(n.run(time.Second)) > 0; got == isBlocked {
				t.Errorf("known %v, blocked %v: dialed = %v, want %v", isKnown, isBlocked, got, !isBlocked)
			}
		}
	}
}

// In a rolling restart, the other hub of a dial-only node may leave as soon as the first one is back.
func TestDialOnlyNodeDialsRestartedHubAtOnce(t *testing.T) {
	for _, successor := range []uint64{3, 4} { // with the same ID, or with a new one
		n := newNodeWith(func(c *overlay.Config) { c.DialOnly, c.Addr, c.Resolve = true, wire.Addr{}, int64(2*time.Second) })
		n.SetMember(overlay.Member{Node: 2, Addr: addr(2), Incarnation: 1})
		n.link(2, wire.Chord, true)
		n.PeerLeft(addr(3))
		n.run(100 * time.Millisecond)
		n.SetMember(overlay.Member{Node: successor, Addr: addr(3), Incarnation: 2})
		if got := dialed(n.run(200*time.Millisecond), wire.Chord); !slices.Equal(got, []uint64{successor}) {
			t.Errorf("dialed %v, want only node %d", got, successor)
		}
	}
}
