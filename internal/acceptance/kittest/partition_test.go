package kittest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func TestPartitionsAddUpUntilHealed(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) *gossip.Gossip {
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		writes := 0
		wantReach := func(want ...int) {
			writes++
			key := fmt.Sprint("k", writes)
			if err := c.App(0).AddInfo(key, nil, 0); err != nil {
				s.Fatal(err)
			}
			s.RunFor(15 * time.Second)
			var got []int
			for i := range c.Len() {
				if _, err := c.App(i).GetInfo(key); err == nil {
					got = append(got, i)
				}
			}
			if !slices.Equal(got, want) {
				s.Errorf("write %d has reached hosts %v, want %v", writes, got, want)
			}
		}
		c.Heal() // no effect
		s.RunFor(5 * time.Second)
		c.Partition(3)
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: time.Second, Nodes: []int{3}}) // its end must not heal
		wantReach(0, 1, 2)
		c.Partition(0, 1)
		wantReach(0, 1)
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 15 * time.Second, Nodes: []int{1}})
		c.Heal()
		wantReach(0, 2, 3)
		wantReach(0, 1, 2, 3)
	})
}
