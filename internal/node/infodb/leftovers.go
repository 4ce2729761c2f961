package infodb

import (
	"context"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/storage"
)

// settle cleans up after a write that was interrupted, in this run or an earlier one. Nothing may be appended to the log
// until it succeeds. It does no I/O if there is nothing to do.
func (db *DB) settle(ctx context.Context) error {
	if err := db.refuseIfBlind(); err != nil {
		return err
	}
	if err := db.findLeftovers(ctx, nil); err != nil {
		return err
	}
	if db.loss != nil {
		db.doubtful = nil
		return nil // the old chunks may be all that the store has left, so they stay until the rewrite is complete
	}
	if !db.needsFence && db.doubtful == nil {
		return nil
	}
	if err := db.cancelPendingOrFree(ctx); err != nil {
		return err
	}
	if !db.isStopping {
		db.deleteOld(ctx)
		_ = db.truncate(ctx, db.chunks.Load().index.Next) // commit tries again
	}
	return nil
}

// settleAtStart is like settle, but allows for a process that is still running, and has yet to complete what looks like an
// interrupted write. What it leaves undone waits for the first Write, which follows a Check. above is as for findLeftovers.
func (db *DB) settleAtStart(ctx context.Context, above *series) error {
	if err := db.findLeftovers(ctx, above); err != nil {
		return err
	}
	// The process may be about to store an index for the chunks above the range, which the fence could overwrite. But old chunks
	// cannot wait, because they may have filled the store, and the node cannot start without space.
	c := db.chunks.Load()
	hasNew := db.leftovers.contains(c.next) || above != nil && c.next > above.from
	hasOld := db.begin < c.index.First
	if !db.needsFence && db.doubtful == nil || db.mustClaim || hasNew && !hasOld || db.differsFromRead(ctx) || db.hasIndexMoved(ctx) {
		return nil
	}
	if err := db.cancelPendingOrFree(ctx); err != nil {
		return err
	}
	db.deleteOld(ctx)
	if !hasNew {
		_ = db.truncate(ctx, c.index.Next) // the first Write tries again
	}
	return nil
}

// cancelPendingOrFree is like cancelPending, but deletes the old chunks if it fails, because they may have filled the store.
func (db *DB) cancelPendingOrFree(ctx context.Context) error {
	err := db.cancelPending(ctx)
	if hasOld := db.begin < db.chunks.Load().index.First; err != nil && hasOld && db.copiesAgree {
		db.deleteOld(ctx)
		err = db.cancelPending(ctx)
	}
	return err
}

// Stop makes later appends leave the old chunks of an interrupted rewrite to the next start. They may be many, and a
// shutdown has little time.
func (db *DB) Stop() { db.isStopping = true }

// cancelPending writes the last chunk again if its deletion may be pending, and then the index.
//
// Suppose that a crash has interrupted a merge while it deleted chunk 5. If the deletion took effect after this run has
// appended chunk 6, the log would have a gap.
func (db *DB) cancelPending(ctx context.Context) error {
	if db.doubtful != nil {
		if err := db.checkAfterStall(ctx); err != nil {
			return err
		}
		key := chunkKey(db.chunks.Load().next - 1)
		if err := db.store.Put(ctx, key, db.doubtful); err != nil {
			return fmt.Errorf("write %q again: %w", key, err)
		}
		db.doubtful, db.needsFence = nil, true
	}
	if err := db.fence(ctx); err != nil {
		return fmt.Errorf("write the index: %w", err)
	}
	return nil
}

// findLeftovers sets db.begin and db.end, unless they are set. A crash during a rewrite leaves old chunks below the range of the
// index, and a crash just before an update of the index leaves new chunks above it. above is nil, or an earlier result of seriesAbove.
func (db *DB) findLeftovers(ctx context.Context, above *series) error {
	if db.end != 0 {
		return nil
	}
	c := db.chunks.Load()
	below, err := db.followSeries(ctx, c.index.First-1, func(n uint64) uint64 { return n - 1 })
	if err != nil {
		return err
	}
	if above == nil || above.from != c.index.Next {
		if above, err = db.seriesAbove(ctx, c.index); err != nil {
			return err
		}
	}
	// A write of the chunk after the last one may be pending.
	db.begin, db.end = below.missing+1, c.next+1
	if above.missing > c.index.Next {
		db.end, db.needsFence = above.missing+1, true
		db.leftovers = span{c.index.Next, above.missing}
		db.startedAt, db.isLeftoverUnread = max(db.startedAt, db.seqOf(above.last)), above.last == nil
	}
	db.needsFence = db.needsFence || db.begin < c.index.First
	return nil
}

// A series is a possibly empty sequence of chunks with consecutive numbers.
type series struct {
	from    uint64 // the number at which the search has begun
	missing uint64 // the first number whose chunk is known not to exist
	last    []byte // the last chunk of the series, or nil if the series is empty or that chunk is unreadable
}

// seriesAbove returns the chunks that directly follow the range of index.
func (db *DB) seriesAbove(ctx context.Context, index infoIndex) (*series, error) {
	return db.followSeries(ctx, index.Next, func(n uint64) uint64 { return n + 1 })
}

// followSeries reads the chunks n, next(n) and so on, until one is missing. A chunk that cannot be read counts as existing, so that
// it hides no others.
func (db *DB) followSeries(ctx context.Context, n uint64, next func(uint64) uint64) (*series, error) {
	s := &series{from: n}
	for failures := 0; n > 0; n = next(n) {
		value, err := get(ctx, db.store, chunkKey(n))
		if errors.Is(err, storage.ErrNotFound) {
			break
		}
		s.last = value
		if isFailure(err) {
			failures++
		}
		if failures == maxFailures {
			return nil, chunkError(n, err)
		}
	}
	s.missing = n
	return s, nil
}

// deleteOld deletes the chunks below the range of the index, lowest first, so that findLeftovers finds any that remain.
// After a failure, the next Write continues.
func (db *DB) deleteOld(ctx context.Context) {
	for s := &db.strays; s.begin < s.end; s.begin++ {
		if !db.unreadable[s.begin] && db.deleteChunk(ctx, s.begin) != nil {
			return
		}
	}
	for ; db.begin < db.chunks.Load().index.First; db.begin++ {
		if !db.unreadable[db.begin] && db.deleteChunk(ctx, db.begin) != nil {
			return
		}
	}
}

// truncate deletes the chunks whose numbers are >= next, highest first. After an error, the deletion of chunk db.end-1 is
// pending.
func (db *DB) truncate(ctx context.Context, next uint64) error {
	for ; db.end > next; db.end-- {
		if err := db.deleteChunk(ctx, db.end-1); err != nil {
			return err
		}
		db.leftovers.end = min(db.leftovers.end, db.end-1)
	}
	return nil
}
