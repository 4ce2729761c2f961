package durabilitytest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestCostOfReplicas counts the round trips and frames of acknowledged writes, on a network whose round-trip time is far
// below Timers.Pace.
func TestCostOfReplicas(t *testing.T) {
	shortrun.Skip(t, "simulates long periods or many writes")
	const roundTrip, rounds = 100 * time.Microsecond, 100
	for _, tt := range []struct {
		nodes, replicas, writers int
		slow                     int     // number of peers that are 100 times as far away
		trips, frames            float64 // limits for a round, in which each writer writes once
	}{
		{nodes: 2, replicas: 1, writers: 1, trips: 1.2, frames: 1.1},
		{nodes: 3, replicas: 2, writers: 1, trips: 1.2, frames: 2.2},
		{nodes: 4, replicas: 1, writers: 1, slow: 2, trips: 1.2, frames: 1.2},
		{nodes: 16, replicas: 1, writers: 1, trips: 1.2, frames: 1.5},
		{nodes: 16, replicas: 4, writers: 1, trips: 1.2, frames: 4.5},
		{nodes: 5, replicas: 1, writers: 16, trips: 2.2, frames: 3},
	} {
		t.Run(fmt.Sprintf("nodes=%d,replicas=%d,writers=%d", tt.nodes, tt.replicas, tt.writers), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				s.Network(gossiptest.NetworkModel{Distance: func(from, to int) time.Duration {
					if min(from, to) < tt.slow {
						return 100 * roundTrip / 2
					}
					return roundTrip / 2
				}})
				c := nodetest.NewCluster(s, tt.nodes, nil)
				s.RunFor(20 * time.Second)
				g := c.App(tt.nodes - 1)
				for range 2 * tt.slow { // the writer has to find the fast peer
					nodetest.Must(s, g.Put(s.Context(), "first", nil, &gossip.WriteOptions{Replicas: tt.replicas}))
				}
				began, before := g.Clock().Now(), g.Stats().FramesSent
				var wg sync.WaitGroup
				for w := range tt.writers {
					wg.Go(func() {
						for i := range rounds {
							if err := g.Put(s.Context(), fmt.Sprint(w, ":", i), nil, &gossip.WriteOptions{Replicas: tt.replicas}); err != nil {
								s.Errorf("Put: %v", err)
							}
						}
					})
				}
				wg.Wait()
				trips := float64(g.Clock().Now().Sub(began)) / float64(rounds*roundTrip)
				frames := float64(g.Stats().FramesSent-before) / rounds
				if trips > tt.trips || frames > tt.frames {
					s.Errorf("a round takes %.2f round trips and %.2f frames, want at most %v and %v", trips, frames, tt.trips, tt.frames)
				}

				// Ordinary writes are still paced, and do not pay for the frames above. The exact count depends on the writer's tree.
				before = g.Stats().FramesSent
				for i := range rounds {
					nodetest.Must(s, g.Put(s.Context(), fmt.Sprint("plain:", i), nil, nil))
					s.RunFor(roundTrip)
				}
				if got, want := g.Stats().FramesSent-before, uint64(6*(tt.nodes-1)); got > want {
					s.Errorf("%d ordinary writes take %d frames, want at most %d", rounds, got, want)
				}
				s.RunFor(300 * time.Millisecond) // enough to build the tree; the debt would be 500 ms
				for i := range tt.nodes {
					if _, err := c.App(i).GetInfo(fmt.Sprint("plain:", rounds-1)); err != nil {
						s.Errorf("host %d: %v", i, err)
					}
				}
			})
		})
	}
}
