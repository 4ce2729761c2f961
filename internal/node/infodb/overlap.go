package infodb

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// This file keeps a process from overwriting the chunks of another. Most appends leave the index as it was, so the index alone
// would not show them.

// ErrChanged reports that the log is not as Read has found it. A late write of an earlier run can do that, and so can a process that
// is still running. The caller does not need to know which: it calls Reload.
var ErrChanged = errors.New("the stored entries have changed while the node was reading them")

const (
	maxFailed   = 1 << 10          // the capacity of checks.failed
	maxRefusals = 2                // see refuseIfBlind
	checkExpiry = 10 * time.Second // see checkAfterStall
)

// checkEnd returns ErrChanged, or an error that wraps ErrOtherStore, if the log ends in chunks that this run does not know.
func (db *DB) checkEnd(ctx context.Context) error {
	c := db.chunks.Load()
	switch {
	case db.loss != nil && (db.loss.chunk == 0 || db.loss.isFinal):
		return nil // the index is not that of this log, so nothing shows whose the chunks are
	case db.isUnindexed:
		return nil // likewise
	case db.findLeftovers(ctx, nil) != nil && c.next >= c.index.Next:
		return nil // Write reports the error
	}
	if !db.hasAppended {
		if db.leftovers.begin < db.leftovers.end {
			if err := db.checkUnused(ctx, db.leftovers.end); err != nil {
				return err
			}
		}
		if db.differsFromRead(ctx) {
			return ErrChanged
		}
	}
	return db.checkUnused(ctx, c.next)
}

// checkUnused is like checkEnd, for chunk n, which follows the last one that this run knows.
//
// An earlier run has stopped at its first failed Put, so its late write can add one chunk, and only below db.end. Anything more is
// the work of a running process. This needs no clock, which may have been set back since that run.
func (db *DB) checkUnused(ctx context.Context, n uint64) error {
	seq := db.foreignSeq(ctx, n)
	if seq == 0 {
		return nil
	}
	mayBeLate := db.end == 0 || n < db.end || seq <= db.startedAt
	if mayBeLate && db.foreignSeq(ctx, n+1) == 0 {
		return ErrChanged
	}
	return ErrOtherProcess
}

// foreignSeq returns the chunkMeta.seq of chunk n if that chunk is foreign, and otherwise 0. It is 0 for an unreadable chunk too.
func (db *DB) foreignSeq(ctx context.Context, n uint64) uint64 {
	if db.leftovers.contains(n) {
		return 0
	}
	value, err := db.readChunk(ctx, n)
	if isFailure(err) {
		db.blindness = err
	}
	if err != nil {
		return 0
	}
	if seq := db.seqOf(value); db.isForeign(n, seq) {
		return seq
	}
	return 0
}

// isForeign reports whether this run has neither read nor stored the chunk with the given number and chunkMeta.seq.
func (db *DB) isForeign(n, seq uint64) bool {
	return seq > db.forgotten && seq != db.sums[n].seq && !slices.Contains(db.failed, seq)
}

// noteFailed records that the store may hold a chunk of this run with the given chunkMeta.seq, although db.sums does not say so.
func (db *DB) noteFailed(seq uint64) {
	if len(db.failed) == maxFailed {
		db.failed, db.forgotten = db.failed[:0], db.meta.seq
	}
	db.failed = append(db.failed, seq)
}

// differsFromRead reports whether the last chunk has changed since Read, or a chunk that Read has missed exists after all. A merge
// always replaces or deletes the last chunk. A failed read is no difference.
func (db *DB) differsFromRead(ctx context.Context) bool {
	last := db.chunks.Load().next - 1
	if want, isKnown := db.sums[last]; isKnown {
		value, err := db.readChunk(ctx, last)
		if errors.Is(err, storage.ErrNotFound) || err == nil && crc32.ChecksumIEEE(value) != want.crc {
			return true
		}
	}
	// A store that has denied its keys for a while has done so for consecutive reads, so the ends of each gap suffice.
	for _, n := range slices.Sorted(maps.Keys(db.unreadable)) {
		if isInside := db.unreadable[n-1] && db.unreadable[n+1]; isInside {
			continue
		}
		if value, err := db.readChunk(ctx, n); err == nil && db.seqOf(value) != 0 {
			return true
		}
	}
	return false
}

