package counter_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// slowOnFirstHost sets Timers.Counter on host 0. The other hosts keep the default.
func slowOnFirstHost(interval time.Duration) func(*gossip.Config) {
	return func(cfg *gossip.Config) {
		cfg.Store = nil
		if cfg.NodeID == 1 {
			cfg.Timers.Counter = interval
		}
	}
}

// Host 0 adds every 50 ms. The test counts the values that host 1 sees, and how far they are behind.
func TestIntervalTradesFreshnessForWrites(t *testing.T) {
	const tick, length = 50 * time.Millisecond, 20 * time.Second
	for _, tt := range []struct {
		name               string
		setting, ttl, want time.Duration
	}{
		{name: "default", want: 250 * time.Millisecond},
		{name: "below the minimum", setting: 10 * time.Millisecond, want: 250 * time.Millisecond},
		{name: "long", setting: 5 * time.Second, want: 5 * time.Second},
		{name: "longer than the TTL", setting: 5 * time.Second, ttl: 2 * time.Second, want: 500 * time.Millisecond},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, slowOnFirstHost(tt.setting))
				s.RunFor(3 * time.Second)
				hits := open(c.App(0).Gossip, "hits", tt.ttl)
				seen := make(map[uint64]bool)
				for added := uint64(1); added <= uint64(length/tick); added++ {
					hits.Add(1)
					s.RunFor(tick)
					got := c.App(1).hits.Value()
					seen[got] = true
					if own, most := hits.Value(), uint64(tt.want/tick)+1; own != added || added-got > most {
						s.Fatalf("after %d additions, the writer has %d and its peer %d, want all and at most %d fewer",
							added, own, got, most)
					}
				}
				if want := int(length / tt.want); len(seen) < want-1 || len(seen) > want+1 {
					s.Errorf("the peer has seen %d values, want about %d", len(seen), want)
				}
			})
		})
	}
}

func TestOnlyCrashLosesAdditionsOfInterval(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func(*gossiptest.Sim, *gossiptest.Cluster[*app]) error
		want uint64
	}{
		{"stop", func(_ *gossiptest.Sim, c *gossiptest.Cluster[*app]) error { return c.Stop(0) }, 111},
		{"leave", func(s *gossiptest.Sim, c *gossiptest.Cluster[*app]) error {
			_, err := c.App(0).Leave(s.Context())
			c.Crash(0)
			return err
		}, 111},
		{"crash", func(_ *gossiptest.Sim, c *gossiptest.Cluster[*app]) error { c.Crash(0); return nil }, 11},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, slowOnFirstHost(5*time.Second))
				s.RunFor(3 * time.Second)
				for _, n := range []uint64{1, 10, 100} { // published immediately, after 5 s, and after 10 s
					c.App(0).hits.Add(n)
					s.RunFor(3 * time.Second)
				}
				if err := tt.end(s, c); err != nil {
					s.Fatal(err)
				}
				s.RunFor(3 * time.Second)
				wantNow(s, c, tt.want)
			})
		})
	}
}

func TestDeletionKeepsUnpublishedAdditions(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, slowOnFirstHost(5*time.Second))
		s.RunFor(3 * time.Second)
		for _, n := range []uint64{1, 10, 100} { // published immediately, after 5 s, and after 10 s
			c.App(0).hits.Add(n)
			s.RunFor(3 * time.Second)
		}
		if err := c.App(1).hits.Delete(s.Context()); err != nil {
			s.Fatal(err)
		}
		s.RunFor(3 * time.Second)
		wantNow(s, c, 100)
	})
}
