package threadtest_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A grpcChannel records what a resolver tells gRPC.
type grpcChannel struct {
	resolver.ClientConn
	r *race

	mu       sync.Mutex
	addrs    []string // sorted
	isClosed bool
}

func (c *grpcChannel) UpdateState(state resolver.State) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.r.want(!c.isClosed, "the resolver sent an update after Close")
	c.addrs = nil
	for _, addr := range state.Addresses {
		c.addrs = append(c.addrs, addr.Addr)
	}
	slices.Sort(c.addrs)
	return nil
}

func (c *grpcChannel) ReportError(error) { _ = c.UpdateState(resolver.State{}) }

func (c *grpcChannel) wantAddrs(want ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.r.want(slices.Equal(c.addrs, want), "the resolver lists %q, want %q", c.addrs, want)
}

func (c *grpcChannel) close(res resolver.Resolver) {
	res.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
}

// A deleted backend must not be taken for a lost one, which stays listed while there is no other.
func TestResolverEndsWithTheLiveBackends(t *testing.T) {
	inBubble(t, func(r *race) {
		nodes := r.nodes(2, grapevine.Config{})
		backends := gossip.NewKey("api", gossip.JSON[string](), nil)
		open := func(n *grapevine.Node) (*grpcChannel, resolver.Resolver) {
			c := &grpcChannel{r: r}
			builder := grpcresolver.New(n.Gossip, backends, func(addr string) string { return addr })
			return c, must(builder.Build(resolver.Target{}, c, resolver.BuildOptions{}))
		}
		for attempt := range scaled(40) {
			register := func(name string) func() {
				return func() {
					for i := range attempt%4 + 1 {
						r.ok(backends.For(name).Put(r.Context(), nodes[0], fmt.Sprint(name, ":", i), nodetest.NoWait))
						stagger(attempt)
						r.ok(backends.For(name).Remove(r.Context(), nodes[0], nodetest.NoWait))
					}
				}
			}
			var channels [2]*grpcChannel
			var resolvers [2]resolver.Resolver
			together(register("a"), register("b"), func() {
				channels[0], resolvers[0] = open(nodes[0])
				channels[1], resolvers[1] = open(nodes[1])
			})
			time.Sleep(time.Second)
			for _, c := range channels {
				c.wantAddrs()
			}
			r.ok(backends.For("c").Put(r.Context(), nodes[0], "c:1", nil))
			time.Sleep(time.Second)
			for _, c := range channels {
				c.wantAddrs("c:1")
			}
			together(func() { r.ok(backends.For("c").Remove(r.Context(), nodes[0], nil)) },
				func() { channels[0].close(resolvers[0]) }, func() { channels[1].close(resolvers[1]) })
		}
	})
}
