package gossiptest_test

import (
	"context"
	"fmt"
	"log"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// This example connects two transports through a broker, without a simulation.
func ExampleBroker() {
	ctx := context.Background()
	broker := gossiptest.NewBroker(nil)
	a, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", "a"), broker.Adapter(nil), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()
	b, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", "b"), broker.Adapter(nil), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	link, err := a.Dial(ctx, b.Addr())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("linked to", link.Peer().Addr)

	broker.Stop()
	_, err = msgtransport.Listen(ctx, transport.MakeAddr("broker", "c"), broker.Adapter(nil), nil)
	fmt.Println(err)
	// Output:
	// linked to b
	// listen for gossip as "broker:c": connect to the broker: broker: connection refused
}

// TestBrokerOutage is an example of a simulated cluster on a broker.
func TestBrokerOutage(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		broker := gossiptest.NewBroker(s)
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *grapevine.Node {
			tr, err := msgtransport.Listen(s.Context(), transport.MakeAddr("broker", h.String()), broker.Adapter(h), nil)
			if err != nil {
				s.Fatal(err)
			}
			n, err := grapevine.Start(s.Context(), grapevine.Config{Host: h, Cluster: "shop", Name: h.String(), Transport: tr})
			if err != nil {
				s.Fatal(err)
			}
			return n
		})

		broker.Stop()
		if err := c.App(1).AddInfo("price", []byte("12"), 0); err != nil {
			s.Fatal(err)
		}
		c.Crash(2)
		s.RunFor(15 * time.Second)
		if _, err := c.App(0).GetInfo("price"); err == nil {
			s.Error("the entry has arrived without the broker")
		}
		broker.Start()
		c.Start(2)
		s.Eventually(30*time.Second, "the entry reaches the restarted node", func() error {
			_, err := c.App(2).GetInfo("price")
			return err
		})
	})
}
