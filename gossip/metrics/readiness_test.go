package metrics_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestReadinessCheck runs two nodes of a new cluster whose third seed never starts.
func TestReadinessCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		a, b := net.Listen("a"), net.Listen("b")
		seeds := []resolver.Resolver{resolver.Static(a.Addr(), b.Addr(), transport.MakeAddr("mem", "c"))}
		var g *gossip.Gossip
		for i, tr := range []transport.Transport{a, b} {
			var err error
			g, err = gossip.New(nodetest.Seeded(t, gossip.Config{ClusterID: "demo", NodeID: gossip.NodeID(i + 1),
				Transport: tr, Resolvers: seeds}))
			if err != nil {
				t.Fatal(err)
			}
			defer g.Start(t.Context())()
		}
		c := metrics.New(g, nil)
		time.Sleep(time.Minute)
		expect(t, c, map[string]float64{"grapevine_ready": 1, "grapevine_caught_up": 1, "grapevine_readiness_check": 0})
		if err := g.Bootstrap(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		expect(t, c, map[string]float64{"grapevine_readiness_check": 1})
	})
}
