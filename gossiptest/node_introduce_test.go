package gossiptest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

var whoami = calls.NewMethod("whoami", gossip.JSON[bool](), gossip.JSON[gossip.NodeID](), nil)

// A starter starts a node on a network with one of the two helpers. The function configure may be nil.
type starter func(t testing.TB, network *gossiptest.Network, configure func(*gossip.Config)) testNode

// A testNode is the result of a starter.
type testNode struct {
	calls.Querier
	g    *gossip.Gossip
	addr transport.Addr
}

func withNewNode(t testing.TB, network *gossiptest.Network, configure func(*gossip.Config)) testNode {
	n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network, Configure: configure})
	return testNode{calls.For(n.Gossip), n.Gossip, n.Addr}
}

func withStartNode(t testing.TB, network *gossiptest.Network, configure func(*gossip.Config)) testNode {
	n := gossiptest.StartNode(t, network, grapevine.Config{Configure: configure})
	return testNode{n, n.Gossip, transport.MakeAddr("mem", n.Addr())}
}

// forEachStarter runs test for NewNode, for StartNode, and for both in turn.
func forEachStarter(t *testing.T, test func(*testing.T, starter)) {
	t.Run("NewNode", func(t *testing.T) { test(t, withNewNode) })
	t.Run("StartNode", func(t *testing.T) { test(t, withStartNode) })
	t.Run("both", func(t *testing.T) {
		turns := 0
		test(t, func(t testing.TB, network *gossiptest.Network, configure func(*gossip.Config)) testNode {
			turns++
			return []starter{withNewNode, withStartNode}[turns%2](t, network, configure)
		})
	})
}

// noLogs fails the test if a helper logs, which it does when it gives up waiting.
type noLogs struct{ testing.TB }

func (t noLogs) Logf(format string, args ...any) { t.Errorf(format, args...) }

// grow starts another node, and checks that it and the given nodes can immediately list and call each other.
func grow(t *testing.T, start starter, network *gossiptest.Network, configure func(*gossip.Config), nodes []testNode) []testNode {
	t.Helper()
	n := start(noLogs{t}, network, configure)
	err := whoami.Handle(calls.For(n.g), func(context.Context, calls.Caller, bool) (gossip.NodeID, error) { return n.g.GetNodeID(), nil })
	if err != nil {
		t.Fatal(err)
	}
	nodes = append(nodes, n)
	for _, other := range nodes {
		for _, pair := range [][2]testNode{{other, n}, {n, other}} {
			from, to := pair[0], pair[1].g.GetNodeID()
			if !slices.ContainsFunc(from.Members(), func(m grapevine.Member) bool { return m.NodeID == to }) {
				t.Errorf("node %d lists %v, want node %d among them", from.g.GetNodeID(), from.Members(), to)
			}
			if got, err := whoami.Call(t.Context(), from, to, true); got != to || err != nil {
				t.Fatalf("call from node %d to node %d = %d, %v", from.g.GetNodeID(), to, got, err)
			}
		}
	}
	return nodes
}

func TestNewNodesCanCallEachOther(t *testing.T) {
	for _, tt := range shortrun.Rows(4, []struct {
		name      string
		bubble    bool
		clock     func() clock.Clock
		latency   time.Duration
		nodes     int
		configure func(*gossip.Config)
	}{
		{name: "system clock", clock: clock.System, nodes: 3},
		{name: "manual clock", clock: func() clock.Clock { return gossiptest.NewClock(time.Time{}) }, nodes: 10},
		{name: "mock clock", clock: func() clock.Clock { return clock.Wrap(bclock.NewMock()) }, nodes: 3},
		{name: "bubble", bubble: true, clock: clock.System, nodes: 10},
		{name: "bubble with latency", bubble: true, clock: clock.System, latency: 150 * time.Millisecond, nodes: 4},
		{name: "bubble with a manual clock", bubble: true, clock: func() clock.Clock { return gossiptest.NewClock(time.Time{}) }, nodes: 3},
		{name: "all keep the sentinel", bubble: true, clock: clock.System, latency: time.Millisecond, nodes: 3,
			configure: func(c *gossip.Config) { c.KeepSentinel = true }},
	}) {
		if testing.Short() {
			tt.nodes = min(tt.nodes, 3)
		}
		t.Run(tt.name, func(t *testing.T) {
			forEachStarter(t, func(t *testing.T, start starter) {
				test := func(t *testing.T) {
					network := gossiptest.NewNetwork(tt.clock(), &gossiptest.NetworkOptions{Latency: tt.latency})
					var nodes []testNode
					for range tt.nodes {
						nodes = grow(t, start, network, tt.configure, nodes)
					}
				}
				if tt.bubble {
					synctest.Test(t, test)
				} else {
					test(t)
				}
			})
		})
	}
}

