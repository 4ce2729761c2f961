package metrics_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestBytesByZone(t *testing.T) {
	for zone, label := range map[string]string{"a": "same", "b": "other", "": "unknown"} {
		synctest.Test(t, func(t *testing.T) {
			a := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) { c.Zone = "a" }})
			b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network, Configure: func(c *gossip.Config) { c.Zone = zone }})
			synctest.Sleep(time.Second)
			c := metrics.New(a.Gossip, nil)
			before, received := gather(t, c), b.Stats().BytesReceived
			if err := a.AddInfo("k", make([]byte, 1000), 0); err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(time.Second)
			want := map[string]float64{}
			for _, l := range []string{"same", "other", "unknown"} {
				series := `grapevine_zone_sent_bytes_total{peer_zone="` + l + `"}`
				want[series] = before[series]
				if l == label {
					want[series] += float64(b.Stats().BytesReceived - received)
				}
			}
			expect(t, c, want)
		})
	}
}
