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
	if db.end == 0 {
		if err := db.findLeftovers(ctx); err != nil {
			return err
		}
	}
	if db.loss != nil {
		db.doubtful = nil
		return nil // the old chunks may be all that the store has left, so they stay until the rewrite is complete
	}
	if !db.needsFence && db.doubtful == nil {
		return nil
	}
	err := db.cancelPending(ctx)
	if hasOld := db.begin < db.chunks.Load().index.First; err != nil && hasOld && db.copiesAgree {
		db.deleteOld(ctx) // the old chunks may have filled the store
		err = db.cancelPending(ctx)
	}
	if err != nil {
		return err
	}
	if !db.isStopping {
		db.deleteOld(ctx)
		_ = db.truncate(ctx, db.chunks.Load().index.Next) // commit tries again
	}
	return nil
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

// findLeftovers sets db.begin and db.end. A crash during a rewrite leaves old chunks below the range of the index, and a
// crash just before an update of the index leaves new chunks above it.
func (db *DB) findLeftovers(ctx context.Context) error {
	c := db.chunks.Load()
	below, _, err := db.firstMissing(ctx, c.index.First-1, func(n uint64) uint64 { return n - 1 })
	if err != nil {
		return err
	}
	above, last, err := db.firstMissing(ctx, c.index.Next, func(n uint64) uint64 { return n + 1 })
	if err != nil {
		return err
	}
	// A write of the chunk after the last one may be pending.
	db.begin, db.end = below+1, c.next+1
	if above > c.index.Next {
		db.end, db.needsFence = above+1, true
		db.startedAt, db.isLeftoverUnread = max(db.startedAt, db.seqOf(last)), last == nil
	}
	db.needsFence = db.needsFence || db.begin < c.index.First
	return nil
}

// firstMissing returns the first of the numbers n, next(n) and so on whose chunk is known not to exist. A chunk that cannot
// be read counts as existing, so that it hides no others. It also returns the last chunk that exists, or nil if that is unreadable.
func (db *DB) firstMissing(ctx context.Context, n uint64, next func(uint64) uint64) (_ uint64, last []byte, _ error) {
	for failures := 0; n > 0; n = next(n) {
		value, err := get(ctx, db.store, chunkKey(n))
		if errors.Is(err, storage.ErrNotFound) {
			break
		}
		last = value
		if isFailure(err) {
			failures++
		}
		if failures == maxFailures {
			return 0, nil, chunkError(n, err)
		}
	}
	return n, last, nil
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
	}
	return nil
}
