package persisttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// aloneConfig returns the configuration of a node with the given name, on a network of its own.
func aloneConfig(name string, keepsID bool, store storage.Store) gossip.Config {
	cfg := nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), gossip.MakeNodeID(name), store)
	cfg.Name, cfg.KeepNodeID = name, keepsID
	if keepsID {
		cfg.NodeID = 0
	}
	return cfg
}

// A sharing is the fault of one run of TestSecondNodeAtEveryCall: node b writes to the store of node a.
type sharing struct {
	at      int  // the call of node a before which node b first writes
	keepsID bool // whether the nodes use KeepNodeID
	isBlind bool // whether node b writes only once, and without a check
}

// A sharingResult says what went wrong in one run.
type sharingResult struct {
	isReached        bool
	confirmedForeign bool // a node has confirmed a write that began while the index was the other node's
	lostConfirmed    bool
}

// play starts both nodes with the empty store, and lets them write in turns once the fault has begun.
func (f sharing) play(t *testing.T, h history) (r sharingResult) {
	bubble(t, func(t *testing.T, _ *gossiptest.Network) {
		store, confirmed := newJournalStore(), map[string]string{}
		put := func(g *gossip.Gossip, name, key, value string) {
			owner := store.index().Name
			delete(confirmed, key)
			if putStored(g, key, value) == nil {
				confirmed[key] = value
				r.confirmedForeign = r.confirmedForeign || owner != "" && owner != name
			}
		}

		var writeB func(n int)
		stopB := func() error { return nil }
		if f.isBlind {
			db := infodb.New(store, infodb.Owner{Node: uint64(aloneConfig("b", f.keepsID, nil).NodeID), Name: "b"}, core.Timers{})
			now := core.Now{Mono: 1, Wall: time.Now().UnixNano()}
			nodetest.Must(t, db.Open(t.Context()))
			db.Read(t.Context(), now)
			writeB = func(n int) {
				if n == 0 {
					_ = db.Write(t.Context(), now, "", 0, nil, false)
				}
			}
		} else {
			var b *gossip.Gossip
			b, stopB = startStop(t, aloneConfig("b", f.keepsID, store))
			nodetest.WaitCaughtUp(t, b)
			writeB = func(n int) { put(b, "b", fmt.Sprint("kept:b", n), "v") }
		}

		calls, isWriting := 0, false
		a, stopA := startStop(t, aloneConfig("a", f.keepsID, hookedStore{store, func(string, string) error {
			if isWriting {
				calls++
				if calls-1 == f.at {
					r.isReached = true
					writeB(0)
				}
			}
			return nil
		}}))
		nodetest.WaitCaughtUp(t, a)
		isWriting = true
		for write, turns := 0, 0; write < h.to && !r.isReached || r.isReached && turns < 4; write++ {
			key, value := h.entry(write)
			put(a, "a", key, value)
			pass(time.Second)
			if r.isReached {
				turns++
				writeB(turns)
			}
		}
		isWriting = false
		_, _ = stopA(), stopB() // the node that has lost the store returns an error
		r.lostConfirmed = len(store.missing(confirmed)) > 0
	})
	return r
}

// TestSecondNodeAtEveryCall lets a second node write before every call of the store. No node may confirm a write that began
// while the store had the other's index. The check is no lock, so the test excuses the loss of a confirmed write if the second
// node does not check, or if it writes before the first has stored an index.
func TestSecondNodeAtEveryCall(t *testing.T) {
	const callsUpToIndex = 3 // Get the index, Put a chunk, Put the index
	for _, f := range []sharing{{}, {keepsID: true}, {isBlind: true}, {isBlind: true, keepsID: true}} {
		runs, lossy := 0, 0
		for _, h := range []history{rewrites, growingIndex} {
			for f.at = 0; f.at < 8 || !testing.Short(); f.at++ {
				r := f.play(t, h)
				if !r.isReached {
					break
				}
				runs++
				if r.lostConfirmed {
					lossy++
				}
				if r.confirmedForeign || r.lostConfirmed && !f.isBlind && f.at >= callsUpToIndex {
					t.Errorf("%s, %+v: %+v", h.name, f, r)
				}
			}
		}
		t.Logf("keepsID=%t, isBlind=%t: %d runs, of which %d have lost a confirmed write", f.keepsID, f.isBlind, runs, lossy)
	}
}

