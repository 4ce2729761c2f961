package overlay_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// inZones returns node 1 in zone "a", and the members that follow it on the ring. The letters of zones are their labels, in that
// order, and a hyphen stands for no label.
func inZones(zones string) (*node, []uint64) {
	ring := successors(span(2, uint64(len(zones))+1)...)
	n := newNodeWith(func(c *overlay.Config) { c.Zone = "a" })
	for i, id := range ring {
		n.label(strings.Trim(zones[i:i+1], "-"), id)
	}
	n.skip(time.Minute)
	return n, ring
}

// zonesOf returns the sorted labels of the given members.
func (n *node) zonesOf(ids []uint64) string {
	var zones []string
	for _, id := range ids {
		m, _ := n.Member(id)
		zones = append(zones, m.Zone)
	}
	slices.Sort(zones)
	return strings.Join(zones, "")
}

// Rule Z1. The node has joined through its predecessor, and every member admits it.
func TestLinksOfLabeledNode(t *testing.T) {
	for _, tt := range []struct {
		name, zones string
		suspected   int // a place on the ring, or 0
		wantRing    []int
		wantChords  string
	}{
		{name: "zone of five", zones: "bbabababbbbbbabbbbbbbbbbbbbbbbbbbbbbbbbbbbb", wantRing: []int{0, 2}, wantChords: "aaa"},
		{name: "successor in the zone", zones: "abbabababbbbbbb", wantRing: []int{0}, wantChords: "aa"},
		{name: "suspected member of the zone", zones: "bbababababbabbb", suspected: 2, wantRing: []int{0, 4}, wantChords: "a"},
		{name: "zone of two", zones: "bbabbbbbbbbbbbb", wantRing: []int{0, 2}, wantChords: "b"},
		{name: "zone of one", zones: "bbbbbbbbbbbbbbb", wantRing: []int{0}, wantChords: "bb"},
	} {
		n, ring := inZones(tt.zones)
		n.Joined(n.link(ring[len(ring)-1], wire.Join, true))
		if tt.suspected != 0 {
			n.suspect(ring[tt.suspected])
		}
		dials := n.serve(10*time.Second, func(d *overlay.Dial) {
			if d.Reason != wire.Heal {
				n.admit(d, d.Node)
			}
		})
		var places []int
		for _, id := range dialed(dials, wire.Ring) {
			places = append(places, slices.Index(ring, id))
		}
		if chords := n.zonesOf(dialed(dials, wire.Chord)); !slices.Equal(places, tt.wantRing) || chords != tt.wantChords {
			t.Errorf("%s: ring links to the places %v, and random links to the zones %q; want %v and %q", tt.name, places, chords, tt.wantRing, tt.wantChords)
		}
	}
}

// Rule Z1. A node that gets a label replaces its links to other zones, unless its own zone has fewer than five members.
func TestLinksMoveIntoZone(t *testing.T) {
	for zones, want := range map[string]string{"abbbabababbbbbb": "a", "abbbababbbbbbbb": ""} {
		n, ring := inZones(zones)
		n.SetZone("")
		for _, id := range ring[:4] {
			n.Joined(n.link(id, wire.Chord, true))
		}
		n.run(100 * ms)
		n.SetZone("a")
		soon := n.zonesOf(dialed(n.run(100*ms), wire.Near))
		if later := n.run(10 * time.Second); soon != want || later != nil {
			t.Errorf("%s: the node dials the zones %q for near links, and %d members later; want %q and 0", zones, soon, len(later), want)
		}
	}
}

// Rule Z1. Zone b is far, and zone c has yet to be measured.
func TestRingOfNearbyZones(t *testing.T) {
	for latency, wantLink := range map[time.Duration]bool{2 * ms: true, 40 * ms: false} {
		n, ring := inZones("bb-ccadaaaa")
		n.suspect(ring[3])
		n.Joined(n.measure(n.link(ring[0], wire.Ring, true), 40*ms))
		for _, i := range []int{5, 7, 8} {
			n.measure(n.link(ring[i], wire.Ring, true), ms)
		}
		dials := n.serve(10*time.Second, func(d *overlay.Dial) {
			if d.Reason == wire.Probe {
				p := peer(d.Node)
				p.Latency = int64(latency)
				n.refuse(d, p, wire.Busy)
				n.started()
			}
		})
		var want []uint64
		if wantLink {
			want = ring[4:5]
		}
		if probed, got := dialed(dials, wire.Probe), dialed(dials, wire.Ring); !slices.Equal(probed, ring[4:5]) || !slices.Equal(got, want) {
			t.Errorf("with zone c at %v, the node probes %v and dials %v for a ring; want %v and %v", latency, probed, got, ring[4:5], want)
		}
	}
}

