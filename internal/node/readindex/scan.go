package readindex

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
)

// unlimited is the limit of a read that returns all matches.
const unlimited = math.MaxInt

// scan visits every record of the given shards, and returns the lowest matches sorted by key, up to the given limit. A record matches if
// its key begins with prefix and the function wanted is nil or returns true.
func scan(shards []shard, prefix string, limit int, wanted func(*core.Record) bool) []*core.Record {
	var found []match
	var bound string // if not empty, enough matches up to this key have been found
	trim := func() {
		sortMatches(found, len(prefix))
		// A key is visited twice if it is removed and added again in the meantime.
		found = slices.CompactFunc(found, match.isDuplicate)
		if len(found) >= limit {
			found = found[:limit]
			bound = found[limit-1].rec.Key()
		}
	}
	visit := func(recs []*core.Record) {
		// In a large index, every record is a cache miss. This loop has no branch that depends on a record, so the
		// processor can wait for many of them at the same time.
		var keys [scanBatch]string
		for i, rec := range recs {
			keys[i] = rec.Key()
		}
		for i, rec := range recs {
			if !strings.HasPrefix(keys[i], prefix) || bound != "" && keys[i] > bound || wanted != nil && !wanted(rec) {
				continue
			}
			if len(found) == cap(found) {
				found = slices.Grow(found, len(found)) // append grows large slices in many small steps
			}
			if found = append(found, match{rec: rec}); len(found)/2 >= limit {
				trim()
			}
		}
	}
	// The batch must stay on the stack. During a garbage collection, write barriers would otherwise triple the time.
	batch := make([]*core.Record, 0, scanBatch)
	for i := range shards {
		shards[i].each(func(rec *core.Record) {
			if batch = append(batch, rec); len(batch) == scanBatch {
				visit(batch)
				batch = batch[:0]
			}
		})
	}
	visit(batch)
	trim()
	recs := make([]*core.Record, len(found))
	for i, m := range found {
		recs[i] = m.rec
	}
	return recs
}

// scanBatch is the number of records that scan loads before it examines them.
const scanBatch = 64

// A match is a record that is being sorted.
type match struct {
	digits uint64 // eight bytes of the key, big-endian and padded with zeros; equal keys have equal digits
	rec    *core.Record
}

func (m match) isDuplicate(other match) bool {
	return m.digits == other.digits && m.rec.Key() == other.rec.Key()
}

// sortMatches sorts ms by key. All keys must be equal in their first depth bytes, if padded with zeros.
//
// Comparing two records would take two cache misses, so sortMatches copies the next eight bytes of each key, sorts
// by these, and then does the same for each group of ties.
func sortMatches(ms []match, depth int) {
	const few = 8 // number of keys that are sorted faster by comparing them directly
	longest := 0
	for i := range ms {
		key := ms[i].rec.Key()
		var digits [8]byte
		copy(digits[:], key[min(depth, len(key)):])
		ms[i].digits, longest = binary.BigEndian.Uint64(digits[:]), max(longest, len(key))
	}
	if len(ms) <= few || longest <= depth {
		slices.SortFunc(ms, func(a, b match) int { return strings.Compare(a.rec.Key(), b.rec.Key()) })
		return
	}
	slices.SortFunc(ms, func(a, b match) int { return cmp.Compare(a.digits, b.digits) })
	for len(ms) > 0 {
		n := 1
		for n < len(ms) && ms[n].digits == ms[0].digits {
			n++
		}
		if n > 1 {
			sortMatches(ms[:n], depth+8)
		}
		ms = ms[n:]
	}
}
