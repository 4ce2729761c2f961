package persist

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// maxChanges is the number of pending changes above which the needless ones are dropped.
	maxChanges = 1 << 16

	// manyDead is a number of collected tombstones that is too low to make a rewrite due; see Entries.hasExcessDead.
	manyDead = 1 << 12

	// maxSupersededBytes is the total size of overwritten records above which superseded changes are dropped,
	// however few they are.
	maxSupersededBytes = 4 << 20
)

// A change is a record that the Store has yet to get.
type change struct {
	*core.Record
	isNew bool // whether its key had no live record in the Store, apart from the earlier changes in the same list
}

// A queue holds the changes that the next write will persist. Its size follows the node's entries, and neither the rate of the
// changes nor the time for which the Store fails or stalls. The zero value is empty.
type queue struct {
	changes         []change
	supersededBytes int // upper bound on the size of the overwritten records in changes
	dead            int // upper bound on the number of tombstones and expired records in changes
	limit           int // twice len(changes) after the last coalesce; the next one waits for this length

	// mayBeStored says that a write of some of the changes has failed. Its Put can still take effect, so no key counts as new.
	mayBeStored bool

	// hasGaps says that the Store may have a value whose tombstone the queue has dropped. Only a rewrite removes such a value.
	hasGaps bool
}

// add appends c. The list keeps overwritten values in memory, outside Limits.Bytes, so add drops those from time to time. The threshold
// grows with the list, which keeps the cost of the scan proportional to the bytes written.
func (q *queue) add(c change) {
	if n := len(q.changes); n == cap(q.changes) { // append would grow a large slice by only a quarter
		q.changes = slices.Grow(q.changes, n)
	}
	q.changes = append(q.changes, c)
	if c.State != wire.Live {
		q.dead++
	}
	if q.supersededBytes > max(maxSupersededBytes, core.EntryOverhead*len(q.changes)) {
		q.changes, q.supersededBytes = lastPerKey(q.changes), 0
	}
}

// putBack returns the changes of a write that may have failed to the front of q.
func (q *queue) putBack(failed queue) {
	q.changes, q.supersededBytes = lastPerKey(append(failed.changes, q.changes...)), 0
	q.limit, q.hasGaps = max(q.limit, failed.limit), q.hasGaps || failed.hasGaps
	q.dead, q.mayBeStored = q.dead+failed.dead, q.mayBeStored || len(failed.changes) > 0
}

// noteStored records that the Store has recs, or may get them, other than through q.
func (q *queue) noteStored(recs map[string]*core.Record) {
	for i, c := range q.changes {
		q.changes[i].isNew = c.isNew && recs[c.Key()] == nil
	}
}

// hasManyDead reports whether a coalesce before the write is worthwhile, because it may keep many collected tombstones out of the Store.
func (q *queue) hasManyDead() bool { return q.dead > manyDead && !q.mayBeStored }

// isLong reports whether coalesce is due. It would find nothing to drop if the changes only add keys, as in a join.
func (q *queue) isLong() bool {
	return len(q.changes) > max(q.limit, maxChanges) && (q.supersededBytes > 0 || q.dead > 0)
}

// coalesce drops superseded changes, and the tombstones and expired records for whose keys isCollected returns true.
//
// While the Store works, it drops only those of new keys, which need no rewrite. The other keys were live during the last write,
// so their number is bounded.
func (q *queue) coalesce(isCollected func(key string) bool) {
	q.changes = slices.DeleteFunc(lastPerKey(q.changes), func(c change) bool {
		isDropped := c.State != wire.Live && (c.isNew || q.mayBeStored) && isCollected(c.Key())
		q.hasGaps = q.hasGaps || isDropped && q.mayBeStored
		return isDropped
	})
	q.supersededBytes, q.limit = 0, 2*len(q.changes)
}

// isEmpty reports whether the Store needs nothing from q.
func (q *queue) isEmpty() bool { return len(q.changes) == 0 && !q.hasGaps }

// lastPerKey merges the changes of each key into one, which has the last record. It modifies changes in place.
func lastPerKey(changes []change) []change {
	index := make(map[string]int, len(changes))
	merged := changes[:0]
	for _, c := range changes {
		if i, ok := index[c.Key()]; ok {
			merged[i].Record = c.Record
		} else {
			index[c.Key()] = len(merged)
			merged = append(merged, c)
		}
	}
	clear(changes[len(merged):])
	return merged
}

func recordsOf(changes []change) []*core.Record {
	recs := make([]*core.Record, len(changes))
	for i, c := range changes {
		recs[i] = c.Record
	}
	return recs
}
