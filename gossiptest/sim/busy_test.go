package sim_test

import (
	"fmt"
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
			Timers: sim.Timers{Quiet: quietOff}, // links become quiet between the two periods that the test compares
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

// TestLateNodesLearnOfRestarts restarts nodes while all others are running late. The new descriptor ends any
// suspicion of the old process, so it must arrive well within the five seconds after which that process has failed.
func TestLateNodesLearnOfRestarts(t *testing.T) {
	for _, nodes := range []int{5, 30} {
		s := sim.New(sim.Options{Nodes: nodes, Seed: 1, Latency: time.Millisecond})
		s.StartAll(second)
		s.RunFor(10 * second)
		busy := func(cost time.Duration) {
			for i := range nodes {
				s.Busy(i, cost)
			}
		}
		for i, stop := range []func(int){s.Crash, s.Silence, s.Crash, s.Silence} {
			busy(200 * time.Millisecond) // a node that has been this late counts as running late for six seconds
			s.RunFor(2 * second)
			busy(0)
			s.RunFor(second)
			key := fmt.Sprint("node:", i+1)
			old, _ := s.Entry(i, key)
			stop(i)
			s.RunFor(time.Duration(i) * 200 * time.Millisecond)
			s.SetSeeds(i, (2*i+1)%nodes)
			s.Restart(i)
			isKnown := func() bool {
				for j := range nodes {
					if e, ok := s.Entry(j, key); !ok || e.Version == old.Version {
						return false
					}
				}
				return true
			}
			if err := s.RunUntil(isKnown, 1500*time.Millisecond); err != nil {
				t.Errorf("%d nodes: not all have the new descriptor of n%d after 1.5 s", nodes, i)
			}
		}
		if err := s.Err(); err != nil {
			t.Error(err)
		}
	}
}
