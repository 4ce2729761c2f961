package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestFullNodesStillLinkToRing checks that nodes at capacity evict other links in order to link to their ring
// neighbors, and that the resulting links are stable.
func TestFullNodesStillLinkToRing(t *testing.T) {
	ups := 0
	s := sim.New(sim.Options{Nodes: 60, Seed: 1, MaxPeers: 3, OnEvent: func(e sim.Event) {
		if e.Kind == sim.LinkUp {
			ups++
		}
	}})
	s.Place()
	s.RunFor(2 * time.Second)
	for i := 0; i < s.Len(); i += 5 {
		s.Crash(i)
	}
	s.RunFor(20 * time.Second)
	for i := 0; i < s.Len(); i += 5 {
		s.Restart(i)
	}
	s.RunFor(20 * time.Second)
	before := ups
	s.RunFor(10 * time.Second)
	if ups > before {
		t.Errorf("%d links come up half a minute after the last fault, counted at both ends", ups-before)
	}
	ring := s.Ring()
	for i, node := range ring {
		if next := ring[(i+1)%len(ring)]; !slices.Contains(s.Links(node), next) {
			t.Errorf("node %d is not linked to the next one, %d", node, next)
		}
	}
	if err := s.Err(); err != nil {
		t.Error(err)
	}
}
