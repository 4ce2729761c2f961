package gossiptest_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// This file contains more of the code shown in docs/testing.md and docs/simulator.md, and tests of their advice.

func TestLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, cfg := gossiptest.NewNetwork(nil, nil), grapevine.Config{}
		a, b := gossiptest.StartNode(t, network, cfg), gossiptest.StartNode(t, network, cfg)
		a.Put(t.Context(), "lease", nil, &gossip.WriteOptions{TTL: time.Minute})
		synctest.Sleep(time.Second) // virtual time, in which the write arrives
		if _, err := b.GetInfo("lease"); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Minute)
		if _, err := b.GetInfo("lease"); err == nil {
			t.Error("the lease has not expired")
		}
	})
}

func TestLastWriterWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, cfg := gossiptest.NewNetwork(nil, nil), grapevine.Config{}
		a, b := gossiptest.StartNode(t, network, cfg), gossiptest.StartNode(t, network, cfg)
		network.Partition([]transport.Addr{transport.MakeAddr("mem", a.Addr())}) // a on one side, all others on the other
		a.Put(t.Context(), "color", []byte("red"), nil)
		synctest.Sleep(time.Second)
		if _, err := b.GetInfo("color"); err == nil {
			t.Fatal("the write has crossed the partition")
		}
		b.Put(t.Context(), "color", []byte("blue"), nil)
		network.Heal()
		synctest.Sleep(time.Second)
		if got, _ := a.GetInfo("color"); string(got) != "blue" {
			t.Errorf("color is %q, want the later write", got)
		}
	})
}

// TestSynctestWaitDoesNotDeliver checks that paced writes need time to pass, and that either a sleep or WaitFor
// lets it pass.
func TestSynctestWaitDoesNotDeliver(t *testing.T) {
	const writes = 10
	for name, deliver := range map[string]func(*testing.T, *grapevine.Node){
		"Sleep": func(*testing.T, *grapevine.Node) { synctest.Sleep(time.Second) },
		"WaitFor": func(t *testing.T, n *grapevine.Node) {
			for i := range writes {
				if _, err := n.WaitFor(t.Context(), fmt.Sprint("k/", i), nil); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			network, cfg := gossiptest.NewNetwork(nil, nil), grapevine.Config{}
			a, b := gossiptest.StartNode(t, network, cfg), gossiptest.StartNode(t, network, cfg)
			for i := range writes {
				if err := a.Put(t.Context(), fmt.Sprint("k/", i), nil, nil); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			waited := len(maps.Collect(b.Infos("k/")))
			deliver(t, b)
			if got := len(maps.Collect(b.Infos("k/"))); waited == writes || got != writes {
				t.Errorf("%d writes have arrived after synctest.Wait and %d after %s, want fewer than %d and then all", waited, got, name, writes)
			}
		})
	}
}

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
	o, err := NewOrders(h.Config(), h.Store())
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
		c.Converged(10*time.Second, (*Orders).Paid)
		if !c.App(1).Paid()["order:1"] {
			s.Error("the order has not arrived after the partition")
		}
	})
}