// TestSharedStoreIsReported checks what the node that finds the other's index says, and that it recovers once the store is its own.
func TestSharedStoreIsReported(t *testing.T) {
	for _, keepsID := range []bool{false, true} {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			cfg := aloneConfig("b", keepsID, store)
			cfg.Timers.TombstoneTTL = 48 * time.Minute // a checkpoint every minute
			log := nodetest.RecordLog(&cfg)
			b := start(t, cfg)
			a, stopA := startStop(t, aloneConfig("a", keepsID, store))
			want := fill(t, a, growingIndex, 10)

			pass(70 * time.Second)
			if err := b.WaitStored(within(t, time.Second)); !errors.Is(err, gossip.ErrOtherStore) {
				t.Errorf("WaitStored after a checkpoint has found the other's index = %v, want ErrOtherStore", err)
			}
			if err := putStored(b, "kept:b", "v"); !errors.Is(err, gossip.ErrOtherStore) || !strings.Contains(err.Error(), `"a"`) {
				t.Errorf("Put with Stored = %v, want ErrOtherStore with the other's name", err)
			}
			if err := b.Status().StoreError; !errors.Is(err, gossip.ErrOtherStore) || len(log.Records("", slog.LevelError)) == 0 {
				t.Errorf("StoreError = %v, want ErrOtherStore, and an error in the log:\n%s", err, log)
			}
			mustStop(t, stopA)
			if missing := store.missing(want); len(missing) > 0 || a.Stats().StoreErrors > 0 {
				t.Errorf("the first node has lost %v, and has had %d errors", missing, a.Stats().StoreErrors)
			}

			store.undo(func(int, change) bool { return true })
			pass(3 * time.Minute)
			if got, err := store.afterCrash()["kept:b"], b.Status().StoreError; got != "v" || err != nil {
				t.Errorf("after the other's keys were deleted, the store has %q, and StoreError = %v; want v and nil", got, err)
			}
		})
	}
}

