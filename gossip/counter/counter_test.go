package counter_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

type app struct {
	*gossip.Gossip
	hits *counter.Counter
}

func newCluster(s *gossiptest.Sim, n int, configure func(*gossip.Config)) *gossiptest.Cluster[*app] {
	return gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *app {
		cfg := nodetest.ConfigWithStore(h)
		configure(&cfg)
		g := nodetest.New(s, cfg)
		hits, err := counter.New(g, "hits")
		if err != nil {
			s.Fatal(err)
		}
		return &app{g, hits}
	})
}

func noStore(cfg *gossip.Config)   { cfg.Store = nil }
func persisted(cfg *gossip.Config) { cfg.KeepInfos = []string{"hits:"} }

func eachStore(t *testing.T, seeds int, body func(s *gossiptest.Sim, configure func(*gossip.Config))) {
	t.Run("no store", func(t *testing.T) { gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) { body(s, noStore) }) })
	t.Run("persisted", func(t *testing.T) { gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) { body(s, persisted) }) })
}

func wantValue(s *gossiptest.Sim, c *gossiptest.Cluster[*app], want uint64) {
	s.Helper()
	s.Eventually(time.Minute, "all nodes have the count", func() error {
		for i := range c.Len() {
			if c.Up(i) && c.App(i).hits.Value() != want {
				return fmt.Errorf("Value() on host %d = %d, want %d", i, c.App(i).hits.Value(), want)
			}
		}
		return nil
	})
}

func TestRestartKeepsCount(t *testing.T) {
	eachStore(t, 1, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
		c := newCluster(s, 3, configure)
		for range 100 {
			c.App(0).hits.Add(1)
		}
		s.RunFor(3 * time.Second)
		c.Crash(0)
		c.Start(0)
		c.App(0).hits.Add(1) // before the node has heard of its earlier count
		wantValue(s, c, 101)
	})
}

func TestRestartWhileCutOffWithoutDisk(t *testing.T) {
	eachStore(t, 1, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
		c := newCluster(s, 3, configure)
		s.Faults(fault.Fault{Kind: fault.Partition, At: 3 * time.Second, For: 20 * time.Second, Nodes: []int{0}},
			fault.Fault{Kind: fault.Wipe, At: 4 * time.Second, For: time.Second, Nodes: []int{0}})
		c.App(0).hits.Add(100)
		s.RunFor(10 * time.Second)
		c.App(0).hits.Add(7)
		if got := c.App(0).hits.Value(); got != 7 {
			s.Errorf("Value() while cut off = %d, want 7", got)
		}
		wantValue(s, c, 107)
	})
}

func TestLastAdditionsSurviveShutdown(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, noStore)
		s.RunFor(3 * time.Second)
		for range 10 {
			c.App(1).hits.Add(1)
		}
		if err := c.Stop(1); err != nil {
			s.Fatal(err)
		}
		for range 10 {
			c.App(2).hits.Add(1)
		}
		if _, err := c.App(2).Leave(s.Context()); err != nil {
			s.Fatal(err)
		}
		c.Crash(2)
		wantValue(s, c, 20)
	})
}

// Each addition is a different bit, so a value shows exactly which additions it contains, and a double count would
// carry into a bit that is checked.
func TestChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates minutes of cluster time")
	}
	eachStore(t, 2, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
		const hosts = 4
		c := newCluster(s, hosts, configure)
		s.Chaos(fault.Chaos{Kinds: append(fault.DefaultKinds(), fault.Wipe), Count: 10})
		var added uint64
		addedBy, seen := make(map[*app]uint64), make(map[*app]uint64)
		s.Always("values contain only real additions, and lose none", func() error {
			for i := range hosts {
				if !c.Up(i) {
					continue
				}
				a := c.App(i)
				got := a.hits.Value()
				if got&^added != 0 || (seen[a]|addedBy[a])&^got != 0 {
					return fmt.Errorf("host %d has %b after %b; it added %b of %b", i, got, seen[a], addedBy[a], added)
				}
				seen[a] = got
			}
			return nil
		})
		for bit := 0; bit < 64; bit += 2 {
			s.RunFor(time.Duration(s.Rand().IntN(1500)) * time.Millisecond)
			if i := s.Rand().IntN(hosts); c.Up(i) {
				added |= 1 << bit
				addedBy[c.App(i)] |= 1 << bit
				c.App(i).hits.Add(1 << bit)
			}
		}
		s.RunFor(max(0, 21*time.Second-s.Now()))
		c.Converged(time.Minute, func(a *app) any { return a.hits.Value() })
	})
}

func TestAdditionsAreBatched(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, noStore)
		s.RunFor(3 * time.Second)
		events, err := c.App(0).Watch(s.Context(), "^hits:", &gossip.WatchOptions{Every: true, Redundant: true})
		if err != nil {
			s.Fatal(err)
		}
		writes := make(chan struct{}, 1000)
		go func() {
			for range events {
				writes <- struct{}{}
			}
		}()
		for range 100 {
			s.RunFor(10 * time.Millisecond)
			c.App(0).hits.Add(1)
		}
		s.RunFor(10 * time.Second)
		wantValue(s, c, 100)
		if len(writes) != 5 {
			s.Errorf("100 additions in one second caused %d writes, want 5", len(writes))
		}
	})
}

func TestRefusedWriteIsRetried(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		var logged nodetest.Log
		c := newCluster(s, 2, func(cfg *gossip.Config) {
			cfg.Limits.WriteRate, cfg.Logger = 1, logged.Logger(slog.LevelInfo)
		})
		s.RunFor(3 * time.Second)
		open(c.App(0).Gossip, "busy", 0).Add(1) // uses up the rate for counters
		c.App(0).hits.Add(5)
		wantValue(s, c, 5)
		if n := logged.Count("cannot publish a counter"); n != 1 {
			s.Fatalf("the refusal was logged %d times, want once", n)
		}
	})
}

func TestNames(t *testing.T) {
	g := gossiptest.NewNode(t, nil).Gossip
	for _, name := range []string{"", "\xff", strings.Repeat("x", 1020)} {
		if _, err := counter.New(g, name); !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("New(%.10q) = %v, want ErrBadKey", name, err)
		}
	}
	var wg sync.WaitGroup
	for _, name := range []string{"hits", "hits", "hits:eu"} {
		wg.Go(func() {
			c, _ := counter.New(g, name)
			for range 1000 {
				c.Add(1)
			}
		})
	}
	wg.Wait()
	hits, _ := counter.New(g, "hits")
	if got := hits.Value(); got != 2000 {
		t.Errorf("Value() = %d, want 2000", got)
	}
	hits.Add(math.MaxUint64)
	if err := g.AddInfo("hits:0123456789abcdef", []byte("9"), 0); err != nil {
		t.Fatal(err)
	}
	if got := hits.Value(); got != math.MaxUint64 {
		t.Errorf("Value() after an overflow = %d, want MaxUint64", got)
	}
}

func BenchmarkAdd(b *testing.B) {
	hits, _ := counter.New(gossiptest.NewNode(b, nil).Gossip, "hits")
	for b.Loop() {
		hits.Add(1)
	}
}
