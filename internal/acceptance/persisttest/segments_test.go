package persisttest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// TestWriteAmplificationIsBounded makes small, frequent changes on a node that persists 20 MB. Each change may cost
// at most twice its size plus 4 KiB, and the number of segments must stay small.
func TestWriteAmplificationIsBounded(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	for _, tt := range []struct{ size, keys int }{{10, 600}, {20_000, 600}, {20_000, 25}, {20_000, 12}} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			db := newDatabase(nil)
			store := db.Connect(nil, nil)
			g := start(t, nodetest.PersistentConfig(net, 1, store))
			nodetest.WaitCaughtUp(t, g)
			const large, changes = 20, 600
			for i := range large {
				mustAdd(t, g, fmt.Sprint("kept:large:", i), strings.Repeat(".", 1_000_000))
			}
			pass(2 * time.Second)
			before := db.Stats().BytesWritten
			for i := range changes {
				mustAdd(t, g, fmt.Sprint("kept:", i%tt.keys), fmt.Sprint(i, strings.Repeat(".", tt.size)))
				pass(2 * time.Second)
			}
			written := int(db.Stats().BytesWritten - before)
			if most := changes * (2*tt.size + 4<<10); written > most {
				t.Errorf("%d changes of %d bytes to %d keys write %d bytes, want at most %d",
					changes, tt.size, tt.keys, written, most)
			}
			pass(cleanupTime)
			if most := large + 64 + changes*tt.size>>18 + 10; db.Stats().Keys > most {
				t.Errorf("after %d changes of %d bytes to %d keys, the store has %d values, want at most %d",
					changes, tt.size, tt.keys, db.Stats().Keys, most)
			}
		})
	}
}

// TestCrashWhileMergingSegments simulates a crash after each write up to a merge of small segments, and at each of the deletions that follow.
// No persisted entry may be lost, and an expired entry must stay expired even though the clock was set back.
func TestCrashWhileMergingSegments(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		db := newDatabase(nil)
		var crashes []map[string]string
		store := dumpingBeforeDeletes(db, &crashes)
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, store))
		nodetest.WaitCaughtUp(t, g)
		nodetest.Must(t, g.AddInfo("kept:short", []byte("v"), 10*time.Second))
		const changes = 70
		wantAfterCrash := func(values map[string]string, last int) {
			cfg := nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, storeWith(values))
			cfg.Clock = nodetest.NewWallClock(-time.Hour)
			g, stop := startStop(t, cfg)
			if got, want := nodetest.CountInfos(g, "kept:"), last+2; got != want {
				t.Errorf("after a crash at change %d, the node has %d entries, want %d", last, got, want)
			}
			wantInfo(t, g, "kept:last", fmt.Sprint(last))
			wantInfo(t, g, "kept:short", "")
			mustStop(t, stop)
		}
		for i := range changes {
			mustAdd(t, g, fmt.Sprint("kept:", i), "v")
			mustAdd(t, g, "kept:last", fmt.Sprint(i))
			nodetest.Must(t, g.WaitStored(t.Context()))
			pass(500 * time.Millisecond)
			if i > 55 {
				crashes = nil
				wantAfterCrash(db.Dump(), i)
			}
		}
		pass(cleanupTime)
		mustStop(t, stop)
		if len(crashes) < 10 {
			t.Errorf("%d segments were deleted, want at least 10", len(crashes))
		}
		for _, values := range crashes {
			wantAfterCrash(values, changes-1)
		}
	})
}

// TestTombstonesKeepAgingInMergedSegments merges segments many hours after 50 deletions of ephemeral entries. After a restart,
// the node must garbage-collect the tombstones when their retention ends. A crash during the merge must not make it do so early.
func TestTombstonesKeepAgingInMergedSegments(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		db := newDatabase(nil)
		var crashes []map[string]string
		store := dumpingBeforeDeletes(db, &crashes)
		const retention = 24 * time.Hour
		configure := func(s storage.Store) gossip.Config {
			cfg := withSlowTimers(nodetest.PersistentConfig(net, 1, s))
			cfg.Timers.TombstoneTTL = retention / 30
			return cfg
		}
		g, stop := startStop(t, configure(store))
		nodetest.WaitCaughtUp(t, g)
		began := time.Now()
		const deletions = 50
		for i := range deletions {
			nodetest.Must(t, g.Put(t.Context(), fmt.Sprint("kept:", i), nil, &gossip.WriteOptions{Ephemeral: true, TTL: retention}))
			nodetest.MustDelete(t, g, fmt.Sprint("kept:", i))
		}
		for time.Since(began) < 16*time.Hour {
			mustAdd(t, g, "kept:last", "v")
			pass(16 * time.Minute)
		}
		mustStop(t, stop)
		if len(crashes) == 0 {
			t.Fatal("the node merged no segments")
		}
		for i, values := range crashes {
			g, stop := startStop(t, configure(storeWith(values)))
			if n := g.Status().Deletions; n < deletions {
				t.Errorf("after a crash at step %d, the node has %d tombstones, want %d", i, n, deletions)
			}
			mustStop(t, stop)
		}
		g = start(t, configure(store))
		pass(time.Hour)
		if n := g.Status().Deletions; n < deletions {
			t.Errorf("after 17 hours, the node has %d tombstones, want %d", n, deletions)
		}
		pass(12 * time.Hour)
		if n := g.Status().Deletions; n >= deletions {
			t.Errorf("after 30 hours, the node still has %d tombstones", n)
		}
	})
}

