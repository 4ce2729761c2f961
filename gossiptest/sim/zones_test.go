package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// zoned returns latencies of 1 ms within a zone and 30 ms between two.
func zoned(zone []int) func(from, to int) time.Duration {
	const near, far = time.Millisecond, 30 * time.Millisecond
	return sim.Zones(zone, [][]time.Duration{{near, far, far}, {far, near, far}, {far, far, near}})
}

// thirds returns the zones of n nodes, a third of them in each.
func thirds(n int) (zone []int) {
	for i := range n {
		zone = append(zone, i%3)
	}
	return zone
}

// far counts the links of a node to other zones.
func far(s *sim.Swarm, node int, zone []int) (n int) {
	for _, l := range s.Links(node) {
		if zone[l] != zone[node] {
			n++
		}
	}
	return n
}

// TestLinksPreferNearPeers checks that in a multi-zone cluster, most links stay within a zone, and an update
// crosses between zones only a few times and without detours. On average, delivery must take little more than one
// inter-zone latency.
func TestLinksPreferNearPeers(t *testing.T) {
	skipIfShort(t, true, "the limit applies to the mean of four large clusters")
	const networks = 4
	var sum time.Duration
	for seed := range uint64(networks) {
		sum += spreadOverZones(t, seed+1)
	}
	if mean := sum / networks; mean > 45*time.Millisecond {
		t.Errorf("the last node has an update after %v on average, want 45 ms at most: one way between zones takes 30", mean)
	}
}

// spreadOverZones checks a network in three zones, and returns how long the slowest update takes.
func spreadOverZones(t *testing.T, seed uint64) (last time.Duration) {
	const nodes = 75
	zone := thirds(nodes)
	across, copies := 0, 0
	var closedAt time.Duration
	s := assembled(t, sim.Options{Nodes: nodes, Seed: seed, Distance: zoned(zone), OnEvent: func(e sim.Event) {
		if e.Kind == sim.LinkDown {
			closedAt = e.At
		}
		if e.Kind != sim.FrameReceived {
			return
		}
		copies += len(e.Writes)
		if zone[e.Node] != zone[e.Peer] {
			across += len(e.Writes)
		}
	}})
	links := 0
	for i := range nodes {
		links += far(s, i, zone)
	}
	s.RunFor(40 * second)
	after, most := 0, 0
	for i := range nodes {
		after += far(s, i, zone)
		most = max(most, len(s.Links(i)))
	}
	if most > 11 {
		t.Errorf("a node has %d links, want at most 11", most)
	}
	if after > nodes*5/2 || after < nodes {
		t.Errorf("%d ends of links between zones, %d before, want 1 to 2.5 a node", after, links)
	}
	// The last far links are still being replaced, and the first write after each replacement waits for a graft.
	within(t, s, 120*second, func() bool { return s.Now()-closedAt > 20*second })
	origins := []int{3, 16, 32, 67}
	const warm, measured = 8, 4
	for round := range warm + measured {
		if round == warm {
			across, copies = 0, 0
		}
		for _, o := range origins {
			value := fmt.Sprint(round)
			add(t, s, o, fmt.Sprint("key/", o), value)
			begin := s.Now()
			within(t, s, second, holds(s, fmt.Sprint("key/", o), value, all(nodes)))
			if round >= warm {
				last = max(last, s.Now()-begin)
			}
			s.RunFor(begin + 300*time.Millisecond - s.Now())
		}
	}
	updates := measured * len(origins)
	if perUpdate := float64(copies) / float64(updates); perUpdate > 1.02*(nodes-1) {
		t.Errorf("%.2f copies an update, want %d", perUpdate, nodes-1)
	}
	if perUpdate := float64(across) / float64(updates); perUpdate > 0.1*nodes {
		t.Errorf("%.2f copies an update cross between zones, want at most %.2f", perUpdate, 0.1*nodes)
	}
	if last > 65*time.Millisecond {
		t.Errorf("the last node has an update after %v, want at most 65 ms", last)
	}
	t.Logf("%d links at most; %d ends of far links, then %d; %.2f copies of %d cross; the last after %v", most, links, after, float64(across)/float64(updates), nodes-1, last)
	return last
}

// TestNodeWithoutNearLinkFindsOne checks that a node with only distant peers learns about nearby nodes from them
// and links to one.
func TestNodeWithoutNearLinkFindsOne(t *testing.T) {
	skipIfShort(t, true, "simulates 60 nodes for up to a minute")
	const nodes, zones = 60, 6
	zone := make([]int, nodes)
	for i := range zone {
		zone[i] = i % zones
	}
	s := assembled(t, sim.Options{Nodes: nodes, Seed: 1, Distance: func(from, to int) time.Duration {
		if zone[from] == zone[to] {
			return time.Millisecond
		}
		return 30 * time.Millisecond
	}})
	alone := func() (n int) {
		for i := range nodes {
			if far(s, i, zone) == len(s.Links(i)) {
				n++
			}
		}
		return n
	}
	s.RunFor(second)
	before := alone()
	within(t, s, 60*second, func() bool { return alone() == 0 })
	t.Logf("%d nodes without a near link, after %v none", before, s.Now())
}

