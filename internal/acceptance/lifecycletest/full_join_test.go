package lifecycletest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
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
			cfg := nodetest.ConfigWithStore(h)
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

// readyWithout is part of the warning of a node that is ready although it is missing entries.
const readyWithout = "it is missing entries that its peers had no capacity for"

// checkReport fails the run if g is missing some of the wanted number of entries, but its status or its log does not say so. It
// reports whether entries are missing.
func checkReport(s *gossiptest.Sim, g *gossip.Gossip, log *nodetest.Log, want int) (isMissing bool) {
	s.Helper()
	s.RunFor(0) // lets the node write its log
	missing, lag := want-nodetest.CountInfos(g, "k"), g.Status().Lag
	if missing > 0 && (lag.Since.IsZero() || lag.Writes == 0 || log.Count(readyWithout) == 0) {
		s.Fatalf("the node is ready without %d entries, but has the lag %+v and %d warnings", missing, lag, log.Count(readyWithout))
	}
	return missing > 0
}

// Only one node holds all entries, and their writers have restarted without them. The search misses that node in about one run
// of five, and the bootstrapped node then becomes ready with what it has (rule U5). The assertions hold for either outcome.
func TestJoinFullClusterAfterWritersRestarted(t *testing.T) {
	nodetest.SkipIfShort(t, "the test needs a dozen runs with 21 nodes")
	const complete, joiner, writers, keys = 19, 20, 10, 16
	var runs, failed atomic.Int64
	gossiptest.RunSeeds(t, 12, func(s *gossiptest.Sim) {
		s.SkipCheck() // full nodes do not converge
		s.MaxSteps(50_000_000)
		var log *nodetest.Log
		c := gossiptest.NewCluster(s, joiner+1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := nodetest.ConfigWithStore(h)
			cfg.Interval, cfg.MaxPeers = 0, 4
			if h.Index() < complete {
				cfg.Limits.Infos = 100
			} else if h.Index() == joiner {
				log = nodetest.RecordLog(&cfg)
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
		g := c.App(joiner)
		nodetest.Must(s, g.Bootstrap())
		nodetest.Must(s, g.WaitReady(s.Context()))
		runs.Add(1)
		if !checkReport(s, g, log, writers*keys) {
			s.RunFor(15 * time.Second)
			if lag := g.Status().Lag; lag != (gossip.Lag{}) || log.Count(readyWithout) > 0 {
				s.Fatalf("the node has all entries, but has the lag %+v and %d warnings", lag, log.Count(readyWithout))
			}
			return
		}
		s.Log("the search has failed")
		failed.Add(1)
		for range 180 { // longer than a node remembers an advert, or an origin without records
			s.RunFor(time.Second)
			checkReport(s, g, log, writers*keys)
		}
	})
	// By chance, this would happen less than once in 100,000 times.
	if runs.Load() >= 12 && failed.Load() > runs.Load()*3/4 {
		t.Errorf("the search has failed in %d of %d runs, want at most three quarters", failed.Load(), runs.Load())
	}
}

// A bootstrapped node joins two full nodes while the writer, which alone holds all entries, is cut off. Its search fails in every
// run. The node must say so from the moment at which it is ready, until the entries arrive or its peers stop looking for them.
func TestReadyWithoutEntriesIsReported(t *testing.T) {
	const writer, joiner, keys = 2, 3, 160
	type cluster = *gossiptest.Cluster[*gossip.Gossip]
	for _, tt := range []struct {
		name   string
		ping   time.Duration
		end    func(s *gossiptest.Sim, c cluster)
		within time.Duration
		want   int // the number of entries in the end
	}{
		{name: "writer returns", end: func(_ *gossiptest.Sim, c cluster) { c.Heal() }, within: 45 * time.Second, want: keys},
		{name: "short search", ping: 200 * time.Millisecond, end: func(_ *gossiptest.Sim, c cluster) { c.Heal() }, within: 45 * time.Second, want: keys},
		{name: "entries are lost", within: time.Minute, end: func(s *gossiptest.Sim, c cluster) {
			c.Crash(writer)
			for i := range writer { // deletions make room, so that the full nodes look for the entries, and give up (rule C6)
				for key := range c.App(i).Infos("k") {
					nodetest.Must(s, c.App(i).Delete(s.Context(), key, nodetest.NoWait))
				}
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
				s.SkipCheck() // full nodes do not converge
				var log *nodetest.Log
				c := gossiptest.NewCluster(s, joiner+1, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := nodetest.ConfigWithStore(h)
					cfg.Interval, cfg.Timers.Ping = 0, tt.ping
					if h.Index() < writer {
						cfg.Limits.Infos = 100
					} else if h.Index() == joiner {
						log = nodetest.RecordLog(&cfg)
					}
					return nodetest.New(s, cfg)
				})
				nodetest.Must(s, c.Stop(joiner))
				s.RunFor(8 * time.Second)
				for i := range keys {
					nodetest.Must(s, c.App(writer).AddInfo(fmt.Sprint("k", i), nil, 0))
				}
				s.RunFor(5 * time.Second)
				c.Partition(writer)
				s.RunFor(20 * time.Second)

				c.Start(joiner)
				g := c.App(joiner)
				nodetest.Must(s, g.Bootstrap())
				nodetest.Must(s, g.WaitReady(s.Context()))
				for range 120 {
					if !checkReport(s, g, log, keys) {
						s.Fatal("the node has entries that only the writer holds")
					}
					s.RunFor(time.Second)
				}

				tt.end(s, c)
				s.Eventually(tt.within, "the report ends", func() error {
					if n, lag := nodetest.CountInfos(g, "k"), g.Status().Lag; n != tt.want || lag != (gossip.Lag{}) {
						return fmt.Errorf("the node has %d entries and the lag %+v", n, lag)
					}
					return nil
				})
				for range 70 {
					s.RunFor(time.Second)
					if lag := g.Status().Lag; lag != (gossip.Lag{}) {
						s.Fatalf("the lag has returned: %+v", lag)
					}
				}
				if log.Count("no longer behind its peers") == 0 {
					s.Error("the log does not say that the lag has ended")
				}
			})
		})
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
			cfg := nodetest.ConfigWithStore(h)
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

// The report of missing entries can last indefinitely, so it must not make subscriptions wait as an ordinary lag does.
func TestReadyWithoutEntriesDoesNotDelayEvents(t *testing.T) {
	const writer, joiner, sender = 2, 3, 4
	topic := events.NewTopic("t", gossip.JSON[string](), nil)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck() // full nodes do not converge
		c := gossiptest.NewCluster(s, sender+1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := nodetest.ConfigWithStore(h)
			cfg.Interval = 0
			if h.Index() < writer {
				cfg.Limits.Infos = 100
			}
			return nodetest.New(s, cfg)
		})
		nodetest.Must(s, errors.Join(c.Stop(joiner), c.Stop(sender)))
		s.RunFor(8 * time.Second)
		for i := range 160 {
			nodetest.Must(s, c.App(writer).AddInfo(fmt.Sprint("k", i), nil, 0))
		}
		s.RunFor(5 * time.Second)
		c.Crash(writer)
		s.RunFor(20 * time.Second)
		for _, i := range []int{joiner, sender} {
			c.Start(i)
			nodetest.Must(s, c.App(i).Bootstrap())
			nodetest.Must(s, c.App(i).WaitReady(s.Context()))
		}
		s.RunFor(90 * time.Second)

		all, err := topic.Subscribe(s.Context(), events.For(c.App(joiner)), nil)
		nodetest.Must(s, err)
		var received atomic.Int64
		go func() {
			for e := range all {
				if _, err := e.Value(); err == nil {
					received.Add(1)
				}
			}
		}()
		nodetest.Must(s, topic.Publish(s.Context(), events.For(c.App(sender)), "before"))
		s.RunFor(5 * time.Second)
		c.Crash(sender)
		c.Start(sender)
		nodetest.Must(s, c.App(sender).WaitReady(s.Context()))
		nodetest.Must(s, topic.Publish(s.Context(), events.For(c.App(sender)), "after"))
		s.RunFor(5 * time.Second)
		if got, lag := received.Load(), c.App(joiner).Status().Lag; got != 2 || lag.Since.IsZero() {
			s.Errorf("the subscriber has %d events and the lag %+v, want 2 events and a lag", got, lag)
		}
	})
}
