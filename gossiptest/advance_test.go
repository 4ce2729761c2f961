package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
)

// eachManualClock runs test with both manual clocks, inside and outside a bubble. The test receives a network on
// the clock, and a function that calls Advance.
func eachManualClock(t *testing.T, test func(t *testing.T, net *gossiptest.Network, advance func(time.Duration))) {
	for name, run := range map[string]func(*testing.T){
		"kit": func(t *testing.T) {
			clk := gossiptest.NewClock(time.Time{})
			test(t, gossiptest.NewNetwork(clk, nil), func(d time.Duration) { gossiptest.Advance(t, clk, d) })
		},
		"mock": func(t *testing.T) {
			mock := bclock.NewMock()
			test(t, gossiptest.NewNetwork(clock.Wrap(mock), nil), func(d time.Duration) { gossiptest.Advance(t, mock, d) })
		},
	} {
		t.Run(name, run)
		t.Run(name+" in a bubble", func(t *testing.T) { synctest.Test(t, run) })
	}
}

// patience returns a context that turns a hang into a failure.
func patience(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestClockAloneExpiresAnEntry(t *testing.T) {
	eachManualClock(t, func(t *testing.T, net *gossiptest.Network, _ func(time.Duration)) {
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
		for range 10 {
			if err := n.AddInfo("k", nil, 10*time.Millisecond); err != nil {
				t.Fatal(err)
			}
			net.Clock().(clock.Manual).Advance(10 * time.Millisecond)
			_, before := n.GetInfo("k")
			if err := n.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, after := n.GetInfo("k"); before == nil || after == nil {
				t.Fatalf("after the TTL, GetInfo = %v before Sync and %v after, want ErrNotFound", before, after)
			}
		}
	})
}

// The runtime takes a goroutine out of its bubble while it starts or helps a garbage collection.
func TestAdvanceInBubbleWaitsDuringGarbageCollections(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1))
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		for i := range shortrun.Size(60, 2) {
			var last atomic.Pointer[[]*int]
			var isDone atomic.Bool
			work := func() {
				for range 20 {
					last.Store(new(make([]*int, 1<<14)))
				}
				isDone.Store(true)
			}
			if i%2 == 0 {
				go work()
			} else {
				go func() { go work() }() // its creator cannot tell its bubble
			}
			if gossiptest.Advance(t, clk, 0); !isDone.Load() {
				t.Fatal("Advance has returned while a goroutine was running")
			}
		}
	})
}

func TestAdvanceWaitsForPeersAndWatches(t *testing.T) {
	eachManualClock(t, func(t *testing.T, net *gossiptest.Network, advance func(time.Duration)) {
		opts := &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) { c.Interval = time.Second }}
		a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
		events, err := b.Watch(t.Context(), "^k$", nil)
		if err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		var kinds []gossip.EventKind
		go func() {
			for e := range events {
				mu.Lock()
				kinds = append(kinds, e.Kind)
				mu.Unlock()
			}
		}()
		want := func(d time.Duration, want ...gossip.EventKind) {
			t.Helper()
			advance(d)
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(kinds, want) {
				t.Fatalf("after Advance(%v), the peer's watch has seen %v, want %v", d, kinds, want)
			}
		}
		want(0)
		if err := a.AddInfo("k", nil, 10*time.Second); err != nil {
			t.Fatal(err)
		}
		want(0, gossip.Added)
		dials := net.Stats().Dials
		want(10*time.Second-1, gossip.Added)
		want(1, gossip.Added, gossip.Expired)
		if got := net.Stats().Dials; got != dials {
			t.Errorf("%d dials while the time passed, want the link to stay open", got-dials)
		}
	})
}

func TestAdvanceStopsAtEveryTimer(t *testing.T) {
	eachManualClock(t, func(t *testing.T, net *gossiptest.Network, advance func(time.Duration)) {
		var ticks atomic.Int64
		go func() {
			for range 20 {
				fired := make(chan struct{})
				net.Clock().AfterFunc(time.Minute, func() { close(fired) })
				<-fired
				ticks.Add(1)
			}
		}()
		for _, want := range []int64{10, 20} {
			advance(10 * time.Minute)
			if ticks.Load() != want {
				t.Fatalf("%d ticks, want %d", ticks.Load(), want)
			}
		}
	})
}

func TestNodesWorkWhileClockStandsStill(t *testing.T) {
	for _, size := range shortrun.Size([]int{2, 3, 8}, []int{3}) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			eachManualClock(t, func(t *testing.T, net *gossiptest.Network, advance func(time.Duration)) {
				ctx, began := patience(t), net.Clock().Now()
				var nodes []*gossiptest.Node
				for range size {
					nodes = append(nodes, gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) {
						c.Store, c.KeepInfos = new(gossipfake.Store), []string{"k"}
					}}))
				}
				for i := range 3 * size {
					key, opts := fmt.Sprint("k", i), &gossip.WriteOptions{Stored: true}
					if i >= size { // the first writes race with the links that are still being opened
						advance(0)
						opts.Replicas = 1
					}
					if err := nodes[i%size].Put(ctx, key, nil, opts); err != nil {
						t.Fatal(err)
					}
					for _, n := range nodes {
						if _, err := n.WaitFor(ctx, key, nil); err != nil {
							t.Fatalf("%v: %v", n, err)
						}
					}
				}
				if peers, err := nodes[0].Leave(ctx); peers == 0 || err != nil {
					t.Errorf("Leave() = %d, %v, want confirmations", peers, err)
				}
				for _, n := range nodes {
					if err := n.Stop(); err != nil {
						t.Error(err)
					}
				}
				if moved := net.Clock().Now().Sub(began); moved != 0 {
					t.Errorf("the clock has moved by %v", moved)
				}
			})
		})
	}
}

func TestStartAndCloseWhileClockStandsStill(t *testing.T) {
	eachManualClock(t, func(t *testing.T, net *gossiptest.Network, advance func(time.Duration)) {
		ctx := patience(t)
		var nodes []*grapevine.Node
		for i, name := range []string{"a", "b"} {
			n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: name, Clock: net.Clock(),
				Configure: func(c *gossip.Config) { c.Seed = uint64(i) + 1 },
				Transport: net.Listen(name), Resolvers: []resolver.Resolver{net.Resolver()}})
			if err != nil {
				t.Fatal(err)
			}
			defer n.Close()
			nodes = append(nodes, n)
		}
		a, b := nodes[0], nodes[1]
		advance(0)
		if err := b.Put(ctx, "k", nil, &gossip.WriteOptions{Ephemeral: true, Replicas: 1}); err != nil {
			t.Fatal(err)
		}
		advance(0)
		if len(a.Members()) != 2 {
			t.Errorf("Members() = %v, want two", a.Members())
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		advance(0)
		if _, err := a.GetInfo("k"); !errors.Is(err, gossip.ErrNotFound) || len(a.Members()) != 1 {
			t.Errorf("after Close, GetInfo = %v and Members() = %v, want ErrNotFound and one member", err, a.Members())
		}
	})
}
