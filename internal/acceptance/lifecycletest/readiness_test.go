package lifecycletest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A seed that rejects the node's credentials shows that the cluster exists, so a bootstrap would start a second one.
func TestRejectedNodeIsNotToldToBootstrap(t *testing.T) {
	for dialErr, want := range map[error]bool{errors.New("connection refused"): true, transport.ErrUnauthorized: false} {
		synctest.Test(t, func(t *testing.T) {
			seed, err := resolver.Parse("tcp=192.0.2.1:7946")
			if err != nil {
				t.Fatal(err)
			}
			g, err := gossip.New(nodetest.Seeded(t, gossip.Config{ClusterID: "test", NodeID: 1, Resolvers: []resolver.Resolver{seed},
				Transport: &gossipfake.Transport{
					DialFunc: func(context.Context, transport.Addr) (transport.Link, error) { return nil, dialErr },
				}}))
			if err != nil {
				t.Fatal(err)
			}
			defer g.Start(t.Context())()
			time.Sleep(5 * time.Second)
			if err := g.CheckReady(); err == nil || strings.Contains(err.Error(), "bootstrap") != want {
				t.Errorf("after the dial error %q, CheckReady() = %v; want advice to bootstrap: %t", dialErr, err, want)
			}
		})
	}
}
