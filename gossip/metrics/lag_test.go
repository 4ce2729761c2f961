package metrics_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		cfg := nodetest.Config(net, 1)
		g, _ := nodetest.StartStop(t, cfg)
		c := metrics.New(g, nil)
		expect(t, c, map[string]float64{"grapevine_lag_seconds": 0, "grapevine_lag_writes": 0, "grapevine_lag_stalled": 0})

		// Node 9 keeps advertising 12 writes that it never sends.
		link := nodetest.NewPeer(t, net).Connect(cfg.Transport.Addr())
		frame := nodetest.Hello(nil)
		for range 11 {
			if err := link.Send(frame); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			frame = wire.AppendAdverts(nil, wire.Advert{NodeID: 9, Incarnation: 5, To: 12})
		}
		synctest.Wait()
		expect(t, c, map[string]float64{
			"grapevine_lag_seconds": 10, "grapevine_lag_writes": 12, "grapevine_lag_stalled": 1,
			"grapevine_ready": 1, "grapevine_caught_up": 1,
		})
	})
}

// A skippingClock skips time without firing timers, as the clock of a stopped process does.
type skippingClock struct {
	clock.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

func TestPause(t *testing.T) {
	const name = "grapevine_paused_seconds_total"
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg, skipping := nodetest.Config(net, 1), &skippingClock{Clock: clock.System()}
		cfg.Clock = skipping
		c := metrics.New(nodetest.Start(t, cfg), nil)
		nodetest.Pass(time.Minute)
		expect(t, c, map[string]float64{name: 0})
		skipping.skipped.Store(int64(20 * time.Second))
		nodetest.Pass(time.Minute)
		expect(t, c, map[string]float64{name: 20})
	})
}
