package gossip_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestD19KeepSentinel checks that a node with KeepSentinel writes the cluster ID with a TTL of two minutes and the
// sentinel with a TTL of ten seconds, and refreshes each after half its TTL. Two such nodes must not conflict.
func TestD19KeepSentinel(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(3) {
			cfg := config(net, id+1)
			cfg.KeepSentinel = id < 2
			nodes = append(nodes, start(t, cfg))
		}
		pass(time.Second)
		written := map[time.Time]bool{}
		for range 240 {
			pass(time.Second)
			for _, g := range nodes {
				wantInfo(t, g, gossip.KeySentinel, "test")
				wantInfo(t, g, gossip.KeyClusterID, "test")
				if s := g.Status(); s.Partitioned {
					t.Errorf("node %d: Status = %+v", g.GetNodeID(), s)
				}
			}
			for key, info := range nodes[2].Infos("") {
				switch {
				case key == gossip.KeySentinel && info.TTL != 10*time.Second,
					key == gossip.KeyClusterID && info.TTL != 2*time.Minute:
					t.Errorf("%s has ttl %v", key, info.TTL)
				case key == gossip.KeySentinel:
					written[info.Stamp] = true
				}
			}
		}
		if n := len(written); n < 47 || n > 60 {
			t.Errorf("the sentinel was written %d times in 240 s, want about once each 5 s", n)
		}
	})
}

// TestD21NoIOUnderLocks blocks a resolver, a dial and a callback. The node's methods must still return immediately,
// and entries must still replicate.
func TestD21NoIOUnderLocks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		free := make(chan struct{})
		defer close(free)
		cfg := config(net, 1)
		cfg.Resolvers = []resolver.Resolver{
			resolver.Func(func(context.Context) ([]transport.Addr, error) {
				<-free
				return nil, nil
			}),
			resolver.Static(transport.MakeAddr("mem", "hangs")),
		}
		cfg.Transport = &gossipfake.Transport{Base: cfg.Transport,
			DialFunc: func(context.Context, transport.Addr) (transport.Link, error) {
				<-free
				return nil, transport.ErrClosed
			}}
		a := nodetest.New(t, cfg)
		ctx, cancel := context.WithCancel(t.Context())
		stop := a.Start(ctx)
		nodetest.Register(t, a, "", func(string, []byte) { <-free })
		far := config(net, 2)
		far.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "n1"))}
		b := start(t, far)
		pass(3 * time.Second)
		if a.Stats().Dials == 0 {
			t.Error("node 1 does not dial")
		}
		begin := time.Now()
		mustAdd(t, a, "a", "v")
		wantInfo(t, a, "a", "v")
		_ = a.Status()
		if _, err := a.GetNodeIDAddress(1); err != nil {
			t.Error(err)
		}
		if took := time.Since(begin); took != 0 {
			t.Errorf("the methods took %v, want no time", took)
		}
		mustAdd(t, b, "b", "v")
		pass(10 * time.Millisecond)
		wantInfo(t, a, "b", "v")
		wantInfo(t, b, "a", "v")
		cancel()
		if err := stop(); err == nil {
			t.Error("Run = nil, want an error that names the hanging goroutines")
		}
	})
}

// TestD22RestartedNodeReplacesItsInfos restarts a node with the same ID and no Store. It must get its earlier
// entries back from its peer, and its new writes must replace them.
func TestD22RestartedNodeReplacesItsInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := start(t, config(net, 1))
		for life := range 3 {
			g, stop := startStop(t, config(net, 2))
			pass(2 * time.Second)
			for old := range life {
				wantInfo(t, g, fmt.Sprint("of life ", old), "v")
			}
			mustAdd(t, g, fmt.Sprint("of life ", life), "v")
			mustAdd(t, g, "life", fmt.Sprint(life))
			pass(time.Second)
			wantInfo(t, a, "life", fmt.Sprint(life))
			wantInfo(t, g, "life", fmt.Sprint(life))
			mustStop(t, stop)
		}
	})
}

// TestD25DefaultSentinel checks that if no node sets KeepSentinel, the node with the lowest ID publishes the
// sentinel, with the value "by default". When that node stops, the next one must take over without a partition
// being reported. An isolated node that has resolvers must not publish a sentinel.
func TestD25DefaultSentinel(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		lone := config(net, 4)
		lone.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "nobody"))}
		l := start(t, lone)
		var nodes []*gossip.Gossip
		var stops []func() error
		for id := range gossip.NodeID(3) {
			cfg := config(net, id+1)
			cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "n3"))}
			g := nodetest.New(t, cfg)
			nodes, stops = append(nodes, g), append(stops, g.Start(t.Context()))
		}
		pass(3 * time.Second)
		keeper := func(want gossip.NodeID, nodes ...*gossip.Gossip) {
			t.Helper()
			for _, g := range nodes {
				wantInfo(t, g, gossip.KeySentinel, "by default")
				wantInfo(t, g, gossip.KeyClusterID, "test")
				for _, info := range g.Infos(gossip.KeySentinel) {
					if info.NodeID != want {
						t.Errorf("node %d: the sentinel is of node %d, want %d", g.GetNodeID(),
							info.NodeID, want)
					}
				}
				if s := g.Status(); !hook.Of(g).IsConnected() || !nodetest.IsClosed(g.Connected()) {
					t.Errorf("node %d: Status = %+v", g.GetNodeID(), s)
				}
			}
		}
		keeper(1, nodes...)
		for dead := range gossip.NodeID(2) {
			mustStop(t, stops[dead])
			for range 20 {
				pass(time.Second)
				for _, g := range nodes[dead+1:] {
					if s := g.Status(); s.NodeID != 3 && s.Partitioned {
						t.Errorf("node %d: Status = %+v", s.NodeID, s)
					}
				}
			}
			if dead == 0 {
				keeper(2, nodes[1:]...)
			}
		}
		wantInfo(t, l, gossip.KeySentinel, "")
		wantInfo(t, l, gossip.KeyClusterID, "")
		mustStop(t, stops[2])
	})
}

// TestDescriptorAddressChanges checks that GetNodeIDAddress returns a node's new address once the node publishes
// it, and an error once the node has left.
func TestDescriptorAddressChanges(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		for _, where := range []string{"n2", "moved", "n2"} {
			if err := b.SetNodeDescriptor(nodetest.Descriptor(2, where)); err != nil {
				t.Fatal(err)
			}
			pass(10 * time.Millisecond)
			for _, g := range []*gossip.Gossip{a, b} {
				if got, err := g.GetNodeIDAddress(2); err != nil ||
					got != transport.MakeAddr("mem", where) {
					t.Errorf("node %d: GetNodeIDAddress(2) = %v, %v, want %s", g.GetNodeID(), got,
						err, where)
				}
			}
		}
		if _, err := b.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Millisecond)
		if got, err := a.GetNodeIDAddress(2); err == nil {
			t.Errorf("GetNodeIDAddress of a node that has left = %v", got)
		}
	})
}
