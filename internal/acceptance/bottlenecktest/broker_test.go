package bottlenecktest

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A broker is the medium of a cluster whose capacity is in messages. It loses none while it is up and its queue has room.
type broker struct {
	*gossiptest.Broker
	c *cluster
}

func newBroker(c *cluster) broker {
	c.Network(gossiptest.NetworkModel{Latency: latency})
	b := broker{gossiptest.NewBroker(c.Sim), c}
	b.limit(0, 0)
	return b
}

func (b broker) listen(ctx context.Context, h *gossiptest.Host, addr transport.Addr, opts streamtransport.Options) (transport.Transport, error) {
	return msgtransport.Listen(ctx, addr, b.Adapter(h), &opts)
}

func (b broker) limit(capacity float64, maxQueue int) {
	m := gossiptest.BrokerModel{MessageRate: capacity, MaxQueue: maxQueue}
	if b.c.hasSites {
		m.IsLimited = betweenSites
	}
	b.SetModel(m)
}

func (b broker) load() (used float64, delay time.Duration) {
	count, delay := b.Load()
	return float64(count), delay
}

func (b broker) cutAll() (heal func()) {
	b.Stop()
	return b.Start
}

func (b broker) cutSites() (heal func()) {
	var site []int
	for i := 0; i < b.c.nodes; i += 2 {
		site = append(site, i)
	}
	b.c.hosts.Partition(site...)
	return b.c.hosts.Heal
}
