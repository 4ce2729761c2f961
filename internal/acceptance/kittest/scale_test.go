package kittest

// This file has the shapes of large suites.

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

var suiteSize = flag.Int("size", 4, "the number of tests, names or endpoints in TestLargeSuite")

// networkShapes use a network with n names or endpoints. The size is the smaller one of BenchmarkLargeSuite.
var networkShapes = []struct {
	name string
	size int
	run  func(t testing.TB, n int)
}{
	{"halves", 200, cutHalves},
	{"names", 1000, cutVisitors},
	{"typos", 1000, cutUnknownNames},
	{"networks", 100, startOnManyNetworks},
	{"restarts", 100, restartBehindFault},
}

// cutHalves keeps one half of n endpoints from sending to the other. That takes n*n/4 calls.
func cutHalves(t testing.TB, n int) {
	network := gossiptest.NewNetwork(nil, nil)
	var all []transport.Transport
	for range n {
		all = append(all, network.Listen(""))
	}
	for _, from := range all[:n/2] {
		for _, to := range all[n/2:] {
			network.OneWay(from.Addr(), to.Addr())
		}
	}
	if _, err := all[0].Dial(t.Context(), all[1].Addr()); err != nil {
		t.Errorf("dial within one half: %v", err)
	}
}

// cutVisitors lets n endpoints come and go beside a node, and cuts each off in both ways.
func cutVisitors(t testing.TB, n int) {
	network := gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil)
	hub := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
	for i := range n {
		tr := network.Listen(fmt.Sprint("pod-", i))
		network.OneWay(tr.Addr(), hub.Addr)
		network.Partition([]transport.Addr{tr.Addr()})
		network.Heal()
		tr.Close()
	}
	stopNode(t, hub)
}

// cutUnknownNames describes n nodes, of which only one starts.
func cutUnknownNames(t testing.TB, n int) {
	network := gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil)
	hub := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
	for i := range n {
		network.SetLink(transport.MakeAddr("mem", fmt.Sprint("site-", i)), hub.Addr, gossiptest.LinkOptions{Latency: time.Second})
	}
	stopNode(t, hub)
}

func startOnManyNetworks(t testing.TB, n int) {
	for range n {
		stopNode(t, gossiptest.NewNode(t, nil))
	}
}

// restartBehindFault starts a node with one Name n times, and cuts it off by that name each time.
func restartBehindFault(t testing.TB, n int) {
	network := gossiptest.NewNetwork(nil, nil)
	peer := network.Listen("peer")
	peer.Close()
	for range n {
		node := gossiptest.StartNode(t, network, grapevine.Config{Name: "pod"})
		network.OneWay(transport.MakeAddr("mem", "pod"), peer.Addr())
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func stopNode(t testing.TB, n *gossiptest.Node) {
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
}

// runFixtures runs n parallel tests that each have three nodes on a manual clock, and a parallel subtest that advances the clock. A
// subtest starts only once the function of its parent has returned, so all nodes exist at the same time, whatever -parallel is.
func runFixtures(t *testing.T, n int) {
	for i := range n {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			clk := gossiptest.NewClock(time.Time{})
			opts := &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clk, nil)}
			a, b, _ := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
			t.Run("write", func(t *testing.T) {
				t.Parallel()
				if err := a.Put(t.Context(), "k", nil, nil); err != nil {
					t.Fatal(err)
				}
				gossiptest.Advance(t, clk, 0)
				if _, err := b.GetInfo("k"); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestLargeSuite runs each shape once. It is small unless -size says otherwise.
func TestLargeSuite(t *testing.T) {
	t.Run("fixtures", func(t *testing.T) { runFixtures(t, *suiteSize) })
	for _, shape := range networkShapes {
		t.Run(shape.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { shape.run(t, *suiteSize) })
		})
	}
}

// BenchmarkLargeSuite omits the fixtures, because a benchmark cannot have parallel subtests.
func BenchmarkLargeSuite(b *testing.B) {
	for _, shape := range networkShapes {
		for _, n := range []int{shape.size, 10 * shape.size} {
			b.Run(fmt.Sprintf("shape=%s/size=%d", shape.name, n), func(b *testing.B) {
				for b.Loop() {
					shape.run(b, n)
				}
			})
		}
	}
}
