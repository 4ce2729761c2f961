package threadtest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

func TestViewVersionCoversWrites(t *testing.T) {
	r, nodes := start(t, 2)
	n := nodes[0]
	v := viewOf(n)
	var covered [2]atomic.Int64 // for each writer, a value that Version must cover
	for w := range int64(2) {
		r.loop(scaled(100), func(i int64) {
			r.ok(nodes[w].AddInfo(key(w), enc(i), 0))
			if nodes[w] != n {
				must(n.WaitFor(t.Context(), key(w), func(info gossip.Info) bool { return dec(info.Value) >= i }))
				r.ok(n.Sync(t.Context()))
			}
			covered[w].Store(i)
			r.ok(n.Sync(t.Context()))
		})
	}
	for range 2 {
		var version uint64
		var cache map[string]int64
		r.loop(scaled(5000), func(int64) {
			local, remote := covered[0].Load(), covered[1].Load()
			if now := v.Version(); now != version {
				r.want(now > version, "Version = %d after %d", now, version)
				version = now
				cache = viewContents(v)
			}
			r.want(cache[key(0)] >= local && cache[key(1)] >= remote, "the cache is stale at the current version")
		})
	}
	r.run()
}

// applyBatch brings the listed entries of state up to date.
func applyBatch(state map[string]int64, v *gossip.View[[]byte], batch []string) {
	for _, suffix := range batch {
		if value, ok := v.Get(suffix); ok {
			state["k:"+suffix] = dec(value)
		} else {
			delete(state, "k:"+suffix)
		}
	}
}

func TestStateDerivedFromChangesEndsUpEqualToView(t *testing.T) {
	r, nodes := start(t, 2)
	r.bursts(nodes, scaled(24), func(burst int64) func(map[string]int64) {
		v := viewOf(nodes[burst%2])
		ctx, cancel := context.WithCancel(t.Context())
		changes := must(v.Changes(ctx))
		how := []string{"All", "Get", "All and then Get"}[burst%3]

		var mu sync.Mutex
		state := make(map[string]int64)
		if how == "All and then Get" {
			state = viewContents(v)
		}
		r.background(func() {
			for batch := range changes {
				mu.Lock()
				if how == "All" {
					state = viewContents(v)
				} else {
					applyBatch(state, v, batch)
				}
				mu.Unlock()
			}
		})
		return func(want map[string]int64) {
			defer cancel()
			r.eventually("the state that is derived with "+how+" equals the View", func() bool {
				mu.Lock()
				defer mu.Unlock()
				return maps.Equal(state, want)
			})
		}
	})
}

// A briefState is a history in which a consumer reads a state of the View that does not last. It begins with the entry k:old.
type briefState struct {
	*race
	n     *grapevine.Node
	clock *trapClock
	read  func() // makes the consumer read the View
}

func (b briefState) put(k string, value int64, opts *gossip.WriteOptions) {
	b.ok(b.n.Put(b.Context(), k, enc(value), opts))
}

func (b briefState) delete(k string, opts *gossip.WriteOptions) {
	b.ok(b.n.Delete(b.Context(), k, opts))
}

// briefLimit is Limits.Infos in a briefState.
const briefLimit = 500