// refuseIfBlind returns the error of a read without which the last Check could not have noticed another process. It does so only for
// maxRefusals writes in a row, and not after Stop, because another process is much less likely than a lasting fault of the reads.
func (db *DB) refuseIfBlind() error {
	if db.blindness == nil {
		db.refusals = 0
	}
	if db.blindness == nil || db.refusals == maxRefusals || db.isStopping {
		return nil
	}
	db.refusals++
	return db.blindness
}

// checkAfterStall precedes each change of the store. If the last check is older than checkExpiry, another process may have written
// since. checkAfterStall then looks again, and returns ErrOtherProcess if that has happened.
func (db *DB) checkAfterStall(ctx context.Context) error {
	if db.loss != nil || db.clock().Mono-db.checkedAt < int64(checkExpiry) {
		return nil
	}
	return db.checkAgain(ctx)
}

// checkAgain is like checkAfterStall, however recent the last check is.
func (db *DB) checkAgain(ctx context.Context) error {
	// The call that has stalled may have overwritten either copy. Until the fence, only the copy counts; see checkWriter.
	known := cmp.Or(db.lastFenced, db.found)
	hasIndex := known.Next > 0 // without one, an unknown first chunk is probably a late write
	for _, key := range [...]string{infosCopy, infosKey} {
		index, _ := db.readIndex(ctx, key)
		mayBeLate := db.lastFenced.Next == 0 && (key == infosKey || db.mayCopyLead)
		if db.lastFenced.Next == 0 && db.found.Next == 0 {
			mayBeLate = index.First <= 1 // no run rewrites a log before it has stored an index
		}
		isOwn := slices.Contains(db.attempted, index)
		if index.isAheadOf(known) && !mayBeLate && !isOwn {
			return ErrOtherProcess
		}
		hasIndex = hasIndex || index.Next > 0 && !isOwn
	}
	// A stalled write of another process can overwrite the chunks of a rewrite without a change of the index. And any process can have
	// created the log, if this run has found none.
	first := db.chunks.Load().index.First
	if known.Next > 0 {
		first++ // the empty chunk of a rewrite is there to be overwritten
	}
	if hasIndex && db.chunks.Load().index.First > known.First && db.foreignSeq(ctx, first) != 0 {
		return ErrOtherProcess
	}
	db.checkedAt = db.clock().Mono
	return nil
}

// restorePrimary replaces the primary index with the copy, if the primary index is still text. It undoes a Put that has stalled for
// so long that it has overwritten the index of another process, and may refer to chunks which that process has since replaced.
func (db *DB) restorePrimary(ctx context.Context, text []byte) {
	primary, err := db.store.Get(ctx, infosKey)
	if err != nil || !bytes.Equal(primary, text) {
		return
	}
	copied, err := db.store.Get(ctx, infosCopy)
	if err == nil {
		_, err = db.decodeIndex(copied)
	}
	if err == nil {
		_ = db.store.Put(ctx, infosKey, copied) // otherwise, the takeover repairs the store
	}
}

// checkRewrite returns an error that wraps ErrOtherStore if another process has begun to write during a rewrite. That process may
// have taken the new chunks for leftovers, so they must not replace the old ones.
func (db *DB) checkRewrite(ctx context.Context) error {
	own := db.chunks.Load().index
	if db.loss != nil {
		return nil // the store has nothing better than the rewrite
	}
	if index, _ := db.readIndex(ctx, infosCopy); db.isFenced && index.isAheadOf(own) {
		return ErrOtherProcess
	}
	if _, isAbove := db.sums[own.Next]; isAbove && db.foreignSeq(ctx, own.Next) != 0 {
		return ErrOtherProcess
	}
	return nil
}

// advanceIndex adds a spare chunk to the range of c and of the current layout. Once the fence has stored that index, every other
// process that checks the store stops writing.
func (db *DB) advanceIndex(c *chunks) {
	coversLeftovers := db.end > max(c.index.Next, c.next+1)
	isFarAhead := c.index.Next >= c.next+2*db.tailChunks // a start reads every number of the range
	if coversLeftovers || isFarAhead || c.next > c.index.Next {
		return
	}
	c.index.Next++
	current := *db.chunks.Load()
	current.index.Next = c.index.Next
	db.chunks.Store(&current)
	db.isFenced, db.copiesAgree = false, false
}
