package kittest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

// A runFunc is an application that consists of its Run method.
type runFunc func(context.Context) error

func (f runFunc) Run(ctx context.Context) error { return f(ctx) }

// The first subtest ends before the second one starts the node that their parent has named.
func TestFaultOfParentTestMayNameNodeOfLaterSubtest(t *testing.T) {
	network := manualNetwork(0)
	network.Partition(side(mem("late")))
	for _, name := range []string{"early", "late"} {
		t.Run(name, func(t *testing.T) { startNamed(t, network, name) })
	}
}

// These tests resemble the mistakes, but are correct. They must pass even under GOSSIPTEST_STRICT.
func TestLookalikesOfMisusePass(t *testing.T) {
	checkUsages(t, bothModes, []usage{
		{"seed that never starts", silent, "", inBubble(func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			network.Partition(side(mem("seed")))
			gossiptest.StartNode(t, network, grapevine.Config{Resolvers: []resolver.Resolver{resolver.Static(mem("seed"))}})
			time.Sleep(5 * time.Second)
		})},
		{"cut before the start", silent, "", inBubble(func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			network.Partition(side(mem("n2")))
			first := startNamed(t, network, "")
			second := gossiptest.StartNode(t, network, grapevine.Config{Setup: (*grapevine.Node).Bootstrap})
			checkReaches(t, first.Gossip, second.Gossip, false)
		})},
		{"address that is another node's Name", silent, "", inBubble(func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			a, b, c := startNamed(t, network, "n0"), startNamed(t, network, "n1"), startNamed(t, network, "n2")
			network.Partition(side(mem(a.Addr())))
			checkReaches(t, b.Gossip, c.Gossip, true)
			checkReaches(t, a.Gossip, c.Gossip, false)
		})},
		{"rescheduled pod", advisory, "has escaped", inBubble(func(t *testing.T) {
			network, a, b := startPair(t)
			network.Partition(side(mem(a.Addr())))
			_ = a.Close() // no peer confirms that the node leaves
			checkReaches(t, startNamed(t, network, "a").Gossip, b.Gossip, true)
		})},
		{"slow callback at the stop", silent, "", inBubble(func(t *testing.T) {
			g := startOnManualClock(t)
			g.RegisterCallback("^k$", func(string, []byte) { time.Sleep(20 * time.Second) })
			nodetest.Must(t, g.AddInfo("k", nil, 0))
			synctest.Wait()
		})},
		{"real time has no effect", advisory, "call Advance", inBubble(func(t *testing.T) {
			n := startNamed(t, manualNetwork(0), "a")
			nodetest.Must(t, n.AddInfo("k", nil, time.Second))
			time.Sleep(time.Hour)
			_, err := n.GetInfo("k")
			nodetest.Must(t, err)
		})},
		{"manual clock that holds frames back", advisory, "set Config.Clock", inBubble(func(t *testing.T) {
			startBare(t, bareConfig(manualNetwork(time.Second), "a", "a"))
		})},
		{"skewed clock", silent, "", inBubble(func(t *testing.T) {
			clk := gossiptest.NewClock(time.Time{})
			cfg := bareConfig(gossiptest.NewNetwork(clk, nil), "a", "a")
			cfg.Clock = clock.From(func() time.Time { return clk.Now().Add(time.Hour) }, clk.AfterFunc)
			startBare(t, cfg)
			gossiptest.Advance(t, clk, time.Second)
		})},
		{"clock without timers", silent, "", func(t *testing.T) {
			clk := gossiptest.NewClock(time.Time{})
			gossiptest.Advance(t, clk, time.Second)
			clk.Now() // as a token bucket does
		}},
		{"At as a deadline", silent, "", strictRun(func(s *gossiptest.Sim, _ cluster) {
			s.AllowNoEffect()
			s.At(time.Hour, func() { s.Fatal("too slow") })
		})},
		{"At that repeats", silent, "", strictRun(func(s *gossiptest.Sim, _ cluster) {
			var tick func()
			tick = func() { s.At(s.Now()+time.Second, tick) }
			tick()
		})},
		{"crash without a duration", silent, "", strictRun(func(s *gossiptest.Sim, _ cluster) {
			s.Faults(fault.Fault{Kind: fault.Crash, At: time.Second, Nodes: []int{0}})
		})},
		{"old address of a node", advisory, `missed node "a", which has moved`, inBubble(func(t *testing.T) {
			network, a, _ := startPair(t)
			nodetest.Must(t, a.Close())
			startNamed(t, network, "a")
			network.Silence(mem("n1"))
		})},
		{"helper that describes more nodes than the test starts", silent, "", inBubble(func(t *testing.T) {
			network, _, _ := startPair(t)
			network.Listen("").Close() // as when Configure replaces the transport
			for _, from := range []string{"a", "b", "c"} {
				for _, to := range []string{"a", "b", "c"} {
					network.SetLink(mem(from), mem(to), gossiptest.LinkOptions{Latency: time.Millisecond})
				}
			}
			network.OneWay(mem("a"), mem("c"))
			network.OneWay(mem("b"), mem("c"))
			network.OneWay(mem("c"), mem("a"))
			network.OneWay(mem("c"), mem("b"))
			network.Partition(side(mem("a")), side(mem("b")), side(mem("c")))
		})},
		{"helper that crashes every node that a test may have", silent, "", inBubble(func(t *testing.T) {
			network, _, _ := startPair(t)
			network.Crash(mem("a"))
			network.Crash(mem("b"))
			network.Crash(mem("c"))
		})},
		{"wrapper that hides the network", silent, "", inBubble(func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			opts := &gossiptest.NodeOptions{Network: network, Configure: func(c *gossip.Config) { c.Transport = opaqueTransport{c.Transport} }}
			a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
			network.Partition(side(a.Addr))
			checkReaches(t, a.Gossip, b.Gossip, false)
		})},
		{"code that rightly never reads its clock", advisory, "nothing uses.*; if nodes should", func(t *testing.T) {
			gossiptest.Advance(t, gossiptest.NewClock(time.Time{}), time.Hour)
		}},
		{"skip after the setup", skipped, "", func(t *testing.T) {
			network := manualNetwork(0)
			startNamed(t, network, "a")
			network.Partition(side(mem("a")))
			gossiptest.Advance(t, gossiptest.NewClock(time.Time{}), time.Hour)
			gossiptest.Start(t, runFunc(func(context.Context) error { return errors.New("no database") }))
			t.Skip("no database")
		}},
		{"skip in a simulation", skipped, "", func(t *testing.T) {
			simulate(2, func(s *gossiptest.Sim, _ cluster) {
				s.Strict()
				s.Sometimes("the database answers", false)
				s.Chaos(fault.Chaos{})
				t.Skip("no database")
			})(t)
		}},
		{"request to a host that is down", advisory, "no operation succeeded", simulate(1, func(s *gossiptest.Sim, c cluster) {
			c.Crash(0)
			if _, err := c.Ask[any](0, nil); err == nil {
				s.Error("the host has answered")
			}
		})},
		{"end before the last fault", advisory, "faults never began", simulate(2, func(s *gossiptest.Sim, _ cluster) {
			s.Faults(fault.Fault{Kind: fault.Crash, Nodes: []int{0}}, fault.Fault{Kind: fault.Crash, At: time.Hour, Nodes: []int{0}})
			s.RunFor(time.Millisecond)
		})},
		{"power loss without files", silent, "", strictRun(func(s *gossiptest.Sim, c cluster) {
			c.PowerOff(0)
			s.Faults(fault.Fault{Kind: fault.PowerLoss, At: time.Second, Nodes: []int{1}})
		})},
		{"node that starts after a subtest", silent, "", func(t *testing.T) {
			network := manualNetwork(0)
			startNamed(t, network, "a")
			network.OneWay(mem("late"), mem("a"))
			t.Run("", func(t *testing.T) { startNamed(t, network, "b") })
			defer network.Heal() // lets the nodes leave without a timeout
			startNamed(t, network, "late")
		}},
	})
}