func briefStates() map[string]func(briefState) {
	return map[string]func(briefState){
		"a key is added and deleted": func(b briefState) {
			b.put("k:new", 1, nil)
			b.read()
			b.delete("k:new", nil)
		},
		"many keys are added and deleted": func(b briefState) {
			for i := range int64(300) {
				b.put(key(i), 1, queued())
			}
			b.read()
			for i := range int64(300) {
				b.delete(key(i), queued())
			}
		},
		"a key is added and deleted behind many events": func(b briefState) {
			for i := range int64(300) {
				b.put(key(i), 1, queued())
			}
			b.put("k:new", 1, nil)
			b.read()
			b.delete("k:new", nil)
		},
		"a queued key is deleted": func(b briefState) {
			b.whileLoopIsHeld(b.n, b.clock, func() {
				b.put("k:new", 1, queued())
				b.read()
				b.delete("k:new", queued())
			})
		},
		"a key is added and expires": func(b briefState) {
			b.put("k:new", 1, &gossip.WriteOptions{TTL: 10 * time.Minute})
			b.read()
			b.clock.advance(11 * time.Minute)
			b.put("k:new", 1, &gossip.WriteOptions{Version: pastVersion(1)}) // loses, but makes the node notice the expiry
		},
		"a queued key expires": func(b briefState) {
			b.whileLoopIsHeld(b.n, b.clock, func() {
				b.put("k:new", 1, &gossip.WriteOptions{TTL: 10 * time.Minute, NoWait: true})
				b.read()
				b.clock.advance(11 * time.Minute)
			})
		},
		"a key is announced and withdrawn": func(b briefState) {
			withdraw := must(b.n.Announce(b.Context(), "k:new", enc(1)))
			b.read()
			withdraw()
		},
		"a queued write is refused": func(b briefState) {
			for i := range briefLimit {
				_ = b.n.AddInfo(fmt.Sprint("pad:", i), nil, 0) // the node refuses the last of these
			}
			b.ok(b.n.Sync(b.Context()))
			b.whileLoopIsHeld(b.n, b.clock, func() {
				b.put("k:new", 1, queued())
				b.read()
			})
			b.ok(b.n.Sync(b.Context()))
			b.want(get(b.n, "k:new") == 0, "the full node has accepted a new key")
		},
		"a value changes and changes back": func(b briefState) {
			b.put("k:old", 2, nil)
			b.read()
			b.put("k:old", 1, nil)
		},
		"a value cannot be decoded for a while": func(b briefState) {
			b.put("k:old", -1, nil)
			b.read()
			b.put("k:old", 1, nil)
		},
		"a key is deleted and restored": func(b briefState) {
			b.delete("k:old", nil)
			b.read()
			b.put("k:old", 1, nil)
		},
		"a key expires while the node applies its refresh": func(b briefState) {
			isLate := make(chan struct{})
			release := make(chan struct{})
			b.clock.trap.Store(&clockTrap{callers: []string{"gossip.(*loop).handleCommand"}, f: func() {
				close(isLate)
				<-release
			}})
			b.put("k:old", 1, &gossip.WriteOptions{TTL: 24 * time.Hour, Version: time.Now().Add(time.Second), NoWait: true})
			<-isLate
			b.clock.advance(time.Hour)
			b.read()
			close(release)
		},
	}
}

// startBrief returns a briefState without its function read, and a View that omits negative numbers.
func startBrief(t *testing.T) (briefState, *gossip.View[[]byte]) {
	r, n, clock := startTrapped(t, func(cfg *gossip.Config) { cfg.Limits.Infos = briefLimit })
	b := briefState{race: r, n: n, clock: clock}
	b.put("wake", 0, nil)
	b.put("k:old", 1, &gossip.WriteOptions{TTL: time.Hour})
	b.ok(n.Sync(t.Context()))

	codec := gossip.Bytes()
	codec.Decode = func(value []byte) ([]byte, error) {
		if dec(value) < 0 {
			return nil, errors.New("negative number")
		}
		return value, nil
	}
	return b, must(gossip.NewKey("k", codec, nil).View(n.Gossip, nil))
}

// steadyVersion returns the version of v once its watch is active.
func (r *race) steadyVersion(v *gossip.View[[]byte]) (version uint64) {
	r.eventually("the watch is active", func() bool {
		version = v.Version()
		return v.Version() == version
	})
	return version
}

func TestViewVersionCountsQueuedWrite(t *testing.T) {
	b, v := startBrief(t)
	version := b.steadyVersion(v)
	b.whileLoopIsHeld(b.n, b.clock, func() {
		b.put("k:old", 2, queued())
		b.want(v.Version() > version, "the version is unchanged after a write")
	})
}

func TestViewVersionRisesAfterBriefState(t *testing.T) {
	for name, history := range briefStates() {
		t.Run(name, func(t *testing.T) {
			b, v := startBrief(t)
			version := b.steadyVersion(v)
			b.read = func() { viewContents(v) }
			history(b)
			b.eventually("the version has risen", func() bool { return v.Version() > version })
		})
	}
}

