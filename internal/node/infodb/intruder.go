package infodb

import (
	"context"
	"errors"
	"fmt"
	"math"
)

// This file tells the writes of another process from those of this node's earlier runs, where the owner in the index does not.

var (
	errSameIdentity = fmt.Errorf("%w: it has newer writes than this node's, by another process", ErrOtherStore)

	// ErrOtherProcess is the error of Check for writes that may be those of another process of this node. It wraps ErrOtherStore.
	ErrOtherProcess = refusal(errSameIdentity)

	// errUnknownWriter is the result of checkWriter for an index that proves nothing.
	errUnknownWriter = errors.New("the writer of the index is unknown")
)

// refusal returns the error of a running node that may not write for the given reason, which wraps ErrOtherStore.
func refusal(reason error) error {
	return fmt.Errorf("another node is using the store, so this one persists no entries: %w", reason)
}

// checkWriter returns an error that wraps ErrOtherStore if another process has stored index under key, although its ID and cluster are
// this node's. With KeepNodeID, an index has no ID, so only the name tells two nodes apart. And whatever its name, an index that is
// ahead of this run's is no rollback.
//
// Until the fence, an index may also be a late write of an earlier run. But a run writes the copy only after it has stored the
// primary index, so a late copy is not ahead of the primary index, unless a run that could not use that index has moved it back.
func (db *DB) checkWriter(ctx context.Context, key string, index infoIndex) error {
	own := db.chunks.Load().index
	switch {
	case index.Name == db.owner.Name && !index.isAheadOf(own):
		return nil
	case index == own, index == db.oldest:
		return nil // the fence at a start keeps the name that the index had
	case index.Name == db.found.Name && !index.isAheadOf(db.found):
		return nil // the previous run has stored it under another name
	case db.isFenced:
	case index.Name == db.owner.Name, index.Name == db.found.Name:
		if key == infosKey || db.mayCopyLead {
			return errUnknownWriter
		}
	default: // a run between that of db.found and this one may have had that name, but then all of its chunks are older than this run
		if key == infosKey && (db.end == 0 || db.isLeftoverUnread) {
			return errUnknownWriter // db.startedAt does not cover the leftovers, so the copy decides
		}
		switch db.lastChunk(ctx) {
		case isOlder:
			return nil
		case isUnreadable:
			return errUnknownWriter
		case isGone:
			if index.First == own.First { // it covers no chunk, because a writer without the fence has deleted them
				return nil
			}
		}
	}
	if index.Name == db.owner.Name {
		return errSameIdentity
	}
	return db.noteForeign(index, otherName(index, db.owner))
}

// otherName returns the error for an index of a node that only its name tells from owner.
func otherName(index infoIndex, owner Owner) error {
	return fmt.Errorf("%w: it belongs to the node named %q, but this one is named %q", ErrOtherStore, index.Name, owner.Name)
}

// noteForeign records that index is another node's for the given reason, which it returns.
func (db *DB) noteForeign(index infoIndex, reason error) error {
	db.foreignEnd = min(index.Next, math.MaxInt64)
	return reason
}

// A chunkAge says who has written the last chunk that exists.
type chunkAge int

const (
	isOlder      chunkAge = iota // this run or an earlier one
	isNewer                      // another process, since this run has started
	isGone                       // no chunk of this run's log exists
	isUnreadable                 // a read has failed
)

// lastChunk looks at the last chunk that exists, up to the one that follows this run's log. A process that has opened the same
// log must append there, merge into an earlier chunk, or delete them all.
func (db *DB) lastChunk(ctx context.Context) chunkAge {
	return db.lastChunkUpTo(ctx, max(db.chunks.Load().next+1, db.end)-1)
}

// lastChunkUpTo looks at the last chunk that exists, up to chunk n. The chunk is newer if it is foreign, and later than the start of
// this run, which a late write of an earlier run is not, unless the clock was set back.
func (db *DB) lastChunkUpTo(ctx context.Context, n uint64) chunkAge {
	for ; n >= db.chunks.Load().index.First; n-- {
		value, err := db.readChunk(ctx, n)
		if isFailure(err) {
			return isUnreadable
		}
		if err != nil {
			continue
		}
		if seq := db.seqOf(value); seq > db.startedAt && db.isForeign(n, seq) {
			return isNewer
		}
		return isOlder
	}
	return isGone
}
