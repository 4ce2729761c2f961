package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// suspectedAt returns the nodes whose current descriptor is suspected in the replica of the given node.
func suspectedAt(s *sim.Swarm, node int) (suspected []int) {
	for i := range s.Len() {
		e, _ := s.Entry(node, fmt.Sprint("node:", i+1))
		if _, ok := s.Get(node, fmt.Sprint("suspect:", i+1, ":", e.Version.Wall)); ok {
			suspected = append(suspected, i)
		}
	}
	return suspected
}

// All but three nodes vanish, including the seeds, so the survivors probably have no link left. They must find each
// other and suspect all the others within 18 s. The suspicions turn into failures 5 s later.
func TestSurvivorsFindAllFailedNodes(t *testing.T) {
	for _, c := range []struct {
		nodes  int
		hiccup bool
	}{{203, false}, {43, true}} {
		nodes, hiccup := c.nodes, c.hiccup
		t.Run(fmt.Sprintf("%d nodes, hiccup=%t", nodes, hiccup), func(t *testing.T) {
			s := sim.New(sim.Options{Nodes: nodes, Seed: 1})
			s.Place()
			s.RunFor(2 * time.Second)
			if hiccup { // a partition gets most nodes suspected, and they refute that when it heals
				var halves [2][]int
				for i := range nodes {
					halves[i%2] = append(halves[i%2], i)
				}
				s.Partition(halves[:]...)
				s.RunFor(6 * time.Second)
				s.Heal()
				s.RunFor(10 * time.Second)
				if got := suspectedAt(s, nodes-1); len(got) > 0 {
					t.Fatalf("the nodes %v are still suspected after the partition", got)
				}
			}
			dead := nodes - 3
			for i := range dead {
				s.Silence(i)
			}
			for elapsed := 1; ; elapsed++ {
				s.RunFor(time.Second)
				var wrong []string
				for i := dead; i < nodes; i++ {
					if got := suspectedAt(s, i); len(got) != dead || got[dead-1] != dead-1 {
						wrong = append(wrong, fmt.Sprintf("node %d suspects %d", i, len(got)))
					}
				}
				if len(wrong) == 0 {
					t.Logf("all %d are suspected after %d s", dead, elapsed)
					break
				}
				if elapsed == 18 {
					t.Fatalf("after 18 s, %s; want exactly the %d that vanished", strings.Join(wrong, ", "), dead)
				}
			}
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}
