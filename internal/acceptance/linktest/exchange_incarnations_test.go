package linktest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestManyIncarnationsOfOneCaller simulates a short-lived job that writes one key through Gossip on each run. There
// are far more runs than Limits.Origins allows, but none may be refused, because each incarnation supersedes the
// previous one.
func TestManyIncarnationsOfOneCaller(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const job, limit, runs = 50, 30, 200
		var nodes []*gossip.Gossip
		node := func(id gossip.NodeID) *gossip.Gossip {
			cfg := config(net, id)
			cfg.Limits.Origins = limit
			g := start(t, cfg)
			nodes = append(nodes, g)
			return g
		}
		g := node(1)
		node(2)
		node(3)
		pass(time.Second)
		for run := range runs {
			inc := uint64(time.Now().UnixNano()) + uint64(run)
			val := []byte(fmt.Sprint(run))
			_, err := g.Gossip(t.Context(), &gossippb.Request{
				NodeId: job, Incarnation: inc, ClusterId: "test", MaxSeq: -1,
				Delta: map[string]*gossippb.Info{"job": {
					NodeId: job, Incarnation: inc, Seq: 1, Ttl: int64(time.Hour),
					Value: &gossippb.Value{
						RawBytes: val, Checksum: new(gossippb.Checksum("job", val)),
						Timestamp: &gossippb.Timestamp{WallTime: int64(inc)},
					},
				}},
				Ranges: []*gossippb.Range{{NodeId: job, Incarnation: inc, From: 0, To: 1}},
			})
			if err != nil {
				t.Fatalf("run %d: %v", run+1, err)
			}
		}
		pass(time.Second)
		node(4)
		pass(time.Second)
		for i, g := range nodes {
			if val, err := g.GetInfo("job"); err != nil || string(val) != fmt.Sprint(runs-1) {
				t.Errorf("node %d has %q, %v, want the value of the last run", i+1, val, err)
			}
			if hits := g.Stats().LimitHits; hits > 0 {
				t.Errorf("node %d: %d limit hits", i+1, hits)
			}
		}
	})
}
