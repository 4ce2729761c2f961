package infodb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/storage"
)

// This file has what package adoption needs of a DB, and the refusal of a store that nodes share.

const (
	// IndexKey is the key of the index. A shared store has its claim there, with the version SharedVersion, which a DB refuses.
	IndexKey      = indexKey
	SharedVersion = segmentVersion + 1

	// SharedPrefix begins the keys of the nodes in a shared store.
	SharedPrefix = keyPrefix + "by."
)

// ErrShared reports that a DB has been given a store that nodes share. It wraps ErrOtherStore.
var ErrShared = fmt.Errorf("%w: nodes with SharedStore use it; set SharedStore on this node too, or give it a store of its own", ErrOtherStore)

// isShared reports whether keys are those of a shared store, which may have lost its claim.
func isShared(keys []string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, SharedPrefix) })
}

// An Inspection is what Inspect has found in the store of another node.
type Inspection struct {
	Records []*core.Record // the newest record of each key
	Damaged []error        // one error for each segment that is lost

	// Disposable has the keys that may be deleted once the records are safe elsewhere, in the order in which that must happen. The
	// index comes first, and so marks a store whose missing segments are no loss. The segments come last, oldest first, so that a
	// reader finds either the newest record of a key, or none. A damaged segment is not disposable.
	Disposable []string

	accounted set // the segments that have been read, are replaced, or are damaged
}

// Covers reports whether the inspection has all that can still be read under key. It is false for a segment that was deleted, or lost
// in a failover, before Inspect could read it or its replacement.
func (i *Inspection) Covers(key string) bool {
	x, isSegment := parseID(key)
	return !isSegment || i.accounted.has(x)
}

// Inspect is like Load, for the store of another node, which may be running. It changes nothing in the store, and no other method
// may follow it.
func (db *DB) Inspect(ctx context.Context) (*Inspection, error) {
	if err := db.readIndex(ctx); err != nil {
		return nil, err
	}
	sc, err := db.scanAll(ctx, db.owner, nil)
	if err != nil {
		return nil, err
	}
	losses := sc.losses()
	if len(losses) > 0 {
		if sc, err = db.beginRecovery(ctx, db.owner, sc); err != nil {
			return nil, err
		}
	}
	if !slices.Contains(sc.others, indexKey) {
		clear(losses) // absorb still reports the damaged segments
	}
	found, err := db.absorb(sc, losses)
	if err != nil {
		return nil, err
	}
	if found.Foreign != nil {
		return nil, found.Foreign
	}

	i := &Inspection{Records: found.Records, Damaged: found.Damaged, Disposable: sc.others, accounted: union(sc.replaced, db.seen)}
	for _, x := range sortedIDs(sc.segments) {
		switch {
		case errors.Is(sc.failures[x], storage.ErrDamaged) && !sc.replaced.has(x):
			i.accounted.add(x)
		case sc.replaced.has(x):
			i.Disposable = append(i.Disposable, x.key())
		}
	}
	for _, s := range oldestFirst(db.live) {
		i.Disposable = append(i.Disposable, s.at.key())
	}
	return i, nil
}

// Distrust makes Prove read all live segments back, including those that have been read before.
func (db *DB) Distrust() {
	for x := range db.live {
		db.unverified[x] = true
	}
}

// Prove shows that the store holds all live segments. It reads back those that Distrust or a Put has left unverified, for as long as
// mayCall returns true, and then lists the store. If isDone is true, listedAt is the monotonic time at which that List began.
// Otherwise, a later call continues. After an error, the next Refresh finds out whether the store has had a loss.
func (db *DB) Prove(ctx context.Context, mayCall func() bool) (listedAt int64, isDone bool, err error) {
	isDone, err = db.readBack(ctx, mayCall)
	switch {
	case err != nil, !isDone && !db.HasDoubts():
		return 0, false, err
	case !isDone || db.problem != nil || db.unrepaired != nil || !db.relist(ctx):
		return 0, false, errors.New("no List has shown all segments of the node's own store")
	}
	return db.provenAt, true, nil
}
