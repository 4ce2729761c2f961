package metrics_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// misplaced is a transport that advertises an address at which nothing listens.
type misplaced struct{ transport.Transport }

func (misplaced) Addr() transport.Addr { return transport.MakeAddr("mem", "void") }

func TestAddressUnreachable(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		good := nodetest.Start(t, nodetest.Config(net, 1))
		cfg := nodetest.Config(net, 2)
		cfg.Transport = misplaced{cfg.Transport}
		bad := nodetest.Start(t, cfg)
		nodetest.Pass(45 * time.Second)
		expect(t, metrics.New(good, nil), map[string]float64{"grapevine_address_unreachable": 0})
		expect(t, metrics.New(bad, nil), map[string]float64{"grapevine_address_unreachable": 1})
	})
}