// TestRenamedNode starts node b with KeepNodeID on the store of node a, which b takes for its previous run.
func TestRenamedNode(t *testing.T) {
	t.Run("takes over a late index", func(t *testing.T) {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			a, stop := startStop(t, aloneConfig("a", true, store))
			fill(t, a, growingIndex, 3)
			mustStop(t, stop)
			b := start(t, aloneConfig("b", true, store))
			index, err := store.Get(t.Context(), "gossip.infos")
			nodetest.Must(t, err)
			late := strings.Replace(string(index), `"name":"a"`, `"name":"between"`, 1)
			nodetest.Must(t, store.Put(t.Context(), "gossip.infos", []byte(late)))
			if err := putStored(b, "kept:b", "v"); err != nil || b.Stats().StoreErrors > 0 {
				t.Errorf("Put with Stored = %v, after %d errors; want nil and none", err, b.Stats().StoreErrors)
			}
		})
	})
	t.Run("takes over a late index that covers more chunks", func(t *testing.T) {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			var late []byte
			var fails atomic.Bool
			failing := &gossipfake.Store{Base: store, PutFunc: func(ctx context.Context, key string, value []byte) error {
				if !fails.Load() || key != "gossip.infos" {
					return store.Put(ctx, key, value)
				}
				if late == nil {
					late = slices.Clone(value)
				}
				return errors.New("timeout")
			}}
			a, stop := startStop(t, aloneConfig("a", true, failing))
			fill(t, a, growingIndex, 9)
			fails.Store(true)
			_, _ = putStored(a, "kept:a", "v"), stop() // both fail to extend the index

			b := start(t, aloneConfig("b", true, failing))
			nodetest.Must(t, store.Put(t.Context(), "gossip.infos", late))
			fails.Store(false)
			if err := putStored(b, "kept:b", "v"); err != nil || b.Stats().StoreErrors > 0 {
				t.Errorf("Put with Stored = %v, after %d errors; want nil and none", err, b.Stats().StoreErrors)
			}
		})
	})
	t.Run("takes over a late index whose chunks are gone", func(t *testing.T) {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			b := start(t, aloneConfig("b", true, store))
			nodetest.Must(t, store.Put(t.Context(), "gossip.infos", []byte(`{"version":1,"name":"a","first":1,"next":10}`)))
			nodetest.Must(t, putStored(b, "kept:b", "v"))
		})
	})
	t.Run("yields to a node that has started on the emptied store", func(t *testing.T) {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			b, stop := startStop(t, aloneConfig("b", true, store))
			fill(t, b, rewrites, rewrites.to) // moves the log away from the first chunks
			mustStop(t, stop)
			b, stop = startStop(t, aloneConfig("b", true, store))
			store.undo(func(int, change) bool { return true })
			want := fill(t, start(t, aloneConfig("a", true, store)), growingIndex, 3)
			if err := putStored(b, "kept:b", "v"); !errors.Is(err, gossip.ErrOtherStore) {
				t.Errorf("Put with Stored = %v, want ErrOtherStore", err)
			}
			_ = stop() // it fails for the same reason
			if missing := store.missing(want); len(missing) > 0 {
				t.Errorf("the other node has lost %v", missing)
			}
		})
	})
	t.Run("yields to a node that still writes", func(t *testing.T) {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			a := start(t, aloneConfig("a", true, store))
			fill(t, a, growingIndex, 3)
			b, stop := startStop(t, aloneConfig("b", true, store))
			want := fill(t, a, growingIndex, 20)
			if err := putStored(b, "kept:b", "v"); !errors.Is(err, gossip.ErrOtherStore) {
				t.Errorf("Put with Stored = %v, want ErrOtherStore", err)
			}
			if err := stop(); !errors.Is(err, gossip.ErrOtherStore) {
				t.Errorf("stop = %v, want ErrOtherStore", err)
			}
			if missing := store.missing(want); len(missing) > 0 {
				t.Errorf("the first node has lost %v", missing)
			}
		})
	})
}

// TestIdleProcessYields lets a second process use the store while the first is idle, as in an update whose pods overlap. The first
// must not take the changes for a loss, and replace them with its older entries.
func TestIdleProcessYields(t *testing.T) {
	for _, tt := range []struct {
		name       string
		successor  string
		h          history
		writes     int
		isUnfenced bool // whether the first process has restarted, and so has not written the index yet
	}{
		{name: "rewrite", successor: "a", h: rewrites, writes: 14},
		{name: "rewrite, after a restart", successor: "a", h: rewrites, writes: 14, isUnfenced: true},
		{name: "merge", successor: "a", h: merge, writes: 6},
		{name: "merge under another name, after a restart", successor: "b", h: merge, writes: 6, isUnfenced: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, _ *gossiptest.Network) {
				store := newJournalStore()
				first, stop := startStop(t, aloneConfig("a", true, store))
				fill(t, first, growingIndex, max(tt.h.from, 3))
				if tt.isUnfenced {
					mustStop(t, stop)
					_, stop = startStop(t, aloneConfig("a", true, store))
				}
				pass(time.Second)
				second, stopSecond := startStop(t, aloneConfig(tt.successor, true, store))
				later := history{key: func(write int) int { return 100 + tt.h.key(write) }, size: tt.h.size}
				fill(t, second, later, tt.writes)
				nodetest.Must(t, second.Delete(t.Context(), "kept:0", nil))
				mustStop(t, stopSecond)

				want := store.afterCrash()
				if err := stop(); !errors.Is(err, gossip.ErrOtherStore) {
					t.Errorf("stop of the first process = %v, want ErrOtherStore", err)
				}
				if got := store.afterCrash(); !maps.Equal(got, want) {
					t.Errorf("the first process has changed the store from %d to %d entries", len(want), len(got))
				}
			})
		})
	}
}

