package infodb

import (
	"context"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/storage"
)

// ErrLost reports that the store no longer holds what the node has written or read.
var ErrLost = errors.New("the store has lost writes, and the node will store all entries again unless they reappear")

// errUnrepaired stands for the lost segments that an earlier run has found, and has not been able to replace.
var errUnrepaired = errors.New("its writer had found that the store had lost entries, and had not finished storing them again")

// recovery is the state of a DB whose store has lost a segment.
//
// Suppose that segment 9 replaces segments 1 to 8, and that a failover loses it. Segment 10 goes to the replica, and its header
// repeats that 1 to 8 are replaced, although they now hold the only copy of their entries. After a loss, a DB therefore believes only the
// headers whose writers had seen no lost segment. It takes 1 to 8 for live again, and says in its own headers that a start must be as
// wary, until a rewrite is complete.
type recovery struct {
	isRecovering bool
	former       set   // the segments that were live or replaced before the loss; the rewrite replaces them all
	disputed     set   // the segments that the headers have called replaced
	unrepaired   error // wraps ErrLost while records that the node has are missing from the store
}

func lossError(cause error) error {
	if !errors.Is(cause, storage.ErrNotFound) {
		return fmt.Errorf("%w: %w", ErrLost, cause)
	}
	return fmt.Errorf("%w: %w; the store was emptied while the node was running, or has failed over to an older replica, "+
		"or Store.Get returns stale values, although it must see every Put that has returned", ErrLost, cause)
}

// losses returns the reasons not to believe the headers, by segment.
func (sc *scan) losses() map[id]error {
	losses := make(map[id]error)
	for _, x := range sc.holes {
		losses[x] = sc.failures[x]
	}
	for _, s := range sc.frontier() {
		if s.IsRecovering && sc.lost == nil && len(sc.holes) == 0 && sc.sharesLoss() {
			losses[s.id] = readError(s.key(), errUnrepaired)
		}
	}
	return losses
}

// sharesLoss reports whether the DB must join the recovery of another run. A running DB need not if even a wary scan would believe each
// new header. Two processes would otherwise take turns at rewriting the store, each because of the other's rewrite.
func (sc *scan) sharesLoss() bool {
	for _, s := range sc.found {
		if !sc.isSupported(s) {
			return true
		}
	}
	return sc.db.last.run == ""
}

// isSupported reports whether each segment that the writer of s had seen exists, or is replaced by s or by a segment that the scan believes.
func (sc *scan) isSupported(s *segment) bool {
	if s.Replaced == nil {
		return true
	}
	for x := range s.Seen.all() {
		exists := sc.segments[x] && sc.lost[x] == nil && sc.failures[x] == nil && !sc.db.unreadable[x]
		if !exists && !sc.replaced.has(x) && !s.Replaced.has(x) {
			return false
		}
	}
	return true
}

// beginRecovery returns a wary scan of all segments, and makes the DB forget those that it knew. first is the scan that has found a loss.
// After an error, the DB still knows the same segments.
func (db *DB) beginRecovery(ctx context.Context, owner Owner, first *scan) (*scan, error) {
	clear(first.found) // frees the memory

	sc, err := db.scanAll(ctx, owner, first.failures)
	if err != nil {
		return nil, err
	}
	sc.keepDamage(first)
	db.isRecovering, db.former, db.disputed = true, union(db.former, db.seen, db.replaced), union(db.disputed, first.replaced)
	clear(db.unverified)
	clear(db.live)
	db.seen, db.replaced, db.failed = make(set), make(set), make(set)
	db.size.Store(0)
	db.tail, db.rewrite, db.garbage, db.isReady = tail{}, nil, nil, false
	return sc, nil
}