// TestDialOnlyNodesCanBeCalled includes members that have no link to the dial-only nodes, and so need their hubs.
func TestDialOnlyNodesCanBeCalled(t *testing.T) {
	test := func(t *testing.T, start starter, clk clock.Clock) {
		synctest.Test(t, func(t *testing.T) {
			network := gossiptest.NewNetwork(clk, nil)
			var nodes []testNode
			for _, dialOnly := range []bool{false, true, true, false, true}[:shortrun.Size(5, 3)] {
				nodes = grow(t, start, network, func(c *gossip.Config) { c.DialOnly = dialOnly }, nodes)
			}
		})
	}
	forEachStarter(t, func(t *testing.T, start starter) { test(t, start, nil) })
	t.Run("manual clock", func(t *testing.T) { test(t, withStartNode, gossiptest.NewClock(time.Time{})) })
}

// TestNewNodesDoNotWaitForAbsentOnes checks that a node whose absence is plain to see does not delay the next start.
func TestNewNodesDoNotWaitForAbsentOnes(t *testing.T) {
	for name, remove := range map[string]func(*gossiptest.Network, testNode) error{
		"left":     func(_ *gossiptest.Network, n testNode) error { _, err := n.g.Leave(context.Background()); return err },
		"stopped":  func(_ *gossiptest.Network, n testNode) error { return n.g.Stop(context.Background()) },
		"silenced": func(net *gossiptest.Network, n testNode) error { net.Silence(n.addr); return nil },
		"cut off":  func(net *gossiptest.Network, n testNode) error { net.Partition([]transport.Addr{n.addr}); return nil },
	} {
		if testing.Short() && name != "cut off" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			forEachStarter(t, func(t *testing.T, start starter) {
				synctest.Test(t, func(t *testing.T) {
					network := gossiptest.NewNetwork(nil, nil)
					var nodes []testNode
					for range 3 {
						nodes = grow(t, start, network, nil, nodes)
					}
					if err := remove(network, nodes[2]); err != nil {
						t.Fatal(err)
					}
					began := time.Now()
					grow(t, start, network, nil, nodes[:2])
					if took := time.Since(began); took > 200*time.Millisecond {
						t.Errorf("the start took %v of virtual time, want at most 200ms", took)
					}
				})
			})
		})
	}
}

func TestNewNodesInSeparateClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, began := gossiptest.NewNetwork(nil, nil), time.Now()
		for _, configure := range []func(*gossip.Config){
			nil,
			func(c *gossip.Config) { c.KeepSentinel, c.Resolvers = true, nil },
			func(c *gossip.Config) { c.KeepSentinel, c.ClusterID = true, "other" },
		} {
			grow(t, withNewNode, network, configure, nil)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("three nodes that cannot meet took %v to start, want no wait", took)
		}
	})
}

// logSpy is a test that records what it logs.
type logSpy struct {
	testing.TB
	logged []string
}

func (s *logSpy) Logf(format string, args ...any) {
	s.logged = append(s.logged, fmt.Sprintf(format, args...))
}

// TestNewNodeGivesUpWaiting checks that NewNode still returns if the nodes cannot meet for a reason that it cannot see.
func TestNewNodeGivesUpWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, network := &logSpy{TB: t}, gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Hour})
		for range 2 {
			withNewNode(s, network, func(c *gossip.Config) { c.KeepSentinel = true })
		}
		if want := []string{"gossiptest: nodes 2 and 1 do not know each other after 5s"}; !slices.Equal(s.logged, want) {
			t.Errorf("NewNode logged %q, want %q", s.logged, want)
		}
	})
}
