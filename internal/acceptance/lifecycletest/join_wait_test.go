package lifecycletest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// joined calls the WaitJoined of g's hook.Stages, on which grapevine.Start and grpcresolver rely.
// It returns the result and how long it took.
func joined(t *testing.T, g *gossip.Gossip) (bool, time.Duration) {
	t.Helper()
	begin := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	is, err := hook.Of(g).WaitJoined(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return is, time.Since(begin)
}

// TestWaitJoinedAlone restarts a node whose seeds do not respond. WaitJoined must return false in time, with the
// persisted entry readable.
func TestWaitJoinedAlone(t *testing.T) {
	for _, tt := range []struct {
		name string
		seed func(*gossiptest.Network) resolver.Resolver
		in   time.Duration
	}{
		{"named nobody", func(*gossiptest.Network) resolver.Resolver { return resolver.Static() }, 0},
		{"refused", func(net *gossiptest.Network) resolver.Resolver {
			down := net.Listen("down")
			net.Crash(down.Addr())
			return resolver.Static(down.Addr())
		}, 2 * time.Second},
		{"not answered", func(net *gossiptest.Network) resolver.Resolver {
			silent := net.Listen("silent")
			net.Partition([]transport.Addr{silent.Addr()})
			return resolver.Static(silent.Addr())
		}, 5 * time.Second},
		{"without an answer of the resolver", func(*gossiptest.Network) resolver.Resolver { return nodetest.FailingResolver }, 5 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var stores [1]storage.Memory
				nodes, stop := nodetest.StartPersistent(t, net, stores[:])
				mustAdd(t, nodes[0], "kept:1", "v")
				stop(0)
				cfg := nodetest.PersistentConfig(net, 1, &stores[0])
				cfg.Resolvers = []resolver.Resolver{tt.seed(net)}
				g := start(t, cfg)
				if is, took := joined(t, g); is || took > tt.in {
					t.Errorf("WaitJoined = %t after %v, want false within %v", is, took, tt.in)
				}
				wantInfo(t, g, "kept:1", "v")
			})
		})
	}
}

// TestWaitJoinedWaitsForClusterState checks that WaitJoined returns only after a slow callback has seen the
// cluster's entries, and that nodes which start together have each other's entries when it returns.
func TestWaitJoinedWaitsForClusterState(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		first := start(t, nodetest.ConfigWithResolver(net, 1))
		for i := range 10 {
			mustAdd(t, first, fmt.Sprint("k:", i), "v")
		}
		pass(10 * time.Second)
		g := start(t, nodetest.ConfigWithResolver(net, 2))
		seen := 0
		if _, err := g.RegisterCallback("^k:", func(string, []byte) { time.Sleep(100 * time.Millisecond); seen++ }); err != nil {
			t.Fatal(err)
		}
		if is, took := joined(t, g); !is || seen != 10 || took > 3*time.Second {
			t.Errorf("WaitJoined = %t after %v and %d calls, want true after 10 calls", is, took, seen)
		}
	})
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var configs []gossip.Config
		for i := range 5 {
			configs = append(configs, config(net, gossip.NodeID(i+2))) // skip ID 1, which gets no resolver
		}
		var nodes []*gossip.Gossip
		for i, cfg := range configs { // all are listening, so the first node's resolver returns the others
			nodes = append(nodes, start(t, cfg))
			mustAdd(t, nodes[i], fmt.Sprint("k:", i), "v")
		}
		for i, g := range nodes {
			if is, took := joined(t, g); !is || took > 2*time.Second || nodetest.CountInfos(g, "k:") != 5 {
				t.Errorf("node %d: WaitJoined = %t after %v, with %d entries; want true within 2s, with 5", i, is, took, nodetest.CountInfos(g, "k:"))
			}
		}
	})
}

// TestJoinDespiteSilentSeeds uses one live seed and three that accept connections but never respond. WaitJoined
// must still return within two seconds.
func TestJoinDespiteSilentSeeds(t *testing.T) {
	for seed := range shortrun.Size[uint64](3, 20) {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			live := config(net, 1)
			mustAdd(t, start(t, live), "k", "v")
			seeds := []transport.Addr{live.Transport.Addr()}
			for i := range 3 {
				silent := net.Listen(fmt.Sprint("silent", i))
				defer silent.Close()
				seeds = append(seeds, silent.Addr())
			}
			cfg := config(net, 2)
			cfg.Seed, cfg.Resolvers = seed+1, []resolver.Resolver{resolver.Static(seeds...)}
			g := start(t, cfg)
			if is, took := joined(t, g); !is || took > 2*time.Second {
				t.Errorf("seed %d: WaitJoined = %t after %v, want true within 2s", seed, is, took)
			}
			wantInfo(t, g, "k", "v")
		})
	}
}

// TestNewNodesWaitForSlowSeed starts a chain of three new nodes, of which only one knows an established node that
// is unreachable for four seconds. None may conclude in the meantime that it is founding a new cluster.
func TestNewNodesWaitForSlowSeed(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		old := config(net, 1)
		first := start(t, old)
		mustAdd(t, first, "k", "v")
		pass(time.Minute)
		net.Partition([]transport.Addr{old.Transport.Addr()})
		heal := time.AfterFunc(4*time.Second, net.Heal)
		defer heal.Stop()
		seed := old.Transport.Addr()
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(3) {
			cfg := config(net, id+2)
			cfg.Resolvers = []resolver.Resolver{resolver.Static(seed)}
			seed = cfg.Transport.Addr()
			nodes = append(nodes, start(t, cfg))
		}
		for i, g := range nodes {
			joined(t, g)
			if _, err := g.GetInfo("k"); err != nil {
				t.Errorf("node %d has joined without the entry: %v", i+2, err)
			}
		}
	})
}

func TestWaitReadyEnds(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := g.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("WaitReady before Run = %v, want DeadlineExceeded", err)
		}
		if err := g.Start(t.Context())(); err != nil {
			t.Fatal(err)
		}
		if err := g.WaitReady(t.Context()); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("WaitReady after Run = %v, want ErrStopped", err)
		}
	})
}
