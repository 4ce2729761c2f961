package threadtest_test

import (
	"context"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestReadAfterEventSeesItsValue(t *testing.T) {
	r, nodes := start(t, 3)
	for _, n := range nodes {
		see := func(k string, info gossip.Info) {
			stamp := info.Stamp.UnixNano()
			r.want(stampOf(n, k) >= stamp, "Explain is older than an event")
			r.want(maps.Collect(n.Infos("k:"))[k].Stamp.UnixNano() >= stamp, "Infos is older than an event")
		}
		events := must(n.Watch(t.Context(), "^k:", nil))
		r.background(func() {
			for e := range events {
				see(e.Key, e.Info)
			}
		})
	}
	r.contend(nodes, scaled(400))
	r.run()
	r.ok(nodes[0].Sync(t.Context()))
}

// The replay is sorted, and together with the later events it has no gap, no repetition and no wrong kind.
func TestReplayAndEventsAddUpToReplica(t *testing.T) {
	r, nodes := start(t, 2)
	r.bursts(nodes, scaled(24), func(burst int64) func(map[string]int64) {
		n := nodes[burst%2]
		every := burst%3 == 0
		ctx, cancel := context.WithCancel(t.Context())
		events := must(n.Watch(ctx, "^k:", &gossip.WatchOptions{Sync: true, Mark: true, Every: every}))

		state := make(map[string]int64)
		var wg sync.WaitGroup
		wg.Go(func() {
			var previous string
			var isMarked bool
			stamps := make(map[string]time.Time)
			for e := range events {
				if e.Kind == gossip.Replayed {
					isMarked = true
					continue
				}
				_, isKnown := state[e.Key]
				r.want(e.Replay != isMarked, "Replay is %t on the wrong side of the mark", e.Replay)
				r.want(!e.Replay || e.Key > previous, "the replay is not sorted")
				r.want(isKnown != (e.Kind == gossip.Added), "got %v for a key that is known: %t (Every %t)", e.Kind, isKnown, every)
				r.want(e.Info.Stamp.After(stamps[e.Key]), "an event is repeated or out of order (Every %t)", every)
				previous = e.Key
				stamps[e.Key] = e.Info.Stamp
				state[e.Key] = dec(e.Info.Value)
				if e.Kind == gossip.Deleted {
					delete(state, e.Key)
				}
			}
		})
		return func(want map[string]int64) {
			r.ok(n.Sync(t.Context()))
			cancel()
			wg.Wait()
			r.want(maps.Equal(state, want), "the events add up to %v, want %v (Every %t)", state, want, every)
		}
	})
}

func TestEveryChangeIsDeliveredOrCountedAsDropped(t *testing.T) {
	r, nodes := start(t, 1)
	n := nodes[0]
	var last [3]atomic.Int64
	for w, size := range []int{1, 16, 1024} {
		events := must(n.Watch(t.Context(), "^k:", &gossip.WatchOptions{Every: true, Buffer: size, Sync: true}))
		r.background(func() {
			for e := range events {
				got := dec(e.Info.Value)
				before := last[w].Swap(got)
				r.want(got == before+1+int64(e.Dropped), "%d follows %d with %d dropped", got, before, e.Dropped)
			}
		})
	}
	r.ok(n.Sync(t.Context()))

	writes := scaled(2000)
	r.loop(writes, func(i int64) { r.ok(n.Put(t.Context(), key(i%3), enc(i), mixed(i))) })
	r.loop(scaled(100), func(int64) { r.ok(n.Sync(t.Context())) })
	r.run()
	for w := range last {
		r.eventually("the last change has arrived", func() bool { return last[w].Load() == writes })
	}
}

func TestCallbackIsSerialOrderedAndGetsLastValue(t *testing.T) {
	r, nodes := start(t, 2)
	r.bursts(nodes, scaled(24), func(burst int64) func(map[string]int64) {
		var running atomic.Int64
		var last [churnKeys]atomic.Int64
		unregister := must(nodes[burst%2].RegisterCallback("^k:", func(_ string, value []byte) {
			r.want(running.Add(1) == 1, "two calls overlap")
			runtime.Gosched()
			got := dec(value)
			r.want(last[got%churnKeys].Swap(got) < got, "a value is repeated or out of order")
			running.Add(-1)
		}))
		return func(want map[string]int64) {
			defer unregister()
			for _, value := range want { // Sync could hide a lost wake-up
				r.eventually("the last value has arrived", func() bool { return last[value%churnKeys].Load() == value })
			}
		}
	})
}

// The callback is unregistered while most of its replay is queued. A call that is just starting may still run, so in every other
// case the test holds the first call until unregister has returned.
func TestNoCallBeginsAfterUnregister(t *testing.T) {
	r, nodes := start(t, 1)
	n := nodes[0]
	for i := range int64(10) {
		r.ok(n.Put(t.Context(), key(100+i), nil, nil))
	}
	r.loop(scaled(1000), func(i int64) { r.churn(n, i) })
	for range 3 {
		r.loop(scaled(60), func(i int64) {
			isHeld := i%2 == 0
			allowed := int64(1)
			if isHeld {
				allowed = 0
			}

			var late atomic.Int64
			var isOver atomic.Bool
			called := make(chan struct{})
			release := make(chan struct{})
			first := sync.OnceFunc(func() {
				close(called)
				if isHeld {
					<-release
				}
			})
			unregister := must(n.RegisterCallback("^k:", func(string, []byte) {
				r.want(!isOver.Load() || late.Add(1) <= allowed, "more than %d calls began after unregister", allowed)
				first()
				runtime.Gosched()
			}))
			<-called
			unregister()
			isOver.Store(true)
			close(release)
		})
	}
	r.run()
}

func TestSyncWaitsForCallbacksAndWatches(t *testing.T) {
	const writers = 4
	r, nodes := start(t, 1)
	n := nodes[0]
	var byCallback, byWatch, byBatches [writers]atomic.Int64
	see := func(seen *[writers]atomic.Int64, k string, value []byte) {
		runtime.Gosched()
		seen[dec([]byte(k[len("k:"):]))].Store(dec(value))
	}
	must(n.RegisterCallback("^k:", func(k string, value []byte) { see(&byCallback, k, value) }))
	events := must(n.Watch(t.Context(), "^k:", &gossip.WatchOptions{Sync: true}))
	r.background(func() {
		for e := range events {
			see(&byWatch, e.Key, e.Info.Value)
		}
	})
	batches := must(n.WatchBatches(t.Context(), "^k:", &gossip.WatchOptions{Sync: true}))
	r.background(func() {
		for batch := range batches {
			for _, e := range batch {
				see(&byBatches, e.Key, e.Info.Value)
			}
		}
	})

	for w := range int64(writers) {
		r.loop(scaled(100), func(i int64) {
			r.ok(n.AddInfo(key(w), enc(i), 0))
			var byNew atomic.Int64
			unregister := must(n.RegisterCallback("^"+key(w), func(_ string, value []byte) { byNew.Store(dec(value)) }))
			defer unregister()
			r.ok(n.Sync(t.Context()))
			r.want(byNew.Load() == i, "a new callback is behind after Sync")
			r.want(byCallback[w].Load() == i, "a callback is behind after Sync")
			r.want(byWatch[w].Load() == i, "Watch is behind after Sync")
			r.want(byBatches[w].Load() == i, "WatchBatches is behind after Sync")
		})
	}
	r.run()
}
