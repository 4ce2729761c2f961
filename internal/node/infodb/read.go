package infodb

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/storage"
)

// Contents is what Read finds in a store.
type Contents struct {
	Records   []*core.Record // the newest record of each key
	Damaged   []error        // one error for each chunk that is permanently lost
	Collected int64          // wall time of the newest garbage-collected tombstone; see core.Config.Collected
	WrittenAt int64          // wall time at which the last chunk was written, or 0 if there are no chunks
	HasLegacy bool           // whether an earlier release wrote any of the chunks

	// Unsettled is the error that kept Read from cleaning up after an interrupted write, or nil. The contents are
	// complete, and each Write tries again.
	Unsettled error

	// Unusable is the error of a failed read without which the contents would be incomplete, or nil. It may wrap
	// ErrAllDamaged. If it is set, the other fields are zero, and the DB must not be used.
	Unusable error
}

// Read returns the contents of the store, and cleans up after any write that was interrupted. It must be called once,
// after Open and before the first Write.
func (db *DB) Read(ctx context.Context, now core.Now) (found Contents) {
	index := db.chunks.Load().index
	c := chunks{index: index, next: index.First, tail: index.First}
	newest := newChunkMerger(db.timers.TombstoneTTL, db.timers.Ping)
	if db.recoveryErr != nil {
		found.Damaged = append(found.Damaged, db.recoveryErr)
	}
	skip := func(err error) {
		found.Damaged = append(found.Damaged, err)
		db.unreadable[c.next] = true
		c.next++
		c.endTail()
	}
	// The copy may lag behind the primary index, or be lost too. Without the primary index, the log therefore includes the chunks
	// that follow the range. At worst, they are those of a Write that has failed.
	mayLag := !db.hasPrimary
	hasGap := false
	for n := index.First; n < index.Next || mayLag; n++ {
		value, err := db.readChunk(ctx, n)
		if isFailure(err) {
			// The chunk may hold tombstones. Without it, the node would restore deleted entries and send them to its peers.
			return Contents{Unusable: err}
		}
		if errors.Is(err, storage.ErrNotFound) {
			mayLag = mayLag && n < index.Next
			continue
		}
		for c.next < n {
			hasGap = true
			skip(chunkError(c.next, storage.ErrNotFound))
		}
		db.doubtful = nil
		if err != nil {
			skip(err)
			continue
		}
		if err := newest.decode(value, now); err != nil {
			skip(chunkError(n, err))
			continue
		}
		c.add(len(value), db.tailSize)
		db.sums[n] = chunkSum{crc: crc32.ChecksumIEEE(value), isInherited: true, seq: newest.lastSeq}
		found.HasLegacy = found.HasLegacy || newest.isLegacy
		if newest.isLegacy || newest.isStale {
			c.endTail() // a merge would give the old records of this chunk a new sequence number
		}
		if newest.isStale || n >= index.Next {
			db.doubtful = value // an earlier run may have tried to delete this chunk
		}
	}
	if isSound := c.next > index.First && !hasGap; !isSound && db.indexErr != nil {
		return Contents{Unusable: fmt.Errorf("%w; the other copy of the index does not match the stored entries", db.indexErr)}
	}
	if db.found.Next == 0 && c.next == 1 {
		db.begin, db.end = 1, 2 // the store is empty, so there are no leftovers to look for
	}
	c.extendIndex(db.spareChunks)
	db.chunks.Store(&c)
	db.meta, db.metaAt = newest.latest, now.Mono
	db.startedAt = max(db.meta.seq, uint64(max(now.Wall, 0)))
	found.Records, found.Collected, found.WrittenAt = newest.records(now, db.meta.runTime), db.meta.collected, newest.lastAt
	found.Unsettled = db.settle(ctx)
	return found
}
