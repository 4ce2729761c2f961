package lifecycletest

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestSlowResolver uses a resolver that is as slow as a lookup whose first two DNS servers time out. The node must
// use the result as soon as it arrives, and must not wait for it if another resolver returns a live seed.
func TestSlowResolver(t *testing.T) {
	static := func(name string) resolver.Resolver { return resolver.Static(transport.MakeAddr("mem", name)) }
	for _, tt := range []struct {
		name   string
		beside []resolver.Resolver
		within time.Duration
	}{
		{name: "alone", within: 11 * time.Second},
		{name: "with a dead address", beside: []resolver.Resolver{static("nobody")}, within: 11 * time.Second},
		{name: "with a good address", beside: []resolver.Resolver{static("n1")}, within: 300 * time.Millisecond},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				start(t, config(net, 1))
				slow := resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
					select {
					case <-time.After(10*time.Second + 500*time.Millisecond):
						return static("n1").Resolve(ctx)
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				cfg := config(net, 2)
				cfg.Resolvers = append([]resolver.Resolver{slow}, tt.beside...)
				g := start(t, cfg)
				pass(tt.within)
				nodetest.WantOutgoing(t, g, gossip.NodeID(1))
				pass(time.Minute)
				if got := g.Stats().ResolverErrors; got != 0 {
					t.Errorf("Stats counts %d resolver errors, want 0", got)
				}
			})
		})
	}
}
