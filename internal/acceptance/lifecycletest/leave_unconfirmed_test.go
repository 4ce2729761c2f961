package lifecycletest

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// A node leaves while it is cut off, and keeps running. The other nodes must stop listing its announced key.
func TestLeaveDuringCut(t *testing.T) {
	seeds := 30
	if testing.Short() {
		seeds = 3
	}
	for _, tt := range []struct {
		name       string
		hosts      int
		maxPeers   int
		isDialOnly func(host int) bool
		isDraining bool
		hasWitness bool // another node is cut off with the one that leaves, and crashes after confirming
	}{
		{name: "two nodes", hosts: 2},
		{name: "four nodes", hosts: 4},
		{name: "few connection slots", hosts: 10, maxPeers: 3},
		{name: "draining", hosts: 4, isDraining: true},
		{name: "the confirming peer crashes", hosts: 4, hasWitness: true},
		{name: "a dial-only node", hosts: 4, isDialOnly: func(host int) bool { return host == 3 }},
		{name: "the only hub", hosts: 3, isDialOnly: func(host int) bool { return host != 2 }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
				s.SkipCheck() // the node that has left no longer converges
				c := gossiptest.NewCluster(s, tt.hosts, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := nodetest.ConfigWithStore(h)
					cfg.Interval, cfg.MaxPeers = 0, tt.maxPeers
					cfg.DialOnly = tt.isDialOnly != nil && tt.isDialOnly(h.Index())
					g, err := gossip.New(cfg)
					nodetest.Must(s, err)
					return g
				})
				s.RunFor(10 * time.Second)
				last, limit := tt.hosts-1, 20*time.Second
				_, err := c.App(last).Announce(s.Context(), "user", nil)
				nodetest.Must(s, err)
				if tt.isDraining {
					nodetest.Must(s, c.App(last).SetDraining(true))
					limit += 30 * time.Second
				}
				s.RunFor(time.Second + time.Duration(s.Rand().IntN(1000))*time.Millisecond)
				if _, err := c.App(0).GetInfo("user"); err != nil {
					s.Fatalf("before the cut: %v", err)
				}

				// In a longer cut, the others would suspect the node before it can answer a dial.
				cut := time.Duration(2000+s.Rand().IntN(3000)) * time.Millisecond
				if tt.hasWitness {
					c.Partition(last-1, last)
				} else {
					c.Partition(last)
				}
				s.At(s.Now()+cut, c.Heal)
				s.RunFor(time.Duration(s.Rand().Int64N(int64(cut))))
				ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
				defer cancel()
				_, err = c.App(last).Leave(ctx)
				nodetest.Must(s, err)
				if tt.hasWitness {
					c.Crash(last - 1)
				}
				s.RunFor(limit)
				if _, err := c.App(0).GetInfo("user"); err == nil {
					s.Errorf("host 0 still has the announced key %v after Leave", limit)
				}
			})
		})
	}
}

// A second process with a member's ID starts at the address of a seed while it is cut off, leaves, and keeps running. Its
// refusals say nothing about the member.
func TestLeaveOfSecondProcess(t *testing.T) {
	nodetest.SkipIfShort(t, "the seeds are dialed only about once a minute")
	t.Run("reachable member", func(t *testing.T) { leaveAsSecondProcess(t, true, 10*time.Minute, 0) })
	// Failed dials alone lead to a suspicion or two (rule F5).
	t.Run("member behind a firewall", func(t *testing.T) { leaveAsSecondProcess(t, false, time.Minute, 4) })
}

func leaveAsSecondProcess(t *testing.T, isReachable bool, watch time.Duration, maxSuspicions int) {
	gossiptest.RunSeeds(t, 10, func(s *gossiptest.Sim) {
		const second, memberID = 2, 8
		s.SkipCheck() // the process that has left no longer converges
		s.MaxSteps(50_000_000)
		s.Network(gossiptest.NetworkModel{Latency: time.Duration(1+s.Rand().IntN(30)) * time.Millisecond})
		c := gossiptest.NewCluster(s, 12, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := nodetest.ConfigWithStore(h)
			cfg.Interval = 0
			if h.Index() == second {
				cfg.NodeID = memberID
			}
			if !isReachable {
				cfg.MaxPeers, cfg.Transport = 4, firewalled{cfg.Transport, transport.MakeAddr("sim", "n7")}
			}
			return nodetest.New(s, cfg)
		})
		_ = c.Stop(second) // it may have stopped as a duplicate
		s.RunFor(10 * time.Second)
		c.Partition(second)
		c.Start(second)
		s.RunFor(time.Second)
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		_, _ = c.App(second).Leave(ctx)
		c.Heal()
		s.RunFor(watch)
		if got := maps.Collect(c.App(0).Infos("suspect:8:")); len(got) > maxSuspicions {
			s.Errorf("the member was suspected %d times, want at most %d", len(got), maxSuspicions)
		}
	})
}