// TestIdleProcessKeepsEntriesOfSuccessor covers the cases in which the idle process finds its own index, or none, and so may append
// a chunk before it notices the other's merge.
func TestIdleProcessKeepsEntriesOfSuccessor(t *testing.T) {
	for _, tt := range []struct {
		name         string
		hasTombstone bool          // whether the first process has a deletion, which makes it write when it stops
		idle         time.Duration // after the successor has stopped
		unreadable   []string      // the keys whose first read after that fails
		rewrites     bool          // whether the successor also rewrites the log
	}{
		{name: "last write", hasTombstone: true},
		{name: "checkpoint", idle: 31 * time.Minute},
		{name: "failed read of a chunk", unreadable: []string{"gossip.infos.4"}},
		{name: "failed read of the index", unreadable: []string{"gossip.infos", "gossip.infos.copy"}, rewrites: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, _ *gossiptest.Network) {
				store := newJournalStore()
				var unreadable sync.Map
				first, stop := startStop(t, aloneConfig("a", false, hookedStore{store, func(method, key string) error {
					if _, fails := unreadable.LoadAndDelete(key); fails {
						return errors.New("timeout")
					}
					return nil
				}}))
				if tt.hasTombstone {
					fill(t, first, merge, 123)
					nodetest.Must(t, first.Delete(t.Context(), "kept:59", &gossip.WriteOptions{Stored: true}))
				} else {
					fill(t, first, merge, 124) // the second merge, which is the successor's, leaves the index as it was
				}

				second, stopSecond := startStop(t, aloneConfig("a", false, store))
				nodetest.Must(t, second.Delete(t.Context(), "kept:0", &gossip.WriteOptions{Stored: true}))
				want := fill(t, second, history{key: func(write int) int { return 200 + write }, size: merge.size}, 4)
				for i := 0; tt.rewrites && i < 80; i++ {
					nodetest.Must(t, putStored(second, "kept:large", strings.Repeat("v", 30_000+i)))
				}
				mustStop(t, stopSecond)

				for _, key := range tt.unreadable {
					unreadable.Store(key, true)
				}
				pass(tt.idle)
				_ = stop() // it cannot notice the successor if it cannot read the index
				if missing := store.missing(want); len(missing) > 0 {
					t.Errorf("the successor has lost %v", missing)
				}
				if _, ok := store.afterCrash()["kept:0"]; ok {
					t.Error("the entry that the successor has deleted is back")
				}
			})
		})
	}
}

// TestLateIndexAfterClockWasSetBack lets an index of the previous run arrive after a start that could not read the chunk that
// it covers. That chunk seems to come from the future, but is no sign of another process.
func TestLateIndexAfterClockWasSetBack(t *testing.T) {
	t.Run("same name", func(t *testing.T) { lateIndexAfterClockWasSetBack(t, "a", "a", "a") })
	t.Run("new name in each run", func(t *testing.T) { lateIndexAfterClockWasSetBack(t, "a", "b", "c") })
}

func lateIndexAfterClockWasSetBack(t *testing.T, first, second, third string) {
	bubble(t, func(t *testing.T, _ *gossiptest.Network) {
		store := newJournalStore()
		var late []byte
		var writesFail, readFails atomic.Bool
		failing := &gossipfake.Store{
			GetFunc: func(ctx context.Context, key string) ([]byte, error) {
				if key == "gossip.infos.10" && readFails.Swap(false) {
					return nil, errors.New("timeout")
				}
				return store.Get(ctx, key)
			},
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				if writesFail.Load() && key == "gossip.infos" && late == nil {
					late = slices.Clone(value)
				}
				if writesFail.Load() && late != nil {
					return errors.New("timeout")
				}
				return store.Put(ctx, key, value)
			},
		}
		failing.DeleteFunc = func(ctx context.Context, key string) error { return failing.PutFunc(ctx, key, nil) }
		g, stop := startStop(t, aloneConfig(first, true, store))
		fill(t, g, growingIndex, 9)
		mustStop(t, stop)
		ahead := aloneConfig(second, true, failing)
		ahead.Clock = clock.From(func() time.Time { return time.Now().Add(time.Hour) }, time.AfterFunc)
		g, stop = startStop(t, ahead)
		writesFail.Store(true)
		_, _ = putStored(g, "kept:a", "v"), stop() // both fail to extend the index

		readFails.Store(true)
		g = start(t, aloneConfig(third, true, failing))
		nodetest.Must(t, store.Put(t.Context(), "gossip.infos", late))
		writesFail.Store(false)
		nodetest.Must(t, putStored(g, "kept:b", "v"))
	})
}

