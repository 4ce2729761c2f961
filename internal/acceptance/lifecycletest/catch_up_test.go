package lifecycletest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestRollingRestartAtNewAddresses restarts four nodes in turn, each at a new address, as soon as the previous one
// has caught up. A node knows only the addresses that the others had when it started. After each restart, a write
// on the restarted node must reach the next node.
func TestRollingRestartAtNewAddresses(t *testing.T) {
	shortrun.Skip(t, "restarts a whole cluster")
	for _, latency := range []time.Duration{100 * time.Microsecond, 100 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) { restartAtNewAddresses(t, latency) })
	}
}

func restartAtNewAddresses(t *testing.T, latency time.Duration) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		net.SetLatency(latency)
		const nodes, rounds = 4, 30
		var all [nodes]*gossip.Gossip
		var stops [nodes]func() error
		var addrs [nodes]transport.Addr
		for k := range nodes * rounds {
			i := k % nodes
			if stops[i] != nil {
				mustStop(t, stops[i])
			}
			cfg := gossip.Config{ClusterID: "test", NodeID: gossip.NodeID(i + 1), Transport: net.Listen(fmt.Sprint("n", k))}
			var others []transport.Addr
			for j, addr := range addrs {
				if j != i && all[j] != nil {
					others = append(others, addr)
				}
			}
			if len(others) > 0 {
				cfg.Resolvers = []resolver.Resolver{resolver.Static(others...)}
			}
			addrs[i] = cfg.Transport.Addr()
			all[i], stops[i] = startStop(t, cfg)
			nodetest.WaitCaughtUp(t, all[i])
			value := fmt.Sprint(k)
			mustAdd(t, all[i], "k", value)
			next := (i + 1) % nodes // the node that restarts next
			if all[next] == nil {
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			_, err := all[next].WaitFor(ctx, "k", func(in gossip.Info) bool { return string(in.Value) == value })
			cancel()
			if err != nil {
				t.Fatalf("restart %d: node %d did not receive the write of node %d", k, next+1, i+1)
			}
		}
	})
}

// TestRollingRestartLosesNoInfo restarts all nodes five times, each as soon as the previous one has caught up, with
// and without concurrent writes. No entry may be lost.
func TestRollingRestartLosesNoInfo(t *testing.T) {
	for _, tt := range []struct {
		nodes, infos int
		writing      bool
	}{
		{nodes: 3, infos: 10_000},
		{nodes: 3, infos: 10_000, writing: true},
		{nodes: 7, infos: 10_000, writing: true},
	} {
		if (race.Enabled || !shortrun.IsFull()) && (tt.nodes > 3 || !tt.writing) {
			continue
		}
		if !shortrun.IsFull() {
			tt.infos /= 10
		}
		t.Run(fmt.Sprintf("%d nodes, writing %v", tt.nodes, tt.writing), func(t *testing.T) {
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				network.SetLatency(100 * time.Millisecond)
				// The values are large enough that a link cannot buffer all entries.
				value := strings.Repeat("v", 500)
				nodes := make([]*gossip.Gossip, tt.nodes)
				stops := make([]func() error, tt.nodes)
				for i := range nodes {
					nodes[i], stops[i] = startStop(t, nodetest.ConfigWithResolver(network, gossip.NodeID(i+1)))
				}
				pass(10 * time.Second)
				for k := range tt.infos {
					mustAdd(t, nodes[k%tt.nodes], fmt.Sprint("k", k), value)
				}
				pass(5 * time.Second)
				end := make(chan struct{})
				if tt.writing {
					writer := start(t, nodetest.ConfigWithResolver(network, 99))
					go func() {
						for n := 0; !nodetest.IsClosed(end); n++ {
							_ = writer.AddInfo(fmt.Sprint("w", n%10), []byte(fmt.Sprint(n)), 0)
							// Write often enough that some entry is always in flight.
							time.Sleep(10 * time.Millisecond)
						}
					}()
				}
				slowest := time.Duration(0)
				for range shortrun.Size(5, 1) {
					for i := range nodes {
						mustStop(t, stops[i])
						nodes[i], stops[i] = startStop(t, nodetest.ConfigWithResolver(network, gossip.NodeID(i+1)))
						slowest = max(slowest, nodetest.WaitCaughtUp(t, nodes[i]))
						if got := nodetest.CountInfos(nodes[i], "k"); got != tt.infos {
							t.Fatalf("node %d has caught up with %d entries, want %d", i+1, got,
								tt.infos)
						}
					}
				}
				close(end)
				t.Logf("the slowest node had caught up after %v", slowest)
				for i, g := range nodes {
					if got := nodetest.CountInfos(g, "k"); got != tt.infos {
						t.Errorf("node %d holds %d entries, want %d", i+1, got, tt.infos)
					}
					mustStop(t, stops[i])
				}
			})
		})
	}
}

