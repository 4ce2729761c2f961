package networktest

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// An idleProxy cuts the links that carry no frame for its timeout.
type idleProxy struct {
	timeout      time.Duration
	isSilent     bool                               // it drops later frames, as a NAT does, instead of closing the link
	spares       func(from, to transport.Addr) bool // reports whether a link bypasses the proxy; may be nil
	cuts, frames atomic.Int64
}

type proxiedTransport struct {
	transport.Transport
	proxy *idleProxy
}

func (t proxiedTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	inner, err := t.Transport.Dial(ctx, to)
	if err != nil || t.proxy.spares != nil && t.proxy.spares(t.Addr(), to) {
		return inner, err
	}
	l := &proxiedLink{Link: inner, proxy: t.proxy}
	l.timer = time.AfterFunc(t.proxy.timeout, func() {
		t.proxy.cuts.Add(1)
		l.isCut.Store(true)
		if !t.proxy.isSilent {
			inner.Close()
		}
	})
	return l, nil
}

type proxiedLink struct {
	transport.Link
	proxy *idleProxy
	timer *time.Timer
	isCut atomic.Bool
}

// passes reports whether the proxy forwards a frame now.
func (l *proxiedLink) passes() bool {
	if l.isCut.Load() {
		return false
	}
	l.proxy.frames.Add(1)
	l.timer.Reset(l.proxy.timeout)
	return true
}

func (l *proxiedLink) Send(frame []byte) error {
	if !l.passes() {
		return nil
	}
	return l.Link.Send(frame)
}

func (l *proxiedLink) Recv() ([]byte, error) {
	for {
		if frame, err := l.Link.Recv(); err != nil || l.passes() {
			return frame, err
		}
	}
}

func (l *proxiedLink) Close() error {
	l.isCut.Store(true)
	l.timer.Stop()
	return l.Link.Close()
}

func TestQuietLinksBehindIdleTimeout(t *testing.T) {
	shortrun.Skip(t, "simulates every byte of a cluster")
	const size = 8
	for _, tt := range []struct {
		name                string
		timeout, quiet      time.Duration
		isSilent            bool
		wantCuts, wantQuiet bool
	}{
		{name: "25 s", timeout: 25 * time.Second, wantQuiet: true},
		{name: "10 s", timeout: 10 * time.Second, wantCuts: true},
		{name: "10 s, silently", timeout: 10 * time.Second, isSilent: true, wantCuts: true},
		{name: "2 s", timeout: 2 * time.Second, wantCuts: true},
		{name: "10 s, as configured", timeout: 10 * time.Second, quiet: 10 * time.Second, wantQuiet: true},
		{name: "turned off", timeout: 1100 * time.Millisecond, quiet: time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sample.Admit(t)
			nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
				proxy := &idleProxy{timeout: tt.timeout, isSilent: tt.isSilent}
				var logs []*nodetest.Log
				var seeds []resolver.Resolver
				for id := range gossip.NodeID(size) {
					cfg := nodetest.Config(network, id+1)
					cfg.Transport, cfg.Timers.Quiet, cfg.Resolvers = proxiedTransport{cfg.Transport, proxy}, tt.quiet, seeds
					seeds, logs = []resolver.Resolver{resolver.Static(cfg.Transport.Addr())}, append(logs, nodetest.RecordLog(&cfg))
					nodetest.Start(t, cfg)
				}
				nodetest.Pass(5 * time.Minute)
				if got := proxy.cuts.Swap(0); got > 0 != tt.wantCuts {
					t.Errorf("the proxy has cut %d links, want some: %t", got, tt.wantCuts)
				}
				proxy.frames.Store(0)
				nodetest.Pass(2 * time.Minute)
				if got := proxy.cuts.Load(); got > 0 {
					t.Errorf("the proxy has cut %d more links after five minutes", got)
				}
				if rate := float64(proxy.frames.Load()) / size / 120; rate < 1.5 != tt.wantQuiet {
					t.Errorf("a node sends %.1f frames per second, want quiet links: %t", rate, tt.wantQuiet)
				}
				advice, suspicions := 0, 0
				for _, log := range logs {
					advice, suspicions = advice+log.Count("Timers.Quiet"), suspicions+log.Count("refuted a suspicion")
				}
				if advice > 0 != tt.wantCuts || suspicions > 0 {
					t.Errorf("the nodes have logged %d cuts and %d suspicions, want cuts: %t", advice, suspicions, tt.wantCuts)
				}
			})
		})
	}
}

