package lifecycletest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A node with a higher limit joins a cluster in which every node has dropped entries. It has too few connection slots for all
// members, so it closes links to healthy peers while it looks for those entries.
func TestJoinFullCluster(t *testing.T) {
	const full, keys, limit = 14, 12, 16 * time.Second
	seeds := 20
	if testing.Short() {
		seeds = 3
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		s.SkipCheck() // full nodes do not converge
		s.Network(gossiptest.NetworkModel{Latency: time.Duration(1+s.Rand().IntN(30)) * time.Millisecond})
		c := gossiptest.NewCluster(s, full+1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Interval, cfg.MaxPeers = 0, 4
			if h.Index() < full {
				cfg.Limits.Infos = 100
			}
			g, err := gossip.New(cfg)
			nodetest.Must(s, err)
			return g
		})
		s.RunFor(5 * time.Second)
		nodetest.Must(s, c.Stop(full))
		for i := range full * keys {
			nodetest.Must(s, c.App(i/keys).AddInfo(fmt.Sprint("k", i), nil, 0))
		}
		s.RunFor(10 * time.Second)

		c.Start(full)
		began := s.Now()
		for err := c.App(full).CheckReady(); err != nil; err = c.App(full).CheckReady() {
			if s.Now() > began+limit || strings.Contains(err.Error(), "has lost the link") {
				s.Fatalf("after %v: %v", s.Now()-began, err)
			}
			s.RunFor(250 * time.Millisecond)
		}
		for i := range full * keys {
			if _, err := c.App(full).GetInfo(fmt.Sprint("k", i)); err != nil {
				s.Fatalf("the node is ready, but: %v", err)
			}
		}
	})
}

// Only one node holds all entries, and their writers have restarted without them. A search that kept dialing the writers would
// miss that node in about half of the runs. A random search misses it in one of 30, and then settles for what it has (rule U5).
func TestJoinFullClusterAfterWritersRestarted(t *testing.T) {
	nodetest.SkipIfShort(t, "the test needs a dozen runs with 21 nodes")
	const complete, joiner, writers, keys = 19, 20, 10, 16
	var runs, incomplete atomic.Int64
	gossiptest.RunSeeds(t, 12, func(s *gossiptest.Sim) {
		s.SkipCheck() // full nodes do not converge
		s.MaxSteps(50_000_000)
		c := gossiptest.NewCluster(s, joiner+1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Interval, cfg.MaxPeers = 0, 4
			if h.Index() < complete {
				cfg.Limits.Infos = 100
			}
			return nodetest.New(s, cfg)
		})
		nodetest.Must(s, c.Stop(joiner))
		s.RunFor(8 * time.Second)
		for i := range writers * keys {
			nodetest.Must(s, c.App(3+i/keys).AddInfo(fmt.Sprint("k", i), nil, 0))
		}
		s.RunFor(5 * time.Second)
		for i := range writers {
			nodetest.Must(s, c.Stop(3+i))
			c.Start(3 + i)
			s.RunFor(2 * time.Second)
		}
		s.RunFor(5 * time.Second)

		c.Start(joiner)
		nodetest.Must(s, c.App(joiner).WaitReady(s.Context()))
		runs.Add(1)
		for key := range c.App(complete).Infos("k") {
			if _, err := c.App(joiner).GetInfo(key); err != nil {
				incomplete.Add(1)
				break
			}
		}
	})
	if incomplete.Load() > max(runs.Load()/4, 1) {
		t.Errorf("the node was ready without some entries in %d of %d runs, want at most a quarter", incomplete.Load(), runs.Load())
	}
}

// The writers have left, and one node holds all entries. A second one with the higher limit searches for them, and two more then
// join and trust whichever is ready. The search may fail, but not by ending early because it has met a node that is not ready.
func TestSearchOfFullClusterIsNotCutShort(t *testing.T) {
	nodetest.SkipIfShort(t, "only one run in a dozen has the decisive order of events")
	const members, complete, young, joiner, writers, keys = 30, 17, 24, 30, 10, 16
	gossiptest.RunSeeds(t, 20, func(s *gossiptest.Sim) {
		s.SkipCheck() // full nodes do not converge
		s.MaxSteps(50_000_000)
		s.Network(gossiptest.NetworkModel{Latency: time.Duration(1+s.Rand().IntN(30)) * time.Millisecond})
		isRaised := false
		c := gossiptest.NewCluster(s, members+2, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Interval = 0
			if h.Index() != complete && !isRaised {
				cfg.Limits.Infos = 100
			}
			if h.Index() >= joiner {
				cfg.Store = nil
				cfg.Resolvers = append(cfg.Resolvers, resolver.Static(transport.MakeAddr("sim", "n30"), transport.MakeAddr("sim", "n31")))
			}
			return nodetest.New(s, cfg)
		})
		nodetest.Must(s, errors.Join(c.Stop(joiner), c.Stop(joiner+1)))
		s.RunFor(8 * time.Second)
		for i := range writers * keys {
			nodetest.Must(s, c.App(3+i/keys).AddInfo(fmt.Sprint("k", i), nil, 0))
		}
		s.RunFor(5 * time.Second)
		for i := range writers {
			_, err := c.App(3 + i).Leave(s.Context())
			nodetest.Must(s, errors.Join(err, c.Stop(3+i)))
			s.RunFor(2 * time.Second)
		}
		isRaised = true
		nodetest.Must(s, c.Stop(young))
		c.Start(young)
		s.RunFor(35 * time.Second)

		c.Partition(joiner, joiner+1)
		c.Start(joiner + 1)
		c.Start(joiner)
		s.RunFor(8 * time.Second)
		c.Heal()
		s.RunFor(12 * time.Second)
		for key := range c.App(complete).Infos("k") {
			if _, err := c.App(joiner).GetInfo(key); err != nil && c.App(joiner).CheckReady() == nil {
				s.Fatalf("the node is ready already, but: %v", err)
			}
		}
	})
}
