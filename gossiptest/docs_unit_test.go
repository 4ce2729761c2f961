package gossiptest_test

import (
	"context"
	"testing"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// This file contains more of the code shown in docs/testing.md.

func TestGreet(t *testing.T) {
	greet := calls.NewMethod("greet", gossip.JSON[string](), gossip.JSON[string](), nil)
	cfg := grapevine.Config{Setup: func(n *grapevine.Node) error {
		return greet.Handle(n, func(_ context.Context, _ calls.Caller, name string) (string, error) { return "hello " + name, nil })
	}}
	network := gossiptest.NewNetwork(nil, nil)
	a, b := gossiptest.StartNode(t, network, cfg), gossiptest.StartNode(t, network, cfg)
	if got, err := greet.Call(t.Context(), a, b.GetNodeID(), "a"); got != "hello a" {
		t.Errorf("Call() = %q, %v, want a greeting", got, err)
	}
}

func TestMockClock(t *testing.T) {
	mock := bclock.NewMock() // or gossiptest.NewClock(time.Time{}), which needs no Wrap
	opts := &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clock.Wrap(mock), nil)}
	a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
	a.Put(t.Context(), "lease", nil, &gossip.WriteOptions{TTL: 5 * time.Second})
	if _, err := b.WaitFor(t.Context(), "lease", nil); err != nil {
		t.Fatal(err)
	}
	gossiptest.Advance(t, mock, 5*time.Second)
	if _, err := b.GetInfo("lease"); err == nil {
		t.Error("the lease has not expired")
	}
}

func newOrders(h *gossiptest.Host) *Orders {
	o, err := NewOrders(h.Config())
	if err != nil {
		h.Sim().Fatal(err)
	}
	return o
}

func TestPartitionAndHeal(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newOrders)
		c.Partition(0) // host 0 on one side, hosts 1 and 2 on the other
		c.App(0).Pay("1")
		s.RunFor(5 * time.Second)
		if len(c.App(1).Paid()) != 0 {
			s.Error("the order has crossed the partition")
		}
		c.Heal()
		c.Converged(10*time.Second, func(o *Orders) any { return o.Paid() })
	})
}
