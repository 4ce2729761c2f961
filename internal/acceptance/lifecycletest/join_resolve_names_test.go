package lifecycletest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestJoinDespiteDNSFailure starts a node with two seed names, of which the second is known only to its Dialer. The
// node must join whether the DNS server gives a wrong answer or none.
func TestJoinDespiteDNSFailure(t *testing.T) {
	names := dnstest.Start(t)
	lying, err := dnstest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lying.Close() })
	lying.Set("n1.test", "10.0.0.1")
	lying.Set("none.test", "10.0.0.1")
	asking := func(dial func(context.Context) (net.Conn, error)) *net.Resolver {
		return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx)
		}}
	}
	for _, tt := range []struct {
		what   string
		server *net.Resolver
		within time.Duration
	}{
		{what: "does not know the name", server: names.InMemory(), within: time.Second},
		{what: "knows another host by that name", server: lying.InMemory(), within: 7 * time.Second},
		{what: "cannot be reached", within: time.Second,
			server: asking(func(context.Context) (net.Conn, error) { return nil, errors.New("refused") })},
		{what: "is silent", within: 16 * time.Second, // the resolver timeout plus time to dial
			server: asking(func(ctx context.Context) (net.Conn, error) {
				client, server := net.Pipe()
				context.AfterFunc(ctx, func() { client.Close(); server.Close() })
				go func() {
					for b := make([]byte, 512); ; {
						if _, err := server.Read(b); err != nil {
							return
						}
					}
				}()
				return client, nil
			})},
	} {
		t.Run(tt.what, func(t *testing.T) {
			net.DefaultResolver = tt.server // until dnstest restores it
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				start(t, config(network, 1))
				cfg := config(network, 2)
				cfg.Resolvers = []resolver.Resolver{nodetest.MustParse(t, "none.test:1"), nodetest.MustParse(t, "n1.test:1")}
				cfg.Transport = withDialAlias(cfg.Transport, "n1.test:1", "n1")
				g := start(t, cfg)
				pass(tt.within)
				nodetest.WantOutgoing(t, g, 1)
			})
		})
	}
}

// withDialAlias wraps t so that dialing the TCP address name reaches the given in-memory node. Other addresses are dialed
// unchanged.
func withDialAlias(t transport.Transport, name, node string) transport.Transport {
	return &gossipfake.Transport{Base: t,
		DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			if to == transport.MakeAddr("tcp", name) {
				to = transport.MakeAddr("mem", node)
			}
			return t.Dial(ctx, to)
		}}
}

// TestNameKnownToDialerIsNotResolverError checks that failed lookups of a name stop counting as resolver errors
// once the Dialer has reached a node by that name.
func TestNameKnownToDialerIsNotResolverError(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		start(t, config(network, 1))
		cfg := config(network, 2)
		cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
			return nil, &resolver.LookupError{Addrs: []transport.Addr{transport.MakeAddr("tcp", "n1.test:1")},
				Err: errors.New("out of order")}
		})}
		cfg.Transport = withDialAlias(cfg.Transport, "n1.test:1", "n1")
		g := start(t, cfg)
		pass(time.Hour)
		nodetest.WantOutgoing(t, g, 1)
		if got := g.Stats().ResolverErrors; got != 1 {
			t.Errorf("Stats counts %d resolver errors in an hour, want 1", got)
		}
	})
}

// TestJoinAfterSeedNameAppears starts two nodes whose seed name does not exist yet, as with a headless Kubernetes
// service. After five seconds, the first node must conclude that it is alone. Once the name resolves, the nodes
// must find each other promptly and stop dialing the unresolved name.
func TestJoinAfterSeedNameAppears(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		name := transport.MakeAddr("tcp", "pods.test:1")
		var pods fakeResolver
		seed := resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
			addrs, err := pods.Resolve(ctx)
			if len(addrs) == 0 {
				err = &resolver.LookupError{Addrs: []transport.Addr{name},
					Err: &net.DNSError{Err: "no such host", Name: "pods.test", IsNotFound: true}}
			}
			return addrs, err
		})
		var nodes []*gossip.Gossip
		var dialed atomic.Int64 // number of dials to the unresolved name
		for id := range gossip.NodeID(2) {
			cfg := config(network, id+1)
			cfg.Resolvers = []resolver.Resolver{seed}
			inner := cfg.Transport
			cfg.Transport = &gossipfake.Transport{Base: inner,
				DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					if to == name {
						dialed.Add(1)
					}
					return inner.Dial(ctx, to)
				}}
			nodes = append(nodes, start(t, cfg))
		}
		if took := nodetest.WaitCaughtUp(t, nodes[0]); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("the first node caught up alone after %v, want 5s", took)
		}
		pass(time.Minute)
		pods.set(1, 2)
		pass(2 * time.Second)
		nodetest.WantMembers(t, nodes...)
		before := dialed.Load()
		pass(10 * time.Minute)
		if got := dialed.Load(); got != before || got == 0 {
			t.Errorf("nodes have dialed the name %d times before it resolved and %d times after; want some and none", before, got-before)
		}
	})
}
