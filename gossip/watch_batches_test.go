package gossip_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestWatchMarksEndOfReplay checks that a Replayed event follows the initial entries, even if there are none.
func TestWatchMarksEndOfReplay(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		opts := &gossip.WatchOptions{Prefix: true, Mark: true}
		empty := watch(t, t.Context(), g, "k", opts)
		empty.want(t, "replayed =")
		mustAdd(t, g, "k1", "v")
		mustAdd(t, g, "k2", "v")
		full := watch(t, t.Context(), g, "k", opts)
		pass(time.Second)
		mustAdd(t, g, "k3", "v")
		full.want(t, "replay added k1=v", "replay added k2=v", "replayed =", "added k3=v")
		empty.want(t, "added k1=v", "added k2=v", "added k3=v")

		events, err := gossip.NewKey("number", gossip.JSON[int](), nil).FollowFamily(t.Context(), g, opts)
		if err != nil {
			t.Fatal(err)
		}
		for e := range events {
			if e.Kind != gossip.Replayed || e.Err != nil {
				t.Errorf("the first event of an empty family is %v, with the error %v", e.Kind, e.Err)
			}
			break
		}
	})
}

// TestWatchBatches checks that the initial entries arrive as one batch, and that changes are batched while the
// consumer is busy.
func TestWatchBatches(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		watch := func(prefix string) (sizes *[]int) {
			t.Helper()
			batches, err := g.WatchBatches(t.Context(), prefix, &gossip.WatchOptions{Prefix: true})
			if err != nil {
				t.Fatal(err)
			}
			sizes = new([]int)
			go func() {
				for batch := range batches {
					*sizes = append(*sizes, len(batch))
					time.Sleep(time.Second)
				}
			}()
			return sizes
		}
		write := func(n int) {
			for i := range n {
				mustAdd(t, g, fmt.Sprint("k", i), fmt.Sprint(time.Now()))
			}
		}
		early := watch("k")
		pass(time.Minute)
		write(1)
		late := watch("k")
		pass(time.Millisecond)
		for range 5 { // all while the consumers are busy
			write(7)
			pass(time.Millisecond)
		}
		pass(time.Minute)
		if got := fmt.Sprint(*early, *late); got != "[0 1 7] [1 7]" {
			t.Errorf("batches of %s events, want [0 1 7] and [1 7]", got)
		}
	})
}

// TestSyncWaitsForWatch checks that Sync returns once the consumer has dealt with earlier writes.
func TestSyncWaitsForWatch(t *testing.T) {
	for _, inBatches := range []bool{false, true} {
		t.Run(fmt.Sprint("batches ", inBatches), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				g := start(t, config(net, 1))
				ctx, cancel := context.WithCancel(t.Context())
				var done atomic.Int64
				deal := func(events int) {
					time.Sleep(time.Second)
					done.Add(int64(events))
				}
				opts := &gossip.WatchOptions{Prefix: true, Sync: true}
				if inBatches {
					batches, err := g.WatchBatches(ctx, "k", opts)
					if err != nil {
						t.Fatal(err)
					}
					go func() {
						for batch := range batches {
							deal(len(batch))
						}
					}()
				} else {
					events, err := g.Watch(ctx, "k", opts)
					if err != nil {
						t.Fatal(err)
					}
					go func() {
						for range events {
							deal(1)
						}
					}()
				}
				written := int64(0)
				for _, pause := range []time.Duration{0, 0, time.Millisecond, time.Minute, 0} {
					for range 3 {
						mustAdd(t, g, fmt.Sprint("k", written), "v")
						written++
					}
					pass(pause)
					mustAdd(t, g, fmt.Sprint("k", written), "v") // the consumer may still be busy with earlier writes
					written++
					if err := g.Sync(t.Context()); err != nil {
						t.Fatal(err)
					}
					if n := done.Load(); n != written {
						t.Errorf("after Sync, the consumer has dealt with %d of %d events", n, written)
					}
				}
				mustAdd(t, g, "k", "last")
				synced := make(chan error, 1)
				go func() { synced <- g.Sync(t.Context()) }()
				synctest.Wait()
				cancel() // Sync must not wait for a canceled watch
				pass(time.Millisecond)
				select {
				case err := <-synced:
					if err != nil {
						t.Error(err)
					}
				default:
					t.Error("Sync waits for a watch that has ended")
				}
				pass(time.Minute) // let the consumer finish
			})
		})
	}
}

// TestSyncWaitsOnlyForEarlierEvents uses a consumer that takes a minute per batch or event. Sync must wait for
// exactly the events before it, even if later events overflow the queue.
func TestSyncWaitsOnlyForEarlierEvents(t *testing.T) {
	for _, every := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			g := start(t, config(net, 1))
			opts := &gossip.WatchOptions{Prefix: true, Sync: true}
			if every {
				opts.Every, opts.Buffer = true, 2
				events, err := g.Watch(t.Context(), "k", opts)
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					for range events {
						time.Sleep(time.Minute)
					}
				}()
			} else {
				batches, err := g.WatchBatches(t.Context(), "k", opts)
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					for range batches {
						time.Sleep(time.Minute)
					}
				}()
			}
			pass(time.Hour)
			mustAdd(t, g, "k", "v")
			pass(time.Second)
			begin, took := time.Now(), make(chan time.Duration, 1)
			go func() {
				if err := g.Sync(t.Context()); err != nil {
					t.Error(err)
				}
				took <- time.Since(begin)
			}()
			for i := range 5 {
				pass(time.Second)
				mustAdd(t, g, fmt.Sprint("k", i), "v")
			}
			if d := <-took; d != 59*time.Second {
				t.Errorf("every event %v: Sync takes %v, want 59s", every, d)
			}
			pass(time.Hour)
		})
	}
}
