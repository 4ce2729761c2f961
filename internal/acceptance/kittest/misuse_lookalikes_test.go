package kittest

import (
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

// madeElsewhere calls f on another goroutine, as if in the parent of the test.
func madeElsewhere[T any](f func() T) T {
	made := make(chan T)
	go func() { made <- f() }()
	return <-made
}

// These tests resemble the mistakes, but are correct. They must pass even under GOSSIPTEST_STRICT.
func TestLookalikesOfMisusePass(t *testing.T) {
	type cluster = *gossiptest.Cluster[*gossip.Gossip]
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
			checkReaches(t, startNamed(t, network, "").Gossip, startNamed(t, network, "").Gossip, false)
		})},
		{"name that is another node's address", advisory, `taken "n1" for an address`, inBubble(func(t *testing.T) {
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
		{"At as a deadline", advisory, "never ran", strictRun(func(s *gossiptest.Sim, _ cluster) {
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
		{"network of a parent", advisory, "no node has had", func(t *testing.T) {
			network := madeElsewhere(func() *gossiptest.Network { return manualNetwork(0) })
			network.SetLink(mem("far"), mem("near"), gossiptest.LinkOptions{})
			startNamed(t, network, "near")
		}},
		{"clock of a parent", advisory, "nothing uses", func(t *testing.T) {
			gossiptest.Advance(t, madeElsewhere(func() *gossiptest.Clock { return gossiptest.NewClock(time.Time{}) }), time.Hour)
		}},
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
