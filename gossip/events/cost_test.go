package events_test

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
)

// count subscribes to the topic "load" on g, and adds one to n for each event. It fails the test at a gap.
func count(ctx context.Context, t *testing.T, g *gossip.Gossip, n *atomic.Int64) {
	all, err := events.For(g).Subscribe(ctx, "load", nil)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for e := range all {
			if _, err := e.Value(); err != nil {
				t.Error(err)
			}
			n.Add(1)
		}
	}()
}

// publishRandom publishes 100 bytes that cannot be compressed.
func publishRandom(ctx context.Context, t *testing.T, g *gossip.Gossip, random *rand.ChaCha8, opts *events.Options) {
	payload := make([]byte, 100)
	_, _ = random.Read(payload) // never fails
	if err := events.For(g).Publish(ctx, "load", payload, opts); err != nil {
		t.Fatal(err)
	}
}

// The events are far enough apart that no two share a frame. The count includes everything that the nodes send
// meanwhile: heads, adverts and heartbeats.
func TestBytesPerReceiver(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	const nodes, warmUp, measured, limit = 32, 20, 300, 400
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := newCluster(s, nodes, func(cfg *gossip.Config) {
			cfg.NodeID = gossip.MakeNodeID(cfg.Transport.Addr().String()) // as long as the IDs in production
		})
		var received atomic.Int64
		for i := 1; i < nodes; i++ {
			count(s.Context(), t, c.App(i), &received)
		}
		random := rand.NewChaCha8([32]byte{})
		run := func(n int) (sent uint64) {
			for range n {
				publishRandom(s.Context(), t, c.App(0), random, nil)
				s.RunFor(100 * time.Millisecond)
			}
			for i := range nodes {
				sent += s.Usage(i).Bytes
			}
			return sent
		}
		before := run(warmUp)
		each := (run(measured) - before) / measured / (nodes - 1)
		t.Logf("%d bytes per event and receiver", each)
		if got, want := received.Load(), int64((warmUp+measured)*(nodes-1)); got != want || each > limit {
			s.Errorf("%d deliveries at %d bytes each, want %d at no more than %d", got, each, want, limit)
		}
	})
}

func TestCostOfSubscribeIgnoresCapacity(t *testing.T) {
	const senders = 3
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(clock.System(), nil)
		var bus *events.Bus
		for id := range gossip.NodeID(senders) {
			g := nodetest.New(t, gossip.Config{ClusterID: "cost", NodeID: id + 1, Transport: network.Listen(""),
				Resolvers: []resolver.Resolver{network.Resolver()}})
			defer g.Start(t.Context())()
			bus = events.For(g)
			nodetest.Must(t, bus.Publish(t.Context(), "load", nil, &events.Options{Capacity: events.MaxCapacity}))
		}
		time.Sleep(5 * time.Second)
		const limit = 50 * senders
		allocs := testing.AllocsPerRun(20, func() {
			_, err := bus.Subscribe(t.Context(), "load", nil)
			nodetest.Must(t, err)
		})
		if allocs > limit {
			t.Errorf("Subscribe makes %v allocations for %d events, want at most %d", allocs, senders, limit)
		}
	})
}

// A footprint is what a cluster costs at one moment.
type footprint struct {
	JoinBytes           uint64
	Heap, Entries, Dead int
}

// TestDay publishes 100 events per second, and compares the cluster after an hour and after a day. Without
// GRAPEVINE_FULL, the rings are smaller and the times are 10 seconds and 2 minutes.
func TestDay(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	early, late, opts := 10*time.Second, 2*time.Minute, &events.Options{Capacity: 128}
	if isFull() {
		early, late, opts = time.Hour, 24*time.Hour, nil
	}
	const batch = 10
	// A simulation records its history for failure reports, which would be the only thing to grow, so this test uses
	// a plain network in a bubble.
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := gossiptest.NewNetwork(clock.System(), &gossiptest.NetworkOptions{Latency: time.Millisecond})
		start := func(id gossip.NodeID) (*gossip.Gossip, func() error) {
			n := nodetest.New(t, gossip.Config{ClusterID: "day", NodeID: id, Seed: uint64(id),
				Transport: network.Listen(""), Resolvers: []resolver.Resolver{network.Resolver()}})
			stop := n.Start(ctx)
			if err := hook.Of(n).WaitCaughtUp(ctx); err != nil {
				t.Fatal(err)
			}
			return n, stop
		}
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(3) {
			n, stop := start(id + 1)
			defer stop()
			nodes = append(nodes, n)
		}
		senders, subscriber := nodes[:2], nodes[2]
		var published, received atomic.Int64
		count(ctx, t, subscriber, &received)
		if _, err := events.For(subscriber).Subscribe(ctx, "load", nil); err != nil { // is never read
			t.Fatal(err)
		}
		began, random := time.Now(), rand.NewChaCha8([32]byte{})
		measure := func(at time.Duration) (f footprint) {
			for i := 0; time.Since(began) < at; i++ {
				for range batch {
					publishRandom(ctx, t, senders[i%len(senders)], random, opts)
				}
				published.Add(batch)
				time.Sleep(batch * 10 * time.Millisecond)
			}
			f.Heap = heap.Live()
			status := subscriber.Status()
			f.Entries, f.Dead = status.Infos, status.Deletions
			joiner, stop := start(4)
			f.JoinBytes = joiner.Stats().BytesReceived
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			t.Logf("after %v and %d events: %+v", at, published.Load(), f)
			return f
		}
		first, last := measure(early), measure(late)
		if got, want := received.Load(), published.Load(); got != want {
			t.Errorf("received %d of %d events", got, want)
		}
		const others = 4 // descriptors and suspicions, which come and go with the joiner
		if last.Heap > first.Heap+256<<10 || last.JoinBytes > first.JoinBytes+first.JoinBytes/10 ||
			last.Entries > first.Entries+others || last.Dead > first.Dead+others {
			t.Errorf("the cluster grew from %+v to %+v", first, last)
		}
	})
}
