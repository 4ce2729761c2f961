package infodb

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// This file makes room in a full store. No error says that a store is full, and Put also fails during a failover, which is the worst
// time to delete garbage early. However often Put fails, garbage therefore waits for earlyDelay, unless the store has no replica.

const (
	// fullFor is how long the DB expects the store to be full.
	fullFor = 10 * time.Minute

	// retryInterval is the time between the attempts at a Put that waits for garbage.
	retryInterval = 2 * time.Second

	// The spare is a value without meaning, whose key ends in its size. It keeps the room for one step of a rewrite, and takes
	// 1/spareShare of the size of the entries until it is large enough for any step.
	sparePrefix = "gossip.spare."
	spareShare  = 12
)

// room is the state of a DB that concerns a full store.
type room struct {
	failures int   // the writes that have failed since the last one that has succeeded
	wasFull  bool  // whether a deletion has ever cured a Put
	fullAt   int64 // the monotonic time at which that last happened

	spares      []int // the sizes of the spares in the store, sorted; there is normally at most one
	spareAt     int64 // the monotonic time before which no spare is stored, because that has failed
	sizeAtCheck int   // the result of Size at the last Refresh
}

// isFull reports whether a deletion has recently cured a Put. That may be a coincidence, so it only makes the DB look for room sooner.
func (db *DB) isFull() bool { return db.wasFull && db.since(db.fullAt) < fullFor }

// MayBeFull reports whether a failure of a write with the given note may be due to a full store. Compact could then make room.
func (db *DB) MayBeFull(note Note) bool {
	return db.isFull() || db.failures > 1 || db.failures > 0 && note.IsFinal
}

// AppendToFull is like Append, for a store that may be full. It merges the tail, even in the room of the spare. That is cheap, and suffices
// if a few keys keep changing. hasRoom reports whether it has. Otherwise Compact must follow before appends fill the store for good.
func (db *DB) AppendToFull(ctx context.Context, note Note, recs []*core.Record) (isStored, hasRoom bool) {
	if db.problem != nil || db.unrepaired != nil || len(db.tail.ids) < 2 || sizeOf(recs) > db.tailSize/4 {
		return false, false
	}
	size := sizeOf(db.tail.with(recs))
	if size > db.chunkSize*3/4 || db.needsWholeSpare() && size > db.tail.size-db.chunkSize/512 { // the spare would not suffice, or not fit again
		return false, false
	}
	if db.mergeTail(ctx, note, recs, true) != nil {
		return false, false
	}
	if !note.IsFinal {
		db.restoreSpare(ctx)
	}
	return true, len(db.spares) > 0 || note.IsFinal
}

// RetryWithRoom makes room for a write of another key of the node, which has failed with err. It calls attempt after each try, and
// returns the last error, or nil if an attempt has succeeded. It waits for garbage if need be.
func (db *DB) RetryWithRoom(ctx context.Context, err error, attempt func() error) error {
	if db.problem != nil {
		return err
	}
	return db.retryWithRoom(ctx, err, true, true, attempt)
}

// retryWithRoom deletes garbage until attempt succeeds, and with mayUseSpare the spare too. With mayWait, it waits once for the garbage.
func (db *DB) retryWithRoom(ctx context.Context, err error, mayUseSpare, mayWait bool, attempt func() error) error {
	hasAny := len(db.garbage) > 0 || db.hasNewGarbage || mayUseSpare && len(db.spares) > 0
	if !hasAny || !mayRepeat(ctx, err) || !db.relist(ctx) { // only a Put that fails after a successful List tells of no outage
		return err
	}
	err = attempt() // the store may be unreliable rather than full
	for limit := 64; mayRepeat(ctx, err); {
		switch {
		case db.freeRoom(ctx, limit), mayUseSpare && db.isIntact && db.deleteSpares(ctx, 0):
			if err, limit = attempt(), 2*limit; err == nil {
				db.wasFull, db.fullAt = true, db.clock.Now().Mono
			}
		case mayWait && db.isIntact && len(db.garbage) > 0:
			mayWait, err = false, db.awaitGarbage(ctx, err, attempt)
		default:
			return err
		}
	}
	return err
}

// awaitGarbage repeats attempt, which has failed with err, until it succeeds or all garbage is old enough.
func (db *DB) awaitGarbage(ctx context.Context, err error, attempt func() error) error {
	since := db.garbage[len(db.garbage)-1].replacedAt
	for db.since(since) < db.forReplica(earlyDelay) && mayRepeat(ctx, err) && db.clock.Sleep(ctx, min(retryInterval, earlyDelay-db.since(since))) {
		err = attempt()
	}
	return err
}

// freeRoom deletes up to limit replaced segments before they are due, and reports whether it has deleted any.
func (db *DB) freeRoom(ctx context.Context, limit int) bool {
	if isDone, _ := db.readBack(ctx, func() bool { return true }); !isDone || !db.relist(ctx) {
		return false
	}
	delay := earlyDelay
	if db.clock.IsManual() {
		delay = 0
	}
	n := 0
	for n < limit && db.mayDelete(delay) && db.deleteFirst(ctx) {
		n++
	}
	return n > 0
}

