package lifecycletest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// fakeResolver is a resolver whose answer a test can change.
type fakeResolver struct {
	mu  sync.Mutex // guards all
	all []transport.Addr
}

func (n *fakeResolver) set(ids ...gossip.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = nil
	for _, id := range ids {
		n.all = append(n.all, transport.MakeAddr("mem", fmt.Sprint("n", id)))
	}
}

func (n *fakeResolver) Resolve(context.Context) ([]transport.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.all), nil
}

// withResolver returns the configuration of a node with one resolver.
func withResolver(net *gossiptest.Network, id gossip.NodeID, r resolver.Resolver) gossip.Config {
	cfg := config(net, id)
	cfg.Resolvers = []resolver.Resolver{r}
	return cfg
}

// TestPairsMergeBehindOneName starts four nodes with one seed name, which first connects them in pairs and later
// leads to any node. The pairs must merge into one cluster.
func TestPairsMergeBehindOneName(t *testing.T) {
	shortrun.Skip(t, "simulates a quarter of an hour")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		service := transport.MakeAddr("mem", "service")
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(4) {
			cfg := withResolver(net, id+1, resolver.Static(service))
			good, calls := cfg.Transport, 0
			cfg.Transport = &gossipfake.Transport{Base: good,
				DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					if to == service {
						behind := id ^ 1
						calls++
						if calls > 1 {
							behind = (id + gossip.NodeID(calls)) % 4
						}
						to = transport.MakeAddr("mem", fmt.Sprint("n", behind+1))
					}
					return good.Dial(ctx, to)
				}}
			nodes = append(nodes, start(t, cfg))
		}
		pass(15 * time.Minute)
		nodetest.WantMembers(t, nodes...)
	})
}

// TestPairsMergeOnceResolversNameAll starts two pairs whose resolvers return only their own pair at first, and
// later all four nodes. The pairs must merge.
func TestPairsMergeOnceResolversNameAll(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var views [2]fakeResolver
		views[0].set(1, 2)
		views[1].set(3, 4)
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(4) {
			nodes = append(nodes, start(t, withResolver(net, id+1, &views[id/2])))
		}
		pass(3 * time.Second)
		nodetest.WantMembers(t, nodes[:2]...)
		views[0].set(1, 2, 3, 4)
		views[1].set(1, 2, 3, 4)
		pass(2 * time.Minute)
		nodetest.WantMembers(t, nodes...)
	})
}

// TestFirstNodeRejoinsAtNewAddress crashes the first node, which has no seeds, and restarts it at a new address
// that the other nodes' resolvers return. They must reconnect to it, although a fourth node has joined and left in
// the meantime.
func TestFirstNodeRejoinsAtNewAddress(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var founder fakeResolver
		founder.set(1)
		cfg := config(net, 1)
		_, stop := startStop(t, cfg)
		pass(time.Minute) // start the nodes one at a time, as an orchestrator does
		two := start(t, withResolver(net, 2, &founder))
		pass(time.Minute)
		three := start(t, withResolver(net, 3, &founder))
		pass(time.Minute)
		four, end := startStop(t, withResolver(net, 4, &founder))
		pass(time.Minute)
		if _, err := four.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustStop(t, end)
		pass(time.Minute)
		net.Crash(cfg.Transport.Addr())
		_ = stop() // returns an error because the crash closed the transport
		pass(20 * time.Second)
		founder.set(9)
		cfg.Transport = net.Listen("n9")
		one := start(t, cfg)
		pass(2 * time.Minute)
		nodetest.WantMembers(t, one, two, three)
		mustAdd(t, one, "k", "v")
		pass(time.Second)
		wantInfo(t, three, "k", "v")
	})
}