// The timeout is on the links of one node, and writes keep all links busy for minutes at a time. Neither the links
// that survive elsewhere nor the long time between the cuts may hide it.
func TestIdleTimeoutOnSomePathsIsFound(t *testing.T) {
	shortrun.Skip(t, "simulates a quarter of an hour")
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		var log nodetest.Log
		var first transport.Addr
		var last *gossip.Gossip
		proxy := &idleProxy{timeout: 15 * time.Second, isSilent: true,
			spares: func(from, to transport.Addr) bool { return from != first && to != first }}
		for id := range gossip.NodeID(5) {
			cfg := nodetest.Config(network, id+1)
			if id == 0 {
				first = cfg.Transport.Addr()
			}
			cfg.Transport, cfg.Logger = proxiedTransport{cfg.Transport, proxy}, log.Logger(slog.LevelWarn)
			cfg.Resolvers = []resolver.Resolver{resolver.Static(first)}
			last = nodetest.Start(t, cfg)
		}
		for range 6 {
			proxy.cuts.Store(0)
			for range 20 {
				must(t, last.AddInfo("k", []byte(time.Now().String()), 0))
				nodetest.Pass(5 * time.Second)
			}
			nodetest.Pass(50 * time.Second)
		}
		if cuts, advice := proxy.cuts.Load(), log.Count("Timers.Quiet"); cuts > 0 || advice == 0 {
			t.Errorf("the proxy has cut %d links in the last round, and %d warnings name Timers.Quiet; want no cuts and a warning", cuts, advice)
		}
	})
}

// A member that stays down must not keep the others' links busy, nor hide the next failure. Quiet links must not look
// unhealthy, and a member that returns must catch up without waiting for their heartbeats.
func TestQuietLinksWithFailedMember(t *testing.T) {
	shortrun.Skip(t, "simulates every byte of a cluster")
	const size = 10
	gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *grapevine.Node {
			node, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "quiet", Host: h, Configure: func(c *gossip.Config) {
				c.Interval, c.Timers = 0, gossip.Timers{}
			}})
			if err != nil {
				s.Fatal(err)
			}
			return node
		})
		s.RunFor(time.Minute)
		c.Crash(size - 1)
		s.RunFor(time.Minute)
		before := s.Usage(-1).Frames
		for range 100 {
			s.RunFor(time.Second)
			if got := c.App(0).Status(); got.Partitioned || got.Lag.Writes > 0 || !hook.Of(c.App(0)).IsConnected() || len(c.App(0).Members()) != size-1 {
				s.Fatalf("an idle node has the members %v and the status %+v", c.App(0).Members(), got)
			}
		}
		if rate := float64(s.Usage(-1).Frames-before) / (size - 1) / 100; rate > 1.5 {
			s.Errorf("a node sends %.1f frames per second, want at most 1.5", rate)
		}

		c.Partition(size - 2)
		s.RunFor(10 * time.Second)
		if len(c.App(0).Members()) != size-2 {
			s.Errorf("ten seconds after a second failure, the members are %v", c.App(0).Members())
		}

		if err := c.App(0).AddInfo("k", nil, 0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Minute)
		c.Start(size - 1)
		s.Eventually(2*time.Second, "the restarted member catches up", func() error {
			_, err := c.App(size - 1).GetInfo("k")
			return err
		})
	})
}

// Links are lost for other reasons than an idle timeout. Nobody must blame a firewall, and the links must become quiet again.
func TestShortStallLeavesIdleTrafficLow(t *testing.T) {
	shortrun.Skip(t, "simulates every byte of a cluster")
	const size = 6
	pause := func(d time.Duration) func(*gossiptest.Sim) {
		return func(s *gossiptest.Sim) {
			s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: d, Nodes: []int{2}})
		}
	}
	for _, tt := range []struct {
		name  string
		fault func(*gossiptest.Sim)
		times int
		apart time.Duration
	}{
		{name: "stall of 3 s", fault: pause(3 * time.Second), times: 1},
		{name: "stall of 4 s", fault: pause(4 * time.Second), times: 1},
		{name: "two stalls in a row", fault: pause(3500 * time.Millisecond), times: 2, apart: 20 * time.Second},
		{name: "a stall every minute or so", fault: pause(3500 * time.Millisecond), times: 6, apart: time.Minute},
		{name: "resets", times: 4, apart: time.Minute, fault: func(s *gossiptest.Sim) {
			for i := 1; i < size; i++ {
				s.Break(0, i)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sample.Admit(t)
			seeds := 20
			if os.Getenv("GRAPEVINE_FULL") == "" {
				seeds = 1
				if tt.times > 2 {
					t.Skip("set GRAPEVINE_FULL=1 to simulate many faults")
				}
			}
			gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
				var log nodetest.Log
				gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *grapevine.Node {
					node, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "quiet", Host: h, Logger: log.Logger(slog.LevelWarn),
						Configure: func(c *gossip.Config) { c.Interval, c.Timers = 0, gossip.Timers{} }})
					if err != nil {
						s.Fatal(err)
					}
					return node
				})
				s.RunFor(30 * time.Second)
				for range tt.times {
					s.RunFor(time.Duration(s.Rand().Int64N(int64(10 * time.Second))))
					tt.fault(s)
					s.RunFor(tt.apart)
				}
				s.RunFor(40 * time.Second)
				before := s.Usage(-1).Frames
				s.RunFor(50 * time.Second)
				if rate := float64(s.Usage(-1).Frames-before) / size / 50; rate > 1.5 || log.Count("firewall") > 0 {
					s.Errorf("a node sends %.1f frames per second, want at most 1.5 and no word of a firewall:\n%s", rate, &log)
				}
			})
		})
	}
}