// spareSize returns the size of the spare for entries of the given size, or 0.
func (db *DB) spareSize(size int) int {
	if size/spareShare < db.minSpare {
		return 0
	}
	return min(size/spareShare, db.chunkSize+db.chunkSize/128)
}

// needsWholeSpare reports whether the spare guarantees a compaction, which it does only if no other write takes any of its room.
func (db *DB) needsWholeSpare() bool { return db.spareSize(db.Size()) >= db.chunkSize }

// wantsSpare reports whether the spares are far from right for entries of the given size.
func (db *DB) wantsSpare(size int) bool {
	want, have := db.spareSize(size), 0
	if len(db.spares) > 0 {
		have = db.spares[len(db.spares)-1]
	}
	isSmall := 2*want > 3*have || want > have && want >= db.chunkSize && have < db.chunkSize
	return (isSmall || have > 4*max(size/spareShare, 1)) && db.clock.Now().Mono >= db.spareAt
}

// reserve stores the spare if it is missing, before a write of the given size can take its room. In a small store, a failure matters only if
// the write is larger than the spare, and so would not fit either.
func (db *DB) reserve(ctx context.Context, size int) error {
	if len(db.spares) > 0 {
		return nil
	}
	err := db.storeSpare(ctx)
	for n := 1; n < maxFailures && mayRepeat(ctx, err); n++ {
		err = db.storeSpare(ctx)
	}
	if db.needsWholeSpare() || size >= db.spareSize(db.Size()) {
		return err
	}
	return nil
}

// keepSpare stores a spare of the right size, if it can, and deletes the others.
func (db *DB) keepSpare(ctx context.Context) { _ = db.storeSpare(ctx) } // Tidy tries again

// restoreSpare follows a compaction that has used the spare, whose room may now be taken by the garbage.
func (db *DB) restoreSpare(ctx context.Context) {
	if err := db.storeSpare(ctx); err != nil {
		_ = db.retryWithRoom(ctx, err, false, true, func() error { return db.storeSpare(ctx) }) // the next write tries again
	}
}

// storeSpare is like keepSpare, but returns the error of its Put.
func (db *DB) storeSpare(ctx context.Context) error {
	want := db.spareSize(db.Size())
	if len(db.spares) > 0 && !db.wantsSpare(db.Size()) {
		return nil
	}
	if want > 0 && !slices.Contains(db.spares, want) {
		if err := db.putSpare(ctx, want); err != nil {
			db.spareAt = db.clock.Now().Mono + int64(upkeepPause)
			return err
		}
	}
	db.deleteSpares(ctx, want)
	if len(db.spares) > min(want, 1) {
		db.spareAt = db.clock.Now().Mono + int64(upkeepPause)
	}
	return nil
}

// putSpare stores a further spare of the given size.
func (db *DB) putSpare(ctx context.Context, size int) error {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it cannot fail, and a store cannot compress the result
	if err := db.store.Put(ctx, sparePrefix+strconv.Itoa(size), value); err != nil {
		return err
	}
	db.spares = append(db.spares, size)
	slices.Sort(db.spares)
	return nil
}

// proveRoom stores size bytes beside the spare, and deletes them again. A step can then grow by that much, and the spare still fits afterward.
func (db *DB) proveRoom(ctx context.Context, size int, mayWait bool) error {
	attempt := func() error {
		err := db.storeSpare(ctx)
		for left, n := size, db.chunkSize; left > 0 && err == nil; left, n = left-n, n-1 { // each size has its own key
			if n = min(n, left); !slices.Contains(db.spares, n) {
				err = db.putSpare(ctx, n)
			}
		}
		if len(db.spares) > 1 {
			db.deleteSpares(ctx, db.spares[len(db.spares)-1])
		}
		return err
	}
	if err := attempt(); err != nil {
		return db.retryWithRoom(ctx, err, false, mayWait, attempt)
	}
	return nil
}

// deleteSpares deletes the spares other than that of the size keep, and reports whether it has deleted any.
func (db *DB) deleteSpares(ctx context.Context, keep int) bool {
	before := len(db.spares)
	db.spares = slices.DeleteFunc(db.spares, func(size int) bool {
		return size != keep && db.store.Delete(ctx, sparePrefix+strconv.Itoa(size)) == nil
	})
	slices.Sort(db.spares)
	if len(db.spares) < before {
		db.spareAt = 0
	}
	return len(db.spares) < before
}

// noteSpares sets db.spares from the keys of a listing.
func (db *DB) noteSpares(keys []string) {
	db.spares = db.spares[:0]
	for _, key := range keys {
		size, err := strconv.Atoi(strings.TrimPrefix(key, sparePrefix))
		if err == nil && size > 0 && key == sparePrefix+strconv.Itoa(size) {
			db.spares = append(db.spares, size)
		}
	}
	slices.Sort(db.spares)
}
