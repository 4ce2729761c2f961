package infodb

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/grapevine-go/grapevine/storage"
)

// ErrLost reports that the store no longer holds what the node has written. The next Write must be a rewrite.
var ErrLost = errors.New("the store has lost writes, and all entries will be written again")

// lostCauses lists what can lead to ErrLost. The node cannot tell these causes apart.
const lostCauses = "either the store was emptied while the node was running, has failed over to an older replica or is written by another process, " +
	"or Store.Get returns stale values, although it must see every Put that has returned"

// checks holds what a DB expects of its store, and how the store has departed from that.
type checks struct {
	// oldest is the oldest index that the store may hold: the last one that this run has stored in both copies, or else
	// the older of the copies that Open found. It is zero if the store need not have an index.
	oldest infoIndex

	fencedText []byte            // the encoded index, while DB.isFenced is set
	sums       map[uint64]uint32 // the checksums of the chunks that this run has stored, unless a write of them is pending

	// The last merge or rewrite has stored the chunks up to compacted, of which those from unread on have yet to be read back.
	// Both are 0 before the first compaction.
	unread, compacted uint64

	scrubbed uint64 // the last chunk that Scrub has read, or 0

	intruder error // wraps ErrOtherStore while the index is that of another node
	lost     error // wraps ErrLost from the discovery of a loss until the next rewrite

	// The range [strayBegin, strayEnd) covers the unexpected indexes that the store has shown. Both are zero without any.
	strayBegin, strayEnd uint64
}

// Check returns an error if the store belongs to another node, or has lost writes. Call it before each Write. It reads
// the index and, once after each compaction, the chunks that have replaced the others. After Stop, it leaves those to Scrub.
//
// After an error that wraps ErrOtherStore, nothing may be written until that node's index is gone. An error that wraps
// ErrLost is repeated until the next rewrite. A failed read changes neither result, and is not an error.
func (db *DB) Check(ctx context.Context) error {
	db.checkIndex(ctx)
	if db.intruder != nil {
		return db.intruder
	}
	for !db.isStopping && 0 < db.unread && db.unread <= db.compacted && db.checkChunk(ctx, db.unread) {
		db.unread++
	}
	return db.lost
}

// Scrub looks for losses that leave no trace in the index, and returns an error that wraps ErrLost if it finds one. It
// reads the result of the last compaction, and then the chunks of the log, for as long as hasTime returns true. The next call
// continues with the following chunk.
func (db *DB) Scrub(ctx context.Context, hasTime func() bool) error {
	if db.compacted > 0 {
		db.checkChunk(ctx, db.compacted)
	}
	c := db.chunks.Load()
	for range c.next - c.index.First {
		db.scrubbed++
		if db.scrubbed < c.index.First || db.scrubbed >= c.next {
			db.scrubbed = c.index.First
		}
		if !hasTime() {
			db.scrubbed--
			break
		}
		mayBeMissing := db.unreadable[db.scrubbed] || db.doubtful != nil && db.scrubbed == c.next-1
		if !mayBeMissing && !db.checkChunk(ctx, db.scrubbed) {
			break
		}
	}
	return db.lost
}

// noteLoss records that the value under key shows a loss, which finding describes.
func (db *DB) noteLoss(key, finding string) {
	if db.lost == nil {
		db.lost = fmt.Errorf("%w: %q %s; %s", ErrLost, key, finding, lostCauses)
	}
}

// checkChunk reads chunk n back, unless a loss is already known. It reports whether the chunk was read, and is as expected.
func (db *DB) checkChunk(ctx context.Context, n uint64) bool {
	if db.lost != nil {
		return false
	}
	value, err := get(ctx, db.store, chunkKey(n))
	switch {
	case isFailure(err):
		return false
	case err != nil:
		db.noteLoss(chunkKey(n), "is missing or damaged")
	default:
		db.checkContents(n, value)
	}
	return db.lost == nil
}

// checkContents records a loss if this run has stored something else than value in chunk n. Merges reuse the numbers of chunks,
// so a rollback can leave an older chunk in the place of a newer one.
func (db *DB) checkContents(n uint64, value []byte) {
	if sum, ok := db.sums[n]; ok && sum != crc32.ChecksumIEEE(value) {
		db.noteLoss(chunkKey(n), "differs from what the node has stored")
	}
}