// TestNearNodesReceiveUpdatesFromOneOfThem checks that, of several near nodes with links to a
// distant writer, one receives updates from the writer and passes them on to the others.
func TestNearNodesReceiveUpdatesFromOneOfThem(t *testing.T) {
	for seed := range uint64(5) {
		zone := []int{0, 1, 1, 1, 1}
		across := 0
		s := assembled(t, sim.Options{Nodes: len(zone), Seed: seed, Distance: zoned(zone), OnEvent: func(e sim.Event) {
			if e.Kind == sim.FrameReceived && e.Peer == 0 {
				across += len(e.Writes)
			}
		}})
		s.RunFor(10 * second)
		const warm, measured = 8, 4
		for round := range warm + measured {
			if round == warm {
				across = 0
			}
			add(t, s, 0, "key", fmt.Sprint(round))
			s.RunFor(300 * time.Millisecond)
			within(t, s, second, holds(s, "key", fmt.Sprint(round), all(len(zone))))
		}
		if n := len(s.Links(0)); n != len(zone)-1 || across != measured {
			t.Errorf("seed %d: %d copies of %d updates from the other zone, over %d links, want one each, over %d", seed, across, measured, n, len(zone)-1)
		}
	}
}

// TestRemoteNodeKeepsLinks checks that a node that is far from all others keeps its links, and that the search for
// nearer peers eventually stops.
func TestRemoteNodeKeepsLinks(t *testing.T) {
	const nodes = 25
	zone := make([]int, nodes)
	zone[7] = 1
	changes, refused := 0, 0
	s := assembled(t, sim.Options{Nodes: nodes, Seed: 1, Distance: zoned(zone), OnEvent: func(e sim.Event) {
		switch e.Kind {
		case sim.LinkUp, sim.LinkDown:
			changes++
		case sim.Remark:
			refused++
		}
	}})
	s.RunFor(minute)
	changes, refused = 0, 0
	before := s.Stats().Frames
	s.RunFor(minute)
	if n := len(s.Links(7)); n < 4 {
		t.Errorf("the remote node has %d links, want 4 or more", n)
	}
	if changes > 0 || refused > 0 {
		t.Errorf("in the second minute, %d links change and %d remarks occur, want none", changes, refused)
	}
	ends := 0
	for i := range nodes {
		ends += len(s.Links(i))
	}
	if got, want := s.Stats().Frames-before, ends*60*11/10; got > want {
		t.Errorf("%d frames in an idle minute, want at most %d", got, want)
	}
}

// TestJitterIsNotDistance checks that occasional latencies ten times the usual do not make a peer
// count as distant, so no link is replaced.
func TestJitterIsNotDistance(t *testing.T) {
	skipIfShort(t, true, "simulates 100 nodes for minutes")
	for _, spread := range []sim.Spread{sim.Uniform, sim.LogNormal} {
		changes := 0
		s := assembled(t, sim.Options{Nodes: 100, Seed: 1, Jitter: 0.95, Spread: spread, OnEvent: func(e sim.Event) {
			if e.Kind == sim.LinkUp || e.Kind == sim.LinkDown {
				changes++
			}
		}})
		s.RunFor(2 * minute) // until surplus links are closed
		changes = 0
		s.RunFor(30 * second)
		if changes > 0 {
			t.Errorf("%v: %d ends of links change, want none", spread, changes)
		}
	}
}

// TestZoneRejoinsAfterPartition checks that an isolated zone keeps working on its own, and rejoins
// the others afterwards.
func TestZoneRejoinsAfterPartition(t *testing.T) {
	skipIfShort(t, true, "simulates large clusters or long periods")
	const nodes = 45
	zone := thirds(nodes)
	s := assembled(t, sim.Options{Nodes: nodes, Seed: 1, Distance: zoned(zone)})
	s.RunFor(40 * second)
	var cut []int
	for i := range nodes {
		if zone[i] == 1 {
			cut = append(cut, i)
		}
	}
	rest := slices.DeleteFunc(all(nodes), func(i int) bool { return zone[i] == 1 })
	s.Partition(cut)
	s.RunFor(10 * second)
	add(t, s, 1, "in", "1")
	within(t, s, second, holds(s, "in", "1", cut))
	add(t, s, 0, "out", "1")
	within(t, s, second, holds(s, "out", "1", rest))
	s.RunFor(10 * second)
	s.Heal()
	within(t, s, 5*second, s.Converged)
	s.RunFor(30 * second)
	add(t, s, 1, "in", "2")
	within(t, s, second, holds(s, "in", "2", all(nodes)))
}

// TestIsolatedNodesReachTheirZone checks that writes flow between nodes that were cut off and the rest of their zone
// soon after the first link is up, although that link may lead to another zone.
func TestIsolatedNodesReachTheirZone(t *testing.T) {
	skipIfShort(t, true, "simulates 45 clusters")
	const nodes = 9
	for _, tt := range []struct {
		name  string
		cut   []int
		isNew bool
	}{
		{"a new node", []int{6}, true},
		{"two new nodes", []int{6, 7}, true},
		{"a member", []int{6}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range uint64(15) {
				s := sim.New(sim.Options{Nodes: nodes, Seeds: nodes, Seed: seed, Latency: 2 * time.Millisecond,
					Zone: func(node int) string { return fmt.Sprint(node % 3) }})
				rest := all(nodes, tt.cut...)
				if tt.isNew {
					s.Partition(tt.cut)
				}
				s.StartAll(10 * time.Millisecond)
				s.RunFor(5 * second)
				s.Partition(tt.cut)
				s.RunFor(15 * second)
				s.Heal()
				within(t, s, 3*minute, func() bool { return len(s.Parts()) == 1 })
				begin := s.Now()
				add(t, s, 6, "out", "1")
				add(t, s, 0, "in", "1")
				within(t, s, minute, holds(s, "out", "1", rest))
				within(t, s, minute, holds(s, "in", "1", tt.cut))
				if d := s.Now() - begin; d > second {
					t.Errorf("seed %d: the writes arrived %v after the first link, want at most 1s", seed, d)
				}
			}
		})
	}
}