// TestLostSegmentIsWrittenAgain removes a segment from the Store of a running node. The node must notice, and persist the
// entries again, even if its first attempt fails.
func TestLostSegmentIsWrittenAgain(t *testing.T) {
	for _, fails := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var failsOnce atomic.Bool
			store := interceptSegments(new(storage.Memory), func(method, _ string) error {
				if method == "Put" && failsOnce.Swap(false) {
					return errors.New("disk full")
				}
				return nil
			})
			g, stop := startStop(t, nodetest.PersistentConfig(net, 1, store))
			nodetest.WaitCaughtUp(t, g)
			const changes = 100
			for i := range changes {
				mustAdd(t, g, fmt.Sprint("kept:", i), "v")
				pass(2 * time.Second)
				if i == 10 {
					nodetest.Must(t, store.Delete(t.Context(), segmentWith(t, store, "kept:5")))
					failsOnce.Store(fails)
				}
			}
			mustStop(t, stop)
			if n := g.Stats().StoreErrors; n == 0 || n > 2 {
				t.Errorf("%d store errors, want one, and at most one more if a write fails: %t", n, fails)
			}
			cfg := nodetest.PersistentConfig(net, 1, store)
			log := nodetest.RecordLog(&cfg)
			if n := nodetest.CountInfos(start(t, cfg), "kept:"); n != changes || log.Count("skipped unreadable persisted entries") > 0 {
				t.Errorf("after a restart, the node has %d entries, want %d. Its log:\n%s", n, changes, log)
			}
		})
	}
}

// TestFailedWriteLeavesNoStaleSegments fails a write after some of its segments, and shrinks the values before the
// retry. No segment with the large values may outlast the next checkpoint.
func TestFailedWriteLeavesNoStaleSegments(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var untilFailure atomic.Int64
		store := interceptSegments(new(storage.Memory), func(method, _ string) error {
			if method == "Put" && untilFailure.Add(-1) == 0 {
				return errors.New("disk full")
			}
			return nil
		})
		g := start(t, nodetest.PersistentConfig(net, 1, store))
		nodetest.WaitCaughtUp(t, g)
		pass(5 * time.Second)
		untilFailure.Store(4)
		for i := range 5 {
			mustAdd(t, g, fmt.Sprint("kept:", i), strings.Repeat(".", 900_000))
		}
		pass(1100 * time.Millisecond)
		for i := range 5 {
			mustAdd(t, g, fmt.Sprint("kept:", i), "v")
		}
		pass(time.Hour)
		if n := g.Stats().StoreErrors; n != 1 {
			t.Errorf("%d writes have failed, want 1", n)
		}
		for key, value := range storedValues(t, store, "") {
			if len(value) > 10_000 {
				t.Errorf("the store has %d bytes under %s", len(value), key)
			}
		}
	})
}

// TestStoreStaysSmallAfterManyDeletions restarts a node that has persisted more tombstones than Limits.Infos, and
// then overwrites the same keys many times. The size of the Store must stay bounded.
func TestStoreStaysSmallAfterManyDeletions(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		db := newDatabase(nil)
		store := db.Connect(nil, nil)
		begin := func() (*gossip.Gossip, func() error) {
			cfg := nodetest.PersistentConfig(net, 1, store)
			cfg.Limits.Infos = 40
			return startStop(t, cfg)
		}
		g, stop := begin()
		for i := range 60 {
			mustAdd(t, g, fmt.Sprint("kept:", i), "v")
			nodetest.MustDelete(t, g, fmt.Sprint("kept:", i))
		}
		mustStop(t, stop)
		g, stop = begin()
		nodetest.WaitCaughtUp(t, g)
		const keys, length = 20, 200_000
		for i := range 10 * keys {
			mustAdd(t, g, fmt.Sprint("kept:large:", i%keys), fmt.Sprint(i, strings.Repeat(".", length)))
			pass(2 * time.Second)
		}
		pass(cleanupTime)
		mustStop(t, stop)
		size := db.Stats().Bytes
		if holds := keys * length; size > 3*(holds+1<<20) {
			t.Errorf("the Store has %d bytes in the end, for %d that the node holds", size, holds)
		}
	})
}

// TestPersistedTombstonesAreBounded deletes far more entries than a node may hold, and then forces a full rewrite
// of the Store. Only the tombstones that the node still has may be written.
func TestPersistedTombstonesAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		db := newDatabase(nil)
		store := db.Connect(nil, nil)
		cfg := nodetest.PersistentConfig(net, 1, store)
		cfg.Limits.Infos = 40
		g, stop := startStop(t, cfg)
		pass(time.Second) // a key that is live at the start would leave an exposed tombstone
		for i := range 2000 {
			mustAdd(t, g, fmt.Sprint("kept:", i), "v")
			nodetest.MustDelete(t, g, fmt.Sprint("kept:", i))
		}
		pass(5 * time.Second)
		db.Restore(nil)
		mustStop(t, stop)
		deletions := 0
		for _, value := range db.Dump() {
			deletions += strings.Count(value, "kept:")
		}
		if deletions != 50 {
			t.Errorf("the Store has %d tombstones, want 50, which is Limits.Infos and a quarter", deletions)
		}
	})
}