// A firewalled transport cannot dial one address.
type firewalled struct {
	transport.Transport
	blocked transport.Addr
}

func (f firewalled) Unwrap() transport.Transport { return f.Transport }

func (f firewalled) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if to == f.blocked {
		return nil, errors.New("connection refused")
	}
	return f.Transport.Dial(ctx, to)
}

// A member crashes, restarts at the address of another seed while it is cut off, leaves, and keeps running. Its refusals there
// must not keep the only other node from probing its old address.
func TestLeaveAtNewAddress(t *testing.T) {
	nodetest.SkipIfShort(t, "only one run in ten dials the new address in time")
	gossiptest.RunSeeds(t, 60, func(s *gossiptest.Sim) {
		const before, after = 2, 1 // the hosts of the member
		s.SkipCheck()              // the process that has left no longer converges
		s.Network(gossiptest.NetworkModel{Latency: time.Duration(1+s.Rand().IntN(30)) * time.Millisecond})
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := nodetest.ConfigWithStore(h)
			cfg.Interval = 0
			if h.Index() == after && h.Run() == 1 {
				cfg.ClusterID, cfg.Store = "unused", nil
			} else if h.Index() == after {
				cfg.NodeID = before + 1
			}
			return nodetest.New(s, cfg)
		})
		c.Crash(after)
		_, err := c.App(before).Announce(s.Context(), "user", nil)
		nodetest.Must(s, err)
		s.RunFor(20 * time.Second)
		if _, err := c.App(0).GetInfo("user"); err != nil {
			s.Fatalf("before the cut: %v", err)
		}

		c.Partition(before, after)
		c.Crash(before)
		c.Start(after)
		s.At(s.Now()+time.Duration(300+s.Rand().IntN(3000))*time.Millisecond, c.Heal)
		s.RunFor(100 * time.Millisecond)
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		_, _ = c.App(after).Leave(ctx)
		s.RunFor(time.Minute)
		if _, err := c.App(0).GetInfo("user"); err == nil {
			s.Error("host 0 still has the announced key a minute after Leave")
		}
	})
}

// A node is cut off while a peer is stopping, so the last link that it loses may be the one to that peer. It must not take itself for
// the last node of a scale-down.
func TestCutWhilePeerStops(t *testing.T) {
	gossiptest.RunSeeds(t, 30, func(s *gossiptest.Sim) {
		s.SkipCheck() // the cut does not heal
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) lingering { return lingering{nodetest.New(s, nodetest.ConfigWithStore(h))} })
		s.RunFor(10 * time.Second)
		s.At(s.Now()+time.Duration(s.Rand().Int64N(int64(5*time.Millisecond))), func() { c.Partition(2) })
		_ = c.App(0).Shutdown(s.Context()) // may have chosen the node that is cut off
		s.RunFor(15 * time.Second)

		nodetest.Must(s, c.App(2).AddInfo("last", nil, 0))
		if err := c.App(2).Shutdown(s.Context()); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Shutdown = %v, want ErrTooFewPeers", err)
		}
	})
}

// Each host loses power as soon as its node has shut down, so the last link of the last node may time out too. A member that has
// failed long before must not make that look like a partition.
func TestLastNodeAfterPowerOffs(t *testing.T) {
	gossiptest.RunSeeds(t, 10, func(s *gossiptest.Sim) {
		s.SkipCheck() // no node remains
		c := gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) lingering { return lingering{nodetest.New(s, nodetest.ConfigWithStore(h))} })
		s.RunFor(10 * time.Second)
		c.Crash(0)
		s.RunFor(time.Minute)
		for i := 1; i < 4; i++ {
			nodetest.Must(s, c.App(i).Shutdown(s.Context()))
			c.PowerOff(i)
			s.RunFor(15 * time.Second)
		}
	})
}

// A lingering application keeps running after its node has shut down.
type lingering struct{ *gossip.Gossip }

func (l lingering) Run(ctx context.Context) error {
	err := l.Gossip.Run(ctx)
	<-ctx.Done()
	return err
}