// Rule Z2. Node 100 asks to join.
func TestJoinIsRedirectedToItsZone(t *testing.T) {
	for _, tt := range []struct {
		name, zones, asked string
		setUp              func(n *node, ring []uint64)
		want               string // the zones of the contacts
		wantRedirect       bool
	}{
		{name: "another zone", zones: "abcbc", asked: "b", want: "bb", wantRedirect: true},
		{name: "a large zone", zones: "bbbbbb", asked: "b", want: "bbbb", wantRedirect: true},
		{name: "this zone", zones: "abcbc", asked: "a"},
		{name: "no zone", zones: "ab-bc"},
		{name: "a new zone", zones: "abcbc", asked: "d"},
		{name: "a seed without a label", zones: "abcbc", asked: "b", setUp: func(n *node, _ []uint64) { n.SetZone("") }},
		{name: "only a suspected member", zones: "ab", asked: "b", setUp: func(n *node, ring []uint64) { n.suspect(ring[1]) }},
		{name: "only its own ID and address", zones: "a", asked: "b", setUp: func(n *node, _ []uint64) {
			n.SetMember(overlay.Member{Node: 100, Addr: addr(50), Zone: "b"})
			n.SetMember(overlay.Member{Node: 50, Addr: addr(100), Zone: "b"})
		}},
		{name: "a seed that is alone", asked: "b"},
		{name: "a seed that is dialing", asked: "b", setUp: func(n *node, _ []uint64) { n.dial(2, wire.Join) }, wantRedirect: true},
		{name: "a seed that has just joined", asked: "b", setUp: func(n *node, _ []uint64) { n.link(2, wire.Join, true) }, wantRedirect: true},
		{name: "a seed that is resolving", asked: "b", wantRedirect: true, setUp: func(n *node, _ []uint64) {
			n.Start()
			n.run(ms)
		}},
	} {
		n, ring := inZones(tt.zones)
		if tt.setUp != nil {
			tt.setUp(n, ring)
		}
		contacts, redirect := n.ContactsIn(tt.asked, peer(100))
		var ids []uint64
		for _, m := range contacts {
			ids = append(ids, m.NodeID)
		}
		if got := n.zonesOf(ids); got != tt.want || redirect != tt.wantRedirect {
			t.Errorf("%s: ContactsIn = members of %q, %t, want %q, %t", tt.name, got, redirect, tt.want, tt.wantRedirect)
		}
	}
}

// Rule Z2.
func TestJoiningNodeOmitsZoneAfterRedirects(t *testing.T) {
	n, _ := inZones("")
	redirect := func() { n.Redirected(&overlay.Dial{Addr: addr(2), Reason: wire.Join}, nil) }
	for _, tt := range []struct {
		name  string
		event func()
		wait  time.Duration
		want  string
	}{
		{name: "the start", event: func() {}, wait: time.Second, want: "a"},
		{name: "the first redirect", event: redirect, wait: 250*ms - 1, want: "a"},
		{name: "the second redirect", event: redirect, wait: 1},
		{name: "the join", event: func() { n.Joined(peer(2)) }, want: "a"},
	} {
		tt.event()
		n.skip(tt.wait)
		if got := n.JoinZone(); got != tt.want {
			t.Errorf("%v after %s, JoinZone = %q, want %q", tt.wait, tt.name, got, tt.want)
		}
	}
}

