package metrics_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		tr := net.Listen("node")
		g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: tr})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		c := metrics.New(g, nil)
		expect(t, c, map[string]float64{"grapevine_lag_seconds": 0, "grapevine_lag_writes": 0, "grapevine_lag_stalled": 0})

		// Node 2 keeps announcing 12 writes that it never sends.
		peer := net.Listen("peer")
		defer peer.Close()
		link, err := peer.Dial(t.Context(), tr.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer link.Close()
		hello := &wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: 1, Instance: 7, Reason: wire.Join}
		frame := wire.AppendHello(nil, 2, wire.Addr{Network: "mem", Address: "peer"}, hello, false)
		for range 11 {
			if err := link.Send(frame); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			frame = wire.AppendAdverts(nil, wire.Advert{NodeID: 2, Incarnation: 1, To: 12})
		}
		synctest.Wait()
		expect(t, c, map[string]float64{
			"grapevine_lag_seconds": 10, "grapevine_lag_writes": 12, "grapevine_lag_stalled": 1,
			"grapevine_ready": 1, "grapevine_caught_up": 1,
		})
	})
}
