package persist_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A failover has lost a deletion, and the application repeats it, which changes nothing in the core.
func TestRepeatedWriteWhileChecksFail(t *testing.T) {
	for _, methods := range [][]string{{"List"}, {"List", "Get"}} {
		t.Run(fmt.Sprint(methods), func(t *testing.T) {
			withHost(t, func(h *host) {
				h.seed("k=1")
				store := &unreliableDisk{limitedDisk: limitedDisk{&h.disk, math.MaxInt}, faults: map[string]fault{}, callsLeft: math.MaxInt}
				h.cfg.Store = store
				h.start()
				defer h.stop()
				h.pass(5 * time.Minute)
				replica := maps.Clone(h.values)
				h.confirm(t, "k deleted", time.Second)
				h.values, h.released = replica, nil
				for _, method := range methods {
					store.faults[method] = fault{count: 6}
				}
				h.Entries.Doubt()
				h.Entries.Await(2)
				for i := 0; len(h.released) == 0 && i < 3000; i++ {
					h.pass(100 * time.Millisecond)
				}
				h.want("completed calls", h.released, []int{2})
				if _, recs := h.open(h.clone()); describe(recs) == "k=1" {
					t.Error("the deletion is confirmed, but not stored")
				}
			})
		})
	}
}

// quietHistory returns a started history without a quota or faults, whose store has k0.
func quietHistory(h *host) *history {
	y := &history{root: h, rand: rand.New(rand.NewPCG(1, 0)), keys: 1, valueSize: 10, deleted: versions{}, instances: 10}
	y.store = &unreliableDisk{limitedDisk: limitedDisk{&h.disk, math.MaxInt}}
	h.seedRecords(y.newRecord("k0", false))
	y.start()
	y.pass(5 * time.Minute)
	return y
}

func (y *history) writeStored(key string, isDeletion bool) {
	y.apply(y.newRecord(key, isDeletion), false)
	y.await()
	y.pass(10 * time.Millisecond)
}

// wantConfirmedDeletion repeats the deletion of k0, and checks a copy of the store as soon as that is confirmed.
func (y *history) wantConfirmedDeletion(t *testing.T) {
	y.confirmed = nil
	y.await()
	y.checkOnceConfirmed(t)
}

func (y *history) checkOnceConfirmed(t *testing.T) {
	for i := 0; len(y.confirmed) == 0 && i < 3000; i++ {
		y.pass(100 * time.Millisecond)
	}
	if len(y.confirmed) == 0 {
		t.Fatal("never confirmed")
	}
	y.check()
}

// No call fails. The failover loses the deletion of another process, but not the last segment of this one.
func TestRepeatedDeletionOfOtherProcess(t *testing.T) {
	withHost(t, func(h *host) {
		y := quietHistory(h)
		defer func() { y.node.stop() }()
		for i := range 50 {
			y.writeStored(fmt.Sprint("k", i+1), false)
		}
		y.pass(20 * time.Second)
		replica := maps.Clone(h.values)
		db := infodb.New(y.store, infodb.Owner{Node: self}, h.cfg.Timers, persist.DBClock{Runner: h.cfg.Jobs})
		if _, err := db.Load(t.Context(), 99); err != nil {
			t.Fatal(err)
		}
		if err := db.Append(t.Context(), infodb.Note{Cluster: "test"}, []*core.Record{y.newRecord("k0", true)}); err != nil {
			t.Fatal(err)
		}
		y.await() // this check merges the deletion
		y.pass(100 * time.Millisecond)
		if y.held["k0"] != y.deleted["k0"] {
			t.Fatal("not merged")
		}
		h.values, y.steps = replica, nil
		y.wantConfirmedDeletion(t)
	})
}

// The List of one check fails (three attempts), every Get works, and the batch has an unrelated change.
func TestRepeatedDeletionBesideChange(t *testing.T) {
	withHost(t, func(h *host) {
		y := quietHistory(h)
		defer func() { y.node.stop() }()
		replica := maps.Clone(h.values)
		y.writeStored("k0", true)
		y.pass(2 * time.Second)
		h.values = replica
		y.store.faults["List"] = fault{count: 3}
		y.apply(y.newRecord("k1", false), false)
		y.wantConfirmedDeletion(t)
	})
}

