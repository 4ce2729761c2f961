package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestIdleTraffic measures an idle cluster's traffic per second, link and direction, both without a sentinel and
// with the default one. It adds 16 bytes of transport overhead per frame.
func TestIdleTraffic(t *testing.T) {
	tests := []struct {
		nodes    int
		sentinel time.Duration
		limit    float64 // bytes
	}{
		{nodes: 2, limit: 40},
		{nodes: 10, limit: 40},
		{nodes: 100, limit: 40},
		{nodes: 2, sentinel: 10 * second, limit: 48},
		{nodes: 10, sentinel: 10 * second, limit: 44},
		{nodes: 100, sentinel: 10 * second, limit: 43},
	}
	for _, tt := range tests {
		t.Run(fmt.Sprintf("nodes=%d,sentinel=%v", tt.nodes, tt.sentinel), func(t *testing.T) {
			skipIfShort(t, tt.nodes > 10, "large cluster")
			s := assembled(t, sim.Options{Nodes: tt.nodes, Seed: 1, Sentinel: tt.sentinel})
			s.RunFor(30 * second)
			before := s.Stats()
			s.RunFor(minute)
			after := s.Stats()
			ends := 0
			for i := range tt.nodes {
				ends += len(s.Links(i))
			}
			bytes := after.Bytes - before.Bytes + 16*(after.Frames-before.Frames)
			got := float64(bytes) / float64(ends) / minute.Seconds()
			if got > tt.limit {
				t.Errorf("%.1f B, want at most %.1f", got, tt.limit)
			}
			t.Logf("%.1f B", got)
		})
	}
}

// TestSentinelByDefault checks that the node with the lowest ID refreshes the sentinel. If the nodes with the
// lowest IDs crash, another node must take over before the sentinel expires, and only a few nodes may write it
// concurrently.
func TestSentinelByDefault(t *testing.T) {
	for _, dead := range unlessShort([]int{1, 5, 20}, []int{5}) {
		t.Run(fmt.Sprint("dead=", dead), func(t *testing.T) {
			s := assembled(t, sim.Options{Nodes: 100, Seed: uint64(dead), Sentinel: 10 * second})
			s.RunFor(30 * second)
			u, ok := s.Update("sentinel")
			if !ok || u.Node != 0 {
				t.Fatalf("the sentinel is %+v, %t, want one of node 0", u, ok)
			}
			for i := range dead {
				s.Crash(i)
			}
			rest := all(100)[dead:]
			for range 30 {
				s.RunFor(second)
				for _, n := range rest {
					if _, ok := s.Get(n, "sentinel"); !ok {
						t.Fatalf("at %v, node %d has no sentinel", s.Now(), n)
					}
				}
			}
			if u, _ := s.Update("sentinel"); u.Node != dead {
				t.Errorf("node %d keeps the sentinel, want node %d, the lowest running one", u.Node, dead)
			}
			writers := map[int]bool{}
			for _, u := range s.Updates() {
				if u.Key == "sentinel" && u.At > 30*second {
					writers[u.Node] = true
				}
			}
			if len(writers) > 4 {
				t.Errorf("%d nodes wrote the sentinel, want few", len(writers))
			}
			t.Log(len(writers), "wrote it")
		})
	}
}
