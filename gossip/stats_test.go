package gossip_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestStatsReportPropagationDelay checks the delay histogram on three nodes that are 10 ms apart. It then slows one
// link, which must cause a graft.
func TestStatsReportPropagationDelay(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		network.SetLatency(10 * time.Millisecond)
		first := start(t, config(network, 1))
		mustAdd(t, first, "old", "v") // written before the others join, so its age is not a delay
		pass(time.Minute)
		start(t, config(network, 2))
		third := start(t, config(network, 3))
		pass(time.Minute)
		before := third.Stats()
		if before.InfosTaken == 0 || before.DelaySum >= time.Minute {
			t.Errorf("after joining: %d entries taken, delays of %v; want some, and less than a minute",
				before.InfosTaken, before.DelaySum)
		}
		for i := range 5 {
			mustAdd(t, first, fmt.Sprint("k", i), "v")
			pass(20 * time.Millisecond)
		}
		after, want := third.Stats(), before.Delays
		want[6] += 5 // the bucket for 8 to 16 ms
		if sum := after.DelaySum - before.DelaySum; after.Delays != want || sum != 50*time.Millisecond {
			t.Errorf("Delays = %v, and %v in all; want %v and 50ms", after.Delays, sum, want)
		}

		from, to := transport.MakeAddr("mem", "n1"), transport.MakeAddr("mem", "n3")
		network.SetLink(from, to, gossiptest.LinkOptions{Latency: time.Second})
		mustAdd(t, first, "slow", "v")
		pass(500 * time.Millisecond)
		if _, err := third.GetInfo("slow"); err != nil || third.Stats().Grafts != after.Grafts+1 {
			t.Errorf("over the other link: %v, and %d grafts after %d; want the entry after one more", err,
				third.Stats().Grafts, after.Grafts)
		}
	})
}

// TestDelaysCountFromTheWrite writes entries with old timestamps, with a Version and by loading a Store. Only
// their transit time may count as delay.
func TestDelaysCountFromTheWrite(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		network.SetLatency(10 * time.Millisecond)
		var store storage.Memory
		first := config(network, 1)
		first.Store, first.KeepInfos = &store, []string{"kept"}
		p := nodetest.Launch(t, first)
		for i := range 20 {
			mustAdd(t, p.Gossip, fmt.Sprint("kept", i), "v")
		}
		pass(time.Minute)
		p.Cancel()
		pass(time.Hour)

		other := start(t, config(network, 2))
		pass(time.Minute)
		before := other.Stats()
		first.Transport = network.Listen("n1")
		p = nodetest.Launch(t, first)
		pass(time.Minute)
		for i := range 20 {
			made := time.Now().Add(-time.Duration(i) * time.Hour).Truncate(time.Second)
			ttl := time.Duration(i%2) * 24 * time.Hour
			if err := p.Put(t.Context(), fmt.Sprint("version", i), []byte("v"), &gossip.WriteOptions{Version: made, TTL: ttl, NoWait: true}); err != nil {
				t.Fatal(err)
			}
			pass(100 * time.Millisecond)
		}
		after := other.Stats()
		infos, sum := after.InfosTaken-before.InfosTaken, after.DelaySum-before.DelaySum
		if infos < 40 || sum > time.Duration(infos)*20*time.Millisecond {
			t.Errorf("%d entries took %v in all, want 40 or more, and less than 20 ms each", infos, sum)
		}
		for _, g := range []*gossip.Gossip{p.Gossip, other} {
			if e, err := g.Explain("version9"); err != nil || e.Delay != 0 || e.Info.Age < 9*time.Hour {
				t.Errorf("node %d: Explain = %+v, %v, want no Delay, and an Age of 9 hours", g.GetNodeID(), e, err)
			}
		}
	})
}