// TestLossBesideLateMerge lets a merge of the previous run arrive late, after the clock was set back, and then loses the next chunk.
// The merged chunk is no sign of another process, so the node must repair the loss.
func TestLossBesideLateMerge(t *testing.T) {
	bubble(t, func(t *testing.T, _ *gossiptest.Network) {
		store, isMerge := newJournalStore(), false
		var late []byte
		ahead := aloneConfig("a", false, &gossipfake.Store{Base: store, PutFunc: func(ctx context.Context, key string, value []byte) error {
			if key == "gossip.infos.1" && isMerge {
				late = slices.Clone(value)
				return errors.New("timeout")
			}
			isMerge = isMerge || key == "gossip.infos.2"
			return store.Put(ctx, key, value)
		}})
		ahead.Clock = clock.From(func() time.Time { return time.Now().Add(5 * time.Hour) }, time.AfterFunc)
		g, stop := startStop(t, ahead)
		want := fill(t, g, merge, merge.to)
		mustStop(t, stop)
		if late == nil {
			t.Fatal("the node has not merged its chunks")
		}

		_, stop = startStop(t, aloneConfig("a", false, store))
		nodetest.Must(t, store.Put(t.Context(), "gossip.infos.1", late))
		nodetest.Must(t, store.Delete(t.Context(), "gossip.infos.2"))
		mustStop(t, stop)
		if missing := store.missing(want); len(missing) > 0 {
			t.Errorf("%v are missing", missing)
		}
	})
}

// TestForeignIndexBesideFailedRead fails the read of the copy, which must decide whose the primary index is.
func TestForeignIndexBesideFailedRead(t *testing.T) {
	bubble(t, func(t *testing.T, _ *gossiptest.Network) {
		store := newJournalStore()
		g, stop := startStop(t, aloneConfig("a", true, store))
		fill(t, g, growingIndex, 3)
		mustStop(t, stop)
		var fails atomic.Bool
		first, stop := startStop(t, aloneConfig("b", true, hookedStore{store, func(_, key string) error {
			if key == "gossip.infos.copy" && fails.Swap(false) {
				return errors.New("timeout")
			}
			return nil
		}}))
		fill(t, start(t, aloneConfig("a", true, store)), growingIndex, 20)
		fails.Store(true)
		if err := putStored(first, "kept:late", "v"); !errors.Is(err, gossip.ErrOtherStore) {
			t.Errorf("Put with Stored = %v, want ErrOtherStore", err)
		}
		_ = stop() // it fails for the same reason
	})
}

// TestTakeoverDuringOutage cuts a node off from its store before it has finished its start. Another node then takes the store over.
func TestTakeoverDuringOutage(t *testing.T) {
	for _, successor := range []string{"a", "b"} {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			store := newJournalStore()
			g, stop := startStop(t, aloneConfig("a", true, store))
			fill(t, g, growingIndex, 3)
			mustStop(t, stop)
			var hasStarted, isDown atomic.Bool
			first, stop := startStop(t, aloneConfig("a", true, hookedStore{store, func(_, key string) error {
				isLeftover := len(key) == len("gossip.infos.10")
				if isLeftover && !hasStarted.Load() || isDown.Load() && strings.HasPrefix(key, "gossip.infos") {
					return errors.New("timeout")
				}
				return nil
			}}))
			hasStarted.Store(true)
			isDown.Store(true)
			second, stopSecond := startStop(t, aloneConfig(successor, true, store))
			want := fill(t, second, growingIndex, 20)
			mustStop(t, stopSecond)

			isDown.Store(false)
			if err := putStored(first, "kept:late", "v"); !errors.Is(err, gossip.ErrOtherStore) {
				t.Errorf("successor %s: Put with Stored = %v, want ErrOtherStore", successor, err)
			}
			_ = stop() // it fails for the same reason
			if missing := store.missing(want); len(missing) > 0 {
				t.Errorf("successor %s has lost %v", successor, missing)
			}
		})
	}
}