// putChunk stores chunk n, and remembers its checksum.
func (db *DB) putChunk(ctx context.Context, n uint64, value []byte) error {
	delete(db.sums, n)
	if err := db.store.Put(ctx, chunkKey(n), value); err != nil {
		return err
	}
	db.sums[n] = crc32.ChecksumIEEE(value)
	return nil
}

func (db *DB) deleteChunk(ctx context.Context, n uint64) error {
	delete(db.sums, n)
	return db.store.Delete(ctx, chunkKey(n))
}

// checkIndex updates db.intruder and db.lost. It reads the copy of the index only if the primary one is not as expected.
func (db *DB) checkIndex(ctx context.Context) {
	var shown []infoIndex // the unexpected values, of which the zero index stands for a missing or damaged one
	for _, key := range [...]string{infosKey, infosCopy} {
		text, err := get(ctx, db.store, key)
		if isFailure(err) {
			continue
		}
		if db.isFenced && db.intruder == nil && bytes.Equal(text, db.fencedText) {
			return // the usual case, which needs no decoding
		}
		var index infoIndex
		if err == nil {
			index, err = db.decodeIndex(text)
		}
		if err == nil && db.isOfStranger(ctx, index) {
			err = fmt.Errorf("%w: it belongs to the node named %q, but this one is named %q. Give each node its own store",
				ErrOtherStore, index.Name, db.owner.Name)
		}
		if errors.Is(err, ErrOtherStore) {
			db.intruder = fmt.Errorf("another node is using the store, so this one persists no entries: %w", err)
			return
		}
		if db.intruder == nil && db.isExpected(index) {
			return
		}
		shown = append(shown, index)
	}
	// One missing or damaged copy is no loss, but an older index is, even if the other copy cannot be read.
	if len(shown) == 0 || len(shown) == 1 && (shown[0].Next == 0 || db.intruder != nil) {
		return
	}
	db.intruder = nil // that node has gone, but may have changed any chunk
	db.noteLoss(infosKey, "is not the index that the node has stored")
	current := db.chunks.Load().index
	for _, index := range shown {
		// The chunks of that index may exist too, and the rewrite has to delete them unless that would take too long.
		if index.Next > 0 && index.First+db.maxSearch > current.First && index.Next < current.Next+db.maxSearch {
			db.strayEnd = max(db.strayEnd, index.Next)
			db.strayBegin = min(cmp.Or(db.strayBegin, index.First), index.First)
		}
	}
}

// isExpected reports whether a store that keeps its contract can hold the given index, which is zero if it holds none.
func (db *DB) isExpected(index infoIndex) bool {
	if db.isFenced {
		return index == db.oldest
	}
	return index.First >= db.oldest.First && index.Next >= db.oldest.Next // a pending write may have taken effect
}

// isOfStranger reports whether index shows by its name that another node is writing to the store. With KeepNodeID, an
// index has no ID, so only the name tells two nodes apart. But a node may also have another name than in its previous run.
func (db *DB) isOfStranger(ctx context.Context, index infoIndex) bool {
	c := db.chunks.Load()
	switch {
	case index.Name == db.owner.Name:
		return false
	case index == c.index, index == db.oldest:
		return false // the fence at a start keeps the name that the index had
	case index.Name == db.found.Name && index.First <= db.found.First && index.Next <= db.found.Next:
		return false // the previous run has stored it
	case db.isFenced || index.First >= c.next:
		return true
	}
	// The index may be a late write of the previous run. Its chunks were stored before it, so Read has seen them all.
	_, err := get(ctx, db.store, chunkKey(c.next))
	return !errors.Is(err, storage.ErrNotFound)
}

// avoidStrays prepares c for the rewrite that follows a loss. A chunk that was deleted may be back under any number that an
// index has covered, so the rewrite takes higher numbers, and then deletes all lower ones.
func (db *DB) avoidStrays(c *chunks) {
	c.next = max(c.next, c.index.Next, db.strayEnd)
	c.index.Next = c.next
	db.begin = min(db.begin, cmp.Or(db.strayBegin, db.begin))
}