// TestLinkStatusHasRoundTripAndBytes checks the round-trip time of a link, and that its two ends agree on the byte
// counts.
func TestLinkStatusHasRoundTripAndBytes(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		network.SetLatency(10 * time.Millisecond)
		first := start(t, config(network, 1))
		second := start(t, config(network, 2))
		pass(time.Second)
		mustAdd(t, first, "k", string(make([]byte, 5000)))
		pass(1050 * time.Millisecond) // chosen so that no frame is in flight
		accepted, dialed := first.Status().Links[0], second.Status().Links[0]
		if dialed.RoundTrip != 20*time.Millisecond {
			t.Errorf("the dialing end reports a round trip of %v, want 20ms", dialed.RoundTrip)
		}
		if accepted.BytesSent < 5000 || accepted.BytesSent != dialed.BytesReceived ||
			dialed.BytesSent == 0 || dialed.BytesSent != accepted.BytesReceived {
			t.Errorf("bytes sent and received: %d and %d at one end, %d and %d at the other", accepted.BytesSent,
				accepted.BytesReceived, dialed.BytesSent, dialed.BytesReceived)
		}
	})
}

func TestDelayBound(t *testing.T) {
	if got := gossip.DelayBound(gossip.DelayBuckets - 2); got != 16384*time.Millisecond {
		t.Errorf("the highest bound is %v, want 16.384s", got)
	}
}

func TestInfosSent(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		for i := range 20 {
			mustAdd(t, a, fmt.Sprint("k", i), "v")
			pass(100 * time.Millisecond)
		}
		pass(time.Second)
		if sent, received := a.Stats().InfosSent, b.Stats().InfosReceived; sent != received || sent < 20 {
			t.Errorf("InfosSent = %d and the peer's InfosReceived = %d, want equal and at least 20", sent, received)
		}
	})
}

func TestCallbacksPending(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, release := start(t, config(net, 1)), make(chan struct{})
		if _, err := g.RegisterCallback("^k", func(string, []byte) { <-release }); err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			mustAdd(t, g, fmt.Sprint("k", i), "v")
		}
		pass(time.Second)
		if n := g.Status().CallbacksPending; n != 4 {
			t.Errorf("with the first call blocked, CallbacksPending = %d, want 4", n)
		}
		close(release)
		pass(time.Second)
		if n := g.Status().CallbacksPending; n != 0 {
			t.Errorf("CallbacksPending = %d, want 0", n)
		}
	})
}

// TestCallbacksPendingOfWatches checks that replayed and merged events count once, and those of a stopped watch no longer.
func TestCallbacksPendingOfWatches(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		want := func(n int) {
			t.Helper()
			pass(time.Second)
			if g.Status().CallbacksPending != n {
				t.Errorf("CallbacksPending = %d, want %d", g.Status().CallbacksPending, n)
			}
		}
		mustAdd(t, g, "k1", "v")
		ctx, stop := context.WithCancel(t.Context())
		for range 2 {
			if _, err := g.Watch(ctx, "^k", nil); err != nil {
				t.Fatal(err)
			}
		}
		want(2)
		mustAdd(t, g, "k1", "w")
		mustAdd(t, g, "k2", "v")
		want(4)
		stop()
		want(0)
	})
}

// BenchmarkStatus shows that the cost of Status does not depend on the number of watches.
func BenchmarkStatus(b *testing.B) {
	for _, watches := range []int{0, 4000} {
		b.Run(fmt.Sprint("watches=", watches), func(b *testing.B) {
			g := gossiptest.NewNode(b, nil)
			for i := range watches {
				if _, err := g.Watch(b.Context(), fmt.Sprint("room:", i, ":"), &gossip.WatchOptions{Prefix: true}); err != nil {
					b.Fatal(err)
				}
			}
			if err := g.Sync(b.Context()); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				g.Status()
			}
		})
	}
}

func TestMaxHopsFallsWhenPathsShorten(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		// Node 3 receives node 1's entry through node 2, and then links to node 1.
		first := config(net, 1)
		a := start(t, first)
		mustAdd(t, a, "k", "v")
		second := config(net, 2)
		start(t, second)
		pass(time.Second)
		third := config(net, 3)
		third.Resolvers = []resolver.Resolver{resolver.Static(second.Transport.Addr())}
		c := start(t, third)
		if _, err := c.WaitFor(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := c.WaitFor(t.Context(), gossip.MakeNodeIDKey(1), nil); err != nil {
			t.Fatal(err)
		}
		if hops := c.MaxHops(); hops != 2 {
			t.Errorf("through node 2, MaxHops = %d, want 2", hops)
		}
		pass(time.Minute)
		if links, hops := len(c.Incoming())+len(c.Outgoing()), c.MaxHops(); links != 2 || hops != 1 {
			t.Errorf("with %d links, MaxHops = %d, want 2 links and 1", links, hops)
		}
	})
}
