package lifecycletest

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

// TestNodesFollowManualClock checks that timestamps and expiry times come from Config.Clock, and that stopped nodes
// leave no timers behind.
func TestNodesFollowManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for synctest.Wait; no time passes in the bubble
		clk := gossiptest.NewClock(time.Unix(1000, 0))
		net := gossiptest.NewNetwork(clk, &gossiptest.NetworkOptions{Latency: time.Millisecond})
		var stops []func() error
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(3) {
			cfg := config(net, id+1)
			// A long sentinel interval keeps a node from publishing a sentinel at the instant that the test checks.
			cfg.Clock, cfg.Timers.Sentinel = clk, time.Hour
			g := nodetest.New(t, cfg)
			nodes = append(nodes, g)
			stops = append(stops, g.Start(t.Context()))
		}
		advance := func(d time.Duration) {
			for until := clk.Now().Add(d); clk.Now().Before(until); synctest.Wait() {
				synctest.Wait()
				if next, ok := clk.Next(); !ok || next.After(until) {
					clk.Advance(until.Sub(clk.Now()))
					continue
				}
				clk.AdvanceToNext()
			}
		}
		advance(time.Second)
		if err := nodes[0].AddInfo("k", []byte("v"), time.Hour); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		for _, g := range nodes {
			wantInfo(t, g, "k", "v")
			for _, info := range g.Infos("k") {
				if got, want := info.Stamp, time.Unix(1001, 0); !got.Equal(want) {
					t.Errorf("node %d: stamp %v, want %v", g.GetNodeID(), got, want)
				}
				got, want := info.Expires, time.Unix(1001+3600, 0)
				if got.Sub(want).Abs() > 10*time.Millisecond {
					t.Errorf("node %d: expires %v, want %v", g.GetNodeID(), got, want)
				}
			}
		}
		for _, stop := range stops {
			mustStop(t, stop)
		}
		advance(time.Millisecond) // deliver the frames that are still in flight
		if got := clk.Pending(); got != 0 {
			t.Errorf("%d timers run after all nodes have stopped", got)
		}
	})
}

// TestClocksAt1970DoNotCorrectOthers starts most nodes in 1970, like boards without a clock battery. A node with
// the right time must not adjust its clock to theirs.
func TestClocksAt1970DoNotCorrectOthers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		for id := range gossip.NodeID(3) {
			cfg := config(net, id+1)
			cfg.Clock = nodetest.NewWallClock(time.Until(time.Unix(1, 0)))
			start(t, cfg)
		}
		g := start(t, config(net, 4))
		pass(time.Minute)
		if s := g.Status(); s.ClockOffset != 0 || len(s.Links) == 0 {
			t.Errorf("with %d links, the node corrects its clock by %v", len(s.Links), s.ClockOffset)
		}
	})
}

// TestLatencyIsNotMistakenForClockSkew connects nodes over slow links. Nodes with the right time must not adjust
// their clocks, and a node that is an hour ahead must.
func TestLatencyIsNotMistakenForClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: 400 * time.Millisecond})
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(4) {
			cfg := config(net, id+1)
			if id == 3 {
				cfg.Clock = nodetest.AheadClock{By: time.Hour}
			}
			nodes = append(nodes, start(t, cfg))
		}
		pass(time.Minute)
		for i, g := range nodes {
			offset, want := g.Status().ClockOffset, time.Duration(0)
			if i == 3 {
				offset, want = offset.Round(time.Second), -time.Hour
			}
			if offset != want {
				t.Errorf("node %d: ClockOffset %v, want %v", i+1, offset, want)
			}
		}
	})
}

// simClock is a clock that implements the simulator's scheduling hooks. It records the goroutines and commands that
// a node hands to it.
type simClock struct {
	clock.Clock
	mu      sync.Mutex // guards what follows
	started []string
	posted  []string
}

func (c *simClock) Go(name string, n uint64, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = append(c.started, name)
	go f()
}

func (c *simClock) Post(what, key, value string, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.posted = append(c.posted, strings.TrimRight(what+" "+key+" "+value, " "))
	go f()
}

func (c *simClock) Gate(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.posted = append(c.posted, "gate "+what)
}

func (c *simClock) Ticket() string { return "" }

// TestSimulatedClockSchedulesNode checks that a simulated clock schedules the node in place of the
// Go scheduler.
func TestSimulatedClockSchedulesNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		clk := &simClock{Clock: clock.System()}
		cfg := config(net, 1)
		cfg.Clock = clk
		g, stop := startStop(t, cfg)
		pass(0)
		if err := g.SetResolvers([]resolver.Resolver{net.Resolver()}); err != nil {
			t.Fatal(err)
		}
		var c nodetest.Calls
		nodetest.Register(t, g, "^k", c.Add)
		mustAdd(t, g, "k", "v")
		c.Want(t, "k=v")
		nodetest.MustDelete(t, g, "k")
		pass(0) // this scheduler runs calls in any order
		if _, err := g.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		mustStop(t, stop)
		for _, want := range []string{"accept", "resolver 0", `callback "^k"`,
			"close the transport"} {
			if !slices.Contains(clk.started, want) {
				t.Errorf("the clock has not started goroutine %q, but %q", want, clk.started)
			}
		}
		want := []string{"resolvers", "register ^k", "add k v", "delete k", "leave", "gate leave", "gate stop"}
		if !slices.Equal(clk.posted, want) {
			t.Errorf("posted %q, want %q", clk.posted, want)
		}
	})
}