// The consumer is busy with a batch during the whole history. It then looks only at the entries that the batches list.
func TestViewChangesListBriefState(t *testing.T) {
	for name, history := range briefStates() {
		t.Run(name, func(t *testing.T) {
			b, v := startBrief(t)
			next, stop := iter.Pull(must(v.Changes(b.patient())))
			defer stop()
			next()

			var state map[string]int64
			b.read = func() { state = viewContents(v) }
			history(b)
			b.ok(b.n.Sync(t.Context()))

			for ok := true; ok && !maps.Equal(state, viewContents(v)); {
				var batch []string
				batch, ok = next()
				applyBatch(state, v, batch)
			}
			want := viewContents(v)
			b.want(maps.Equal(state, want), "the consumer has %d entries, and the View %d: %v", len(state), len(want), state)
		})
	}
}

func TestViewChangesListBriefKeyThatGetHasReturned(t *testing.T) {
	b, v := startBrief(t)
	next, stop := iter.Pull(must(v.Changes(b.patient())))
	defer stop()
	next()

	b.put("k:new", 1, nil)
	v.Get("new")
	b.delete("k:new", nil)
	b.put("k:old", 2, nil)
	batch, _ := next()
	b.want(slices.Equal(batch, []string{"new", "old"}), "the batch is %q, want new and old", batch)
}

// The consumer of Changes may read the entries by other means than the View.
func TestViewChangesYieldBatchAfterBriefKeyThatInfosHasReturned(t *testing.T) {
	b, v := startBrief(t)
	next, stop := iter.Pull(must(v.Changes(b.patient())))
	defer stop()
	next()

	b.put("k:new", 1, nil)
	contents(b.n)
	b.delete("k:new", nil)
	_, ok := next()
	b.want(ok, "no batch follows the deletion")
}

// The length of the next batch shows how many keys the node has kept for a consumer that has stalled.
func TestStalledConsumerOfChangesKeepsFewBriefKeys(t *testing.T) {
	const spare = 8192 // see View.Changes
	for _, tt := range []struct {
		name       string
		keys, most int64
		isRead     bool
	}{
		{name: "unread", keys: scaled(500), most: 1},
		{name: "read", keys: spare + scaled(1000), most: spare + 500, isRead: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, nodes := start(t, 1)
			n := nodes[0]
			v := viewOf(n)
			next, stop := iter.Pull(must(v.Changes(t.Context())))
			defer stop()
			next()

			for i := range tt.keys {
				r.ok(n.Put(t.Context(), key(i), nil, queued()))
				if tt.isRead {
					v.Get(key(i)[len("k:"):])
				}
				r.ok(n.Delete(t.Context(), key(i), mixed(i)))
			}
			r.ok(n.Put(t.Context(), "k:last", nil, nil))
			batch, _ := next()
			count := int64(len(batch))
			r.want(0 < count && count <= tt.most, "the batch lists %d of %d keys, want 1 to %d", count, tt.keys, tt.most)
		})
	}
}

// The consumer restores a missing entry after each batch. If each refusal caused a batch, it would never rest.
func TestRefusedWriteThatNobodyHasReadCausesNoBatch(t *testing.T) {
	inBubble(t, func(r *race) {
		n := r.nodes(1, grapevine.Config{Configure: func(cfg *gossip.Config) { cfg.Limits.Infos = briefLimit }})[0]
		for i := range briefLimit {
			_ = n.AddInfo(fmt.Sprint("pad:", i), nil, 0) // the node refuses the last of these
		}
		r.ok(n.Sync(r.Context()))

		v := viewOf(n)
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		attempts := 0
		for range must(v.Changes(ctx)) {
			_, exists := v.Get("mine")
			err := n.Put(ctx, "k:mine", nil, nil)
			r.want(!exists && errors.Is(err, gossip.ErrLimit), "Put = %v on a full node, want ErrLimit", err)
			attempts++
			if attempts == 100 {
				break
			}
		}
		r.want(attempts == 1, "the consumer has tried %d times, want 1", attempts)
	})
}
