package durabilitytest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Like any other write, a repair must not wait for time to pass on a manual clock.
func TestRepairOnManualClock(t *testing.T) {
	for _, n := range []int{1, 3, 8} {
		synctest.Test(t, func(t *testing.T) {
			clk := gossiptest.NewClock(time.Time{})
			network := gossiptest.NewNetwork(clk, nil)
			var nodes []*gossiptest.Node
			for range n {
				nodes = append(nodes, gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network,
					Configure: func(c *gossip.Config) { c.Clock = clk }}))
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			repair := func(key string) {
				if err := nodes[n-1].Put(ctx, key, []byte("right"), &gossip.WriteOptions{Version: clk.Now(), Repair: true}); err != nil {
					t.Fatalf("%d nodes: %v", n, err)
				}
				for i, node := range nodes {
					if value, err := node.GetInfo(key); string(value) != "right" {
						t.Errorf("%d nodes: n%d reads %s = %q, %v, want right", n, i, key, value, err)
					}
				}
			}
			repair("healthy")
			if err := nodes[0].Put(ctx, spoiled, []byte("wrong"), &gossip.WriteOptions{Version: clk.Now().Add(mistakenLead)}); err != nil {
				t.Fatal(err)
			}
			repair(spoiled)
		})
	}
}