// The repetition and the wait for it are separate commands, and a write that no call awaits runs between them. Every Get works.
func TestRepeatedDeletionAwaitedLater(t *testing.T) {
	withHost(t, func(h *host) {
		y := quietHistory(h)
		defer func() { y.node.stop() }()
		replica := maps.Clone(h.values)
		y.writeStored("k0", true)
		y.pass(2 * time.Second)
		h.values, y.confirmed = replica, nil
		y.store.faults["List"] = fault{count: 3}
		y.apply(y.newRecord("k1", false), false)
		y.node.Entries.Doubt()
		for !y.store.hasFailedRead.Load() { // until the delayed write of k1
			y.pass(100 * time.Millisecond)
		}
		if y.awaited[99] = maps.Clone(y.held); !y.node.Entries.Await(99) {
			y.confirm(99)
		}
		y.checkOnceConfirmed(t)
	})
}

// The failover comes between the check and the Put of another write, so the store has this run's last segment, but not the one before.
func TestRepeatedDeletionBehindIntactSegment(t *testing.T) {
	for _, failedLists := range []int{0, 9} {
		t.Run(fmt.Sprint(failedLists, " failed calls of List"), func(t *testing.T) {
			withHost(t, func(h *host) {
				y := quietHistory(h)
				defer func() { y.node.stop() }()
				for i := range 200 {
					y.writeStored(fmt.Sprint("k", i+1), false)
				}
				y.pass(20 * time.Second)
				before := maps.Clone(h.values)
				y.writeStored("k0", true)
				lost := maps.Clone(h.values)
				rec := y.newRecord("k1", false)
				y.apply(rec, false)
				y.awaitChanges([]*core.Record{rec})
				y.pass(10 * time.Millisecond)
				maps.DeleteFunc(h.values, func(key string, _ []byte) bool { return lost[key] != nil && before[key] == nil })

				if failedLists > 0 {
					y.store.faults["List"] = fault{count: failedLists}
					y.pass(time.Second)
					y.apply(y.newRecord("k2", false), false)
				}
				y.wantConfirmedDeletion(t)
			})
		})
	}
}

// A rewrite is due because of a clock step, List fails, and a call waits after a repeated write. Other changes must still reach the store.
func TestChangesAreStoredWhileRewriteWaitsForList(t *testing.T) {
	withHost(t, func(h *host) {
		y := quietHistory(h)
		defer y.node.stop()
		y.store.faults["List"] = fault{count: math.MaxInt}
		y.node.setClock(5 * time.Second)
		y.apply(y.newRecord("k1", false), false)
		y.await()
		y.pass(time.Minute)
		if _, recs := h.open(h.clone()); len(recs) != 2 {
			t.Errorf("a minute after the write of k1, the store has %s", describe(recs))
		}
	})
}

// So many changes are pending that the tombstone of k0, which the core has dropped, is left to a rewrite. List fails at first, and
// then Put does.
func TestDroppedTombstoneDuringListOutage(t *testing.T) {
	shortrun.Skip(t, "overflows the pending changes")
	withHost(t, func(h *host) {
		y := quietHistory(h)
		defer func() { y.node.stop() }()
		y.store.faults["List"] = fault{count: math.MaxInt}
		y.apply(y.newRecord("k0", true), false)
		delete(y.node.held, "k0")
		y.node.core = nil
		for i := range 1 << 16 {
			y.apply(y.newRecord(fmt.Sprint("k", i+1), false), false)
		}
		y.await()
		y.pass(5 * time.Second)
		if len(y.confirmed) > 0 {
			t.Fatal("confirmed while List fails")
		}
		y.store.mu.Lock()
		y.store.faults = map[string]fault{"Put": {count: 3}}
		y.store.mu.Unlock()
		for i := 0; len(y.confirmed) == 0 && i < 3000; i++ {
			y.pass(100 * time.Millisecond)
		}
		if len(y.confirmed) == 0 {
			t.Fatal("never confirmed")
		}
		_, recs := h.open(h.clone())
		for _, rec := range recs {
			if rec.Key() == "k0" && rec.Value() != "" {
				t.Error("the deletion of k0 is confirmed, but a start finds its value")
			}
		}
	})
}