// Rule Z3. The test walks around the ring from every origin, before and after some members have failed.
func TestGatewaysAndBackups(t *testing.T) {
	n, ring := inZones("abcbbaacbbaabcb")
	zoneOf := func(id uint64) string { return cmp.Or(n.zonesOf([]uint64{id}), "a") }
	var peers []*overlay.Peer
	for _, id := range ring {
		peers = append(peers, n.link(id, wire.Chord, false))
	}
	live := append([]uint64{1}, ring...)
	for _, failed := range [][]uint64{nil, {ring[3], ring[10], ring[11]}} {
		n.suspect(failed...)
		live = slices.DeleteFunc(live, func(id uint64) bool { return slices.Contains(failed, id) })
		for _, origin := range live {
			root := n.RootOf(origin, 0)
			inOrder := map[string][]uint64{}
			for _, id := range after(origin, live...) {
				inOrder[zoneOf(id)] = append(inOrder[zoneOf(id)], id)
			}

			wantRank, wantSource := min(slices.Index(inOrder["a"], 1), overlay.Backups), inOrder["a"][0]
			if zoneOf(origin) == "a" {
				wantRank, wantSource = overlay.Backups, origin
			}
			if rank, source := n.Rank(root), n.Source(root); rank != wantRank || source != wantSource {
				t.Errorf("origin %d: Rank = %d, Source = %d, want %d, %d", origin, rank, source, wantRank, wantSource)
			}
			// The delay is 80 ms, plus 40 ms for each backup before this node. The nodes after the backups spread their requests.
			low := []time.Duration{0, 80 * ms, 120 * ms, 160 * ms}[wantRank]
			top := []time.Duration{0, 80 * ms, 120 * ms, 240 * ms}[wantRank]
			if got := time.Duration(n.GraftDelay(root)); got < low || got > top {
				t.Errorf("origin %d: GraftDelay at rank %d = %v, want %v to %v", origin, wantRank, got, low, top)
			}

			for _, p := range peers {
				zone := zoneOf(p.Node)
				if zone == "a" || !slices.Contains(live, p.Node) {
					continue
				}
				place := slices.Index(inOrder[zone], p.Node)
				wantGateway, wantBackup := zone != zoneOf(origin) && place == 0, zone != zoneOf(origin) && place < overlay.Backups
				if gateway, backup := n.IsGateway(p, root), n.IsBackup(p, root); gateway != wantGateway || backup != wantBackup {
					t.Errorf("origin %d, peer %d: IsGateway = %t, IsBackup = %t, want %t, %t", origin, p.Node, gateway, backup, wantGateway, wantBackup)
				}
			}
		}
	}
}

// Rule Z3. If this node's ring link skips members that it cannot reach, they cannot take over its writes.
func TestRingLinkBeyondBackupsGetsAdverts(t *testing.T) {
	for why, want := range map[wire.Reason]bool{wire.Ring: true, wire.Chord: false} {
		n, ring := inZones("bbbbbbbba")
		if got := n.IsBackup(n.link(ring[4], why, true), n.RootOf(1, 0)); got != want {
			t.Errorf("IsBackup of the fifth member, dialed for the reason %v = %t, want %t", why, got, want)
		}
	}
}

// Rule Z3. A peer becomes a backup for more origins if one of the three members of its zone before it fails.
func TestPeerBecomesBackup(t *testing.T) {
	for failed, want := range map[int]bool{1: false, 2: true, 3: false, 5: true, 7: false} {
		n, ring := inZones("abbabbbb")
		p := n.link(ring[6], wire.Chord, false)
		before := n.Widened(p)
		n.suspect(ring[failed])
		n.IsSameZone(p)
		n.label("c", 100) // the news must outlast other changes
		if got, again := n.Widened(p), n.Widened(p); before || got != want || again {
			t.Errorf("failure at place %d: Widened = %t before, and then %t and %t; want false, %t, false", failed, before, got, again, want)
		}
	}
}

