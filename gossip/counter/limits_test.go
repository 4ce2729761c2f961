package counter_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// capacityLimits are the limits that have a reserve of capacity, each set low enough for a test to reach it.
var capacityLimits = map[string]func(*gossip.Config){
	"Bytes":       func(cfg *gossip.Config) { cfg.Limits.Bytes = 20_000 },
	"WriterBytes": func(cfg *gossip.Config) { cfg.Limits.WriterBytes = 20_000 },
	"Infos":       func(cfg *gossip.Config) { cfg.Limits.Infos = 64 },
}

// fill writes entries that are smaller than a share, until a limit refuses one.
func fill(ctx context.Context, g *gossip.Gossip) {
	for i := 0; g.Put(ctx, fmt.Sprint("fill:", i), nil, nil) == nil; i++ {
	}
}

// overflow is a number of counters that does not fit in the reserve of any of the capacityLimits.
const overflow = 30

// addToMany adds 1 to each of n counters.
func addToMany(g *gossip.Gossip, n int, ttl time.Duration) {
	for i := range n {
		open(g, fmt.Sprint("many:", i), ttl).Add(1)
	}
}

// countRefused returns how many of the counters of addToMany report ErrLimit.
func countRefused(g *gossip.Gossip, n int) (refused int) {
	for i := range n {
		if errors.Is(open(g, fmt.Sprint("many:", i), 0).Err(), gossip.ErrLimit) {
			refused++
		}
	}
	return refused
}

// countEntries returns how many entries the counters of addToMany have.
func countEntries(g *gossip.Gossip) (n int) {
	for range g.Infos("many:") {
		n++
	}
	return n
}

func TestCountsSurviveLeavingAFullCluster(t *testing.T) {
	for name, limit := range capacityLimits {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, limit)
				s.RunFor(3 * time.Second)
				a := c.App(0)
				fill(s.Context(), a.Gossip)
				a.hits.Add(1)
				s.RunFor(time.Second)
				wantNow(s, c, 1)
				a.hits.Add(1)
				a.hits.Add(998) // left for the final write, which is longer
				if _, err := a.Leave(s.Context()); err != nil {
					s.Fatal(err)
				}
				wantNow(s, c, 1000)
			})
		})
	}
}

func TestLostAdditionsAreReported(t *testing.T) {
	ends := map[string]func(*gossip.Gossip, context.Context) error{
		"Shutdown": (*gossip.Gossip).Shutdown,
		"Stop":     (*gossip.Gossip).Stop,
		"Leave":    func(g *gossip.Gossip, ctx context.Context) error { _, err := g.Leave(ctx); return err },
	}
	for limitName, limit := range capacityLimits {
		for endName, end := range ends {
			t.Run(limitName+"/"+endName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: limit})
					b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: limit, Network: a.Network})
					time.Sleep(time.Second)
					fill(t.Context(), b.Gossip)
					addToMany(b.Gossip, overflow, 0)
					time.Sleep(2 * time.Second)
					if err := end(b.Gossip, t.Context()); !errors.Is(err, gossip.ErrLimit) {
						t.Errorf("%s() = %v, want ErrLimit", endName, err)
					}
					time.Sleep(100 * time.Millisecond)
					if _, err := a.GetNodeDescriptor(b.GetNodeID()); (err == nil) != (endName == "Stop") {
						t.Errorf("GetNodeDescriptor() after %s = %v", endName, err)
					}
					if written, lost := countEntries(a.Gossip), countRefused(b.Gossip, overflow); written+lost != overflow {
						t.Errorf("%d counters were written and %d report ErrLimit, want %d in all", written, lost, overflow)
					}
				})
			})
		}
	}
}

func TestRefusedAdditionsWaitForCapacity(t *testing.T) {
	for _, tt := range []struct {
		ttl  time.Duration
		want int
	}{{ttl: 0, want: overflow}, {ttl: 2 * time.Second, want: 0}} {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			var logged nodetest.Log
			c := newCluster(s, 2, func(cfg *gossip.Config) {
				cfg.Limits.Bytes, cfg.Logger = 20_000, logged.Logger(slog.LevelInfo)
			})
			s.RunFor(3 * time.Second)
			g := c.App(0).Gossip
			fill(s.Context(), g)
			addToMany(g, overflow, tt.ttl)
			s.RunFor(time.Second)
			if countRefused(g, overflow) == 0 {
				s.Error("no counter reports ErrLimit")
			}
			s.RunFor(4 * time.Second)
			for key := range g.Infos("fill:") {
				_ = g.Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true}) // a failure shows below
			}
			s.RunFor(time.Second)
			if got, refused := countEntries(c.App(1).Gossip), countRefused(g, overflow); got != tt.want || refused != 0 {
				s.Errorf("TTL %v: %d counters are published and %d report ErrLimit, want %d and 0", tt.ttl, got, refused, tt.want)
			}
			if n := logged.Count("cannot publish a counter"); n < 1 || n > 3 {
				s.Errorf("the refusals were logged %d times, want 1 to 3", n)
			}
		})
	}
}

func TestEveryCounterGetsItsTurn(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	for name, limit := range map[string]func(*gossip.Config){
		"WriteRate": func(cfg *gossip.Config) { cfg.Limits.WriteRate = 80 },
		"Commands":  func(cfg *gossip.Config) { cfg.Limits.Commands = 4 },
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				const counters = 50
				c := newCluster(s, 2, limit)
				s.RunFor(3 * time.Second)
				g := c.App(0).Gossip
				for range 80 { // neither the bulk writer nor the counters ever pause
					for g.AddInfo("bulk", nil, 0) == nil {
					}
					addToMany(g, counters, 0)
					s.RunFor(125 * time.Millisecond)
				}
				for i := range counters {
					if got := published(c.App(1).Gossip, fmt.Sprint("many:", i)); got < 20 {
						s.Errorf("counter %d has published %d of 80 additions, want at least 20", i, got)
					}
				}
				if _, err := g.Leave(s.Context()); err != nil {
					s.Fatal(err)
				}
				for i := range counters {
					if got := published(c.App(1).Gossip, fmt.Sprint("many:", i)); got != 80 {
						s.Errorf("after Leave, counter %d = %d, want 80", i, got)
					}
				}
			})
		})
	}
}

func TestFullQueueAdmitsAFirstAddition(t *testing.T) {
	g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 1, Limits: gossip.Limits{Commands: 4},
		Transport: gossiptest.NewNetwork(gossiptest.NewClock(time.Unix(1e9, 0)), nil).Listen("a")})
	for g.AddInfo("bulk", nil, 0) == nil { // the node is not running, so the queue fills
	}
	hits := open(g, "hits", 0)
	hits.Add(1)
	if hits.Err() != nil || published(g, "hits") != 1 {
		t.Errorf("Err() = %v and the entries add up to %d, want nil and 1", hits.Err(), published(g, "hits"))
	}
}
