package conformance_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestWatchingResolver checks that a resolver may learn of changes late, provided that it reports them.
func TestWatchingResolver(t *testing.T) {
	for _, reports := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var cache atomic.Value
			events, n := make(chan []transport.Addr, 4), 0
			r := &gossipfake.Resolver{
				ResolveFunc: func(context.Context) ([]transport.Addr, error) {
					addrs, _ := cache.Load().([]transport.Addr)
					return slices.Clone(addrs), nil
				},
				WatchFunc: func(ctx context.Context, changed func()) error {
					for {
						select {
						case addrs := <-events:
							time.Sleep(5 * time.Millisecond)
							if cache.Store(addrs); reports {
								changed()
							}
						case <-ctx.Done():
							return nil
						}
					}
				},
			}
			h := conformance.ResolverHarness{Timeout: time.Minute,
				Changing: func(*testing.T) (resolver.Resolver, func() []transport.Addr) {
					return r, func() []transport.Addr {
						n++
						addrs := []transport.Addr{transport.MakeAddr("pipe", fmt.Sprint("node-", n))}
						events <- addrs
						return addrs
					}
				}}
			cases := conformance.ResolverCases(h)
			i := slices.IndexFunc(cases, func(c conformance.ResolverCase) bool { return c.Name == "of-the-moment" })
			if err := cases[i].Run(t, h); (err == nil) != reports {
				t.Errorf("with reports = %v, the case returned %v", reports, err)
			}
		})
	}
}