// Rule Z3. The origin is node 100 in zone c. All other members are in zone b.
func TestRootOfOrigin(t *testing.T) {
	const none = -1
	for _, tt := range []struct {
		name                 string
		age                  time.Duration // of the origin as a member, or none
		contact              uint64
		suspected, wantStart uint64
		wantCertain          bool
	}{
		{name: "member", age: time.Second, contact: 2, wantStart: 100, wantCertain: true},
		{name: "suspected member", age: time.Second, contact: 2, suspected: 100, wantStart: 100},
		{name: "new member", age: time.Second - 1, contact: 2, wantStart: 2, wantCertain: true},
		{name: "new member that has joined here", contact: 1, wantStart: 1, wantCertain: true},
		{name: "new member without a contact node", wantStart: 100, wantCertain: true},
		{name: "new member with a suspected contact node", contact: 2, suspected: 2, wantStart: 100},
		{name: "client", age: none, contact: 2, wantStart: 2},
		{name: "client with an unknown contact node", age: none, contact: 50, wantStart: 100},
	} {
		n, ring := inZones("bbbbbbbbbbbbbbbbbbbb")
		if tt.age != none {
			n.label("c", 100)
			n.skip(tt.age)
		}
		if tt.suspected != 0 {
			n.suspect(tt.suspected)
		}
		root := n.RootOf(100, tt.contact)
		live := slices.DeleteFunc(ring, func(id uint64) bool { return id == tt.suspected })
		want := after(tt.wantStart, live...)[:1]
		if slices.Contains(live, tt.wantStart) {
			want[0] = tt.wantStart
		}
		gateways := slices.DeleteFunc(live, func(id uint64) bool { return !n.IsGateway(peer(id), root) })
		if !slices.Equal(gateways, want) || root.IsCertain != tt.wantCertain {
			t.Errorf("%s: the gateways are %v, and IsCertain = %t; want %v and %t", tt.name, gateways, root.IsCertain, want, tt.wantCertain)
		}
	}
}

// While nodes may disagree about a label, writes may enter a zone anywhere.
func TestNoSourceWhileLabelsChange(t *testing.T) {
	for name, change := range map[string]func(*node){
		"this node": func(n *node) { n.SetZone("c") },
		"a member":  func(n *node) { n.label("c", 2) },
	} {
		n, _ := inZones("ab")
		change(n)
		n.skip(time.Second - 1)
		during := n.Source(n.RootOf(1, 0))
		n.skip(1)
		if later := n.Source(n.RootOf(1, 0)); during != 0 || later != 1 {
			t.Errorf("new label of %s: Source = %d within a second and %d later, want 0 and 1", name, during, later)
		}
	}
}

// Rules Z3 and Z4. The node also has a link within its zone, with a latency of 1 ms.
func TestLinksSubjectToGateways(t *testing.T) {
	for _, tt := range []struct {
		name, zone string
		setUp      func(*node, *overlay.Peer)
		want       bool
	}{
		{name: "another zone", zone: "b", want: true},
		{name: "this zone", zone: "a"},
		{name: "peer without a label", zone: "-"},
		{name: "node without a label", zone: "b", setUp: func(n *node, _ *overlay.Peer) { n.SetZone("") }},
		{name: "near peer", zone: "b", setUp: func(n *node, p *overlay.Peer) { n.measure(p, 2*ms) }, want: true},
		{name: "far peer", zone: "b", setUp: func(n *node, p *overlay.Peer) { n.measure(p, 40*ms) }},
		{name: "peer that seems far", zone: "b", setUp: func(_ *node, p *overlay.Peer) { p.Measured(int64(80 * ms)) }},
		{name: "peer that finds this node far", zone: "b", setUp: func(_ *node, p *overlay.Peer) { p.SaysFar = true }},
		{name: "new member after bootstrapping", zone: "b", setUp: func(n *node, _ *overlay.Peer) { n.add(100) }, want: true},
		{name: "bootstrapping", zone: "b", setUp: func(n *node, _ *overlay.Peer) { n.skip(-time.Minute) }},
	} {
		n, ring := inZones("a" + tt.zone)
		n.measure(n.link(ring[0], wire.Ring, true), ms)
		p := n.link(ring[1], wire.Ring, false)
		if tt.setUp != nil {
			tt.setUp(n, p)
		}
		if got := n.Crosses(p); got != tt.want || n.IsSameZone(p) != (tt.zone == "a") {
			t.Errorf("%s: Crosses = %t, IsSameZone = %t; want %t, %t", tt.name, got, n.IsSameZone(p), tt.want, tt.zone == "a")
		}
	}
}
