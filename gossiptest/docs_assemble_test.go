package gossiptest_test

import (
	"errors"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestPartition assembles two nodes from their four plugins, and checks that a write crosses a partition only once that has
// healed. docs/testing.md links to it.
func TestPartition(t *testing.T) {
	clk := gossiptest.NewClock(time.Time{})
	network := gossiptest.NewNetwork(clk, nil)
	start := func(name string) *gossip.Gossip {
		g, err := gossip.New(gossip.Config{
			ClusterID: "demo",
			Name:      name,
			Transport: network.Listen(name),
			Resolvers: []resolver.Resolver{network.Resolver()},
			Clock:     clk,
			Store:     new(storage.Memory),
		})
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, g) // runs the node until the test ends
		return g
	}
	a, b := start("a"), start("b")
	gossiptest.Advance(t, clk, time.Second)

	network.Partition([]transport.Addr{transport.MakeAddr("mem", "a")})
	a.AddInfo("color", []byte("blue"), 0)
	gossiptest.Advance(t, clk, 10*time.Second)
	if _, err := b.GetInfo("color"); !errors.Is(err, gossip.ErrNotFound) {
		t.Fatalf("during the partition: got %v, want ErrNotFound", err)
	}
	network.Heal()
	gossiptest.Advance(t, clk, 10*time.Second)
	if got, err := b.GetInfo("color"); string(got) != "blue" {
		t.Errorf("after the partition: got %q, %v, want blue", got, err)
	}
}