// TestCatchUpWaitsForPeerToCatchUp makes a node join through a peer that has not caught up, because the only node
// with all entries is partitioned or has crashed. Neither may report that it has caught up during the partition.
func TestCatchUpWaitsForPeerToCatchUp(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	const infos = 20_000
	value := strings.Repeat("v", 500) // large enough that a link cannot buffer all entries
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash ", crash), func(t *testing.T) {
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				cfg := nodetest.ConfigWithResolver(network, 1)
				full := cfg.Transport.Addr()
				first, stop := startStop(t, cfg)
				nodetest.WaitCaughtUp(t, first)
				for k := range infos {
					mustAdd(t, first, fmt.Sprint("k", k), value)
				}
				pass(time.Second)
				second := start(t, nodetest.ConfigWithResolver(network, 2))
				for nodetest.CountInfos(second, "k") == 0 {
					pass(100 * time.Microsecond)
				}
				network.Partition([]transport.Addr{full})
				cfg = config(network, 3)
				cfg.Resolvers = []resolver.Resolver{
					resolver.Static(transport.MakeAddr("mem", "n2")),
				}
				third := start(t, cfg)
				pass(2 * time.Second)
				had := nodetest.CountInfos(second, "k")
				if had == infos || nodetest.CountInfos(third, "k") != had {
					t.Fatalf("the second node holds %d entries, the third %d, want equal parts of %d",
						had, nodetest.CountInfos(third, "k"), infos)
				}
				if hook.Of(second).IsCaughtUp() || hook.Of(third).IsCaughtUp() {
					t.Errorf("with %d of %d entries, CaughtUp = %v and %v, want false", had, infos,
						hook.Of(second).IsCaughtUp(), hook.Of(third).IsCaughtUp())
				}
				want := infos
				if crash {
					network.Crash(full)
					want = had
				}
				network.Heal()
				took := max(nodetest.WaitCaughtUp(t, second), nodetest.WaitCaughtUp(t, third))
				t.Logf("caught up %v later", took)
				if a, b := nodetest.CountInfos(second, "k"), nodetest.CountInfos(third, "k"); a != want || b != want {
					t.Errorf("caught up with %d and %d entries, want %d", a, b, want)
				}
				_ = stop() // returns an error after a crash, which closes the transport
			})
		})
	}
}

// TestLoneNodeCatchesUp starts a node whose resolvers lead to no other node. It must catch up on its own within the
// expected time.
func TestLoneNodeCatchesUp(t *testing.T) {
	missing := resolver.Func(func(context.Context) ([]transport.Addr, error) {
		return nil, fmt.Errorf("look up: %w",
			&net.DNSError{Err: "no such host", Name: "pods", IsNotFound: true})
	})
	for _, tt := range []struct {
		what      string
		resolvers func(self transport.Addr) []resolver.Resolver
		store     storage.Store
		want      time.Duration
	}{
		{what: "no resolvers", resolvers: func(transport.Addr) []resolver.Resolver { return nil }},
		{what: "itself", resolvers: func(self transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{resolver.Static(self)}
		}},
		{what: "itself, and an empty Store", store: new(storage.Memory),
			resolvers: func(self transport.Addr) []resolver.Resolver {
				return []resolver.Resolver{resolver.Static(self)}
			}},
		{what: "a name that does not exist", resolvers: func(transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{missing}
		}, want: 5 * time.Second},
		{what: "an address that leads back", resolvers: func(transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "balancer"))}
		}, want: 5 * time.Second},
	} {
		t.Run(tt.what, func(t *testing.T) {
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				cfg := config(network, 1)
				self := cfg.Transport.Addr()
				inner := cfg.Transport
				cfg.Transport = &gossipfake.Transport{Base: inner,
					DialFunc: func(ctx context.Context, _ transport.Addr) (transport.Link, error) {
						return inner.Dial(ctx, self)
					}}
				cfg.Resolvers, cfg.Store = tt.resolvers(self), tt.store
				g := start(t, cfg)
				synctest.Wait()
				if got := hook.Of(g).IsCaughtUp(); got != (tt.want == 0) {
					t.Errorf("CaughtUp = %v right after the start", got)
				}
				if took := nodetest.WaitCaughtUp(t, g); took < tt.want || took > tt.want+time.Second {
					t.Errorf("caught up after %v, want %v", took, tt.want)
				}
			})
		})
	}
}

// TestNodeWithUnreachableSeedsDoesNotCatchUp checks that a node does not report that it has caught up while its
// seeds are unreachable.
func TestNodeWithUnreachableSeedsDoesNotCatchUp(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		cfg := config(network, 1)
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "nobody"))}
		g, stop := startStop(t, cfg)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := hook.Of(g).WaitCaughtUp(ctx); !errors.Is(err, context.DeadlineExceeded) ||
			hook.Of(g).IsCaughtUp() {
			t.Errorf("WaitCaughtUp = %v, CaughtUp = %v, want DeadlineExceeded and false", err,
				hook.Of(g).IsCaughtUp())
		}
		time.AfterFunc(time.Second, func() { _ = stop() })
		if err := hook.Of(g).WaitCaughtUp(t.Context()); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("WaitCaughtUp = %v when the node stops, want ErrStopped", err)
		}
	})
}
