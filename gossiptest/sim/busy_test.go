package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestClusterRecoversFromCPUContention starts a cluster on one processor that is heavily contended for 30 seconds.
// No node may be suspected merely for being slow. Five seconds after the contention ends, the cluster must do no
// more work than one that never had any.
func TestClusterRecoversFromCPUContention(t *testing.T) {
	skipIfShort(t, true, "simulates 100 nodes for over a minute")
	const nodes, step = 100, 40 * time.Microsecond
	for seed := range uint64(3) {
		suspicions := 0
		count := func(e sim.Event) {
			if e.Kind == sim.InfoWritten && strings.HasPrefix(e.Key, "suspect:") {
				suspicions++
			}
		}
		s := sim.New(sim.Options{
			Nodes: nodes, Seed: seed, Latency: time.Millisecond, Processors: 1, OnEvent: count,
		})
		busy := func(factor time.Duration) {
			for i := range nodes {
				s.Busy(i, factor*step)
			}
		}
		steps := func(d time.Duration) int {
			before := s.Stats().Steps
			s.RunFor(d)
			return s.Stats().Steps - before
		}
		busy(20)
		s.StartAll(10 * time.Millisecond)
		s.RunFor(30 * second)
		dials := s.Stats().Dials
		busy(1)
		s.RunFor(5 * second)
		soon := steps(5 * second)
		s.RunFor(30 * second)
		rest := steps(5 * second)
		if err := s.Err(); err != nil {
			t.Fatal(err)
		}
		if suspicions > 0 || dials > 10*nodes || soon > rest*6/5 {
			t.Errorf("seed %d: %d suspicions, %d dials while busy, and 5 s later %d steps in 5 s; want none, %d, and %d at most",
				seed, suspicions, dials, soon, 10*nodes, rest*6/5)
		}
	}
}
