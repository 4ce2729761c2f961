package readindex

import (
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
)

// order sorts the keys of all records, so that a read by prefix need not look at every record. The loop
// appends each new or removed key to changes. The next reader sorts these changes into runs. If too many
// changes pile up between two reads, the loop drops the order, and the next reader sorts all keys.
type order struct {
	maintained atomic.Bool // the loop notes changes

	mu      sync.Mutex // guards changes; held for a moment only, also by the loop
	changes []string   // keys that have come or gone since the last read

	sorting sync.Mutex // guards runs; never awaited by the loop
	runs    []run      // by key; none is empty, and nobody changes one
}

// note appends a new or removed key to changes. live is the number of live keys. If changes are over a
// quarter of these, note drops the order, since sorting all keys costs less than sorting in so many.
func (o *order) note(key string, live int64) {
	if !o.maintained.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.changes = append(o.changes, strings.Clone(key)); int64(len(o.changes)) > live/4+minPending {
		o.changes = nil
		o.maintained.Store(false)
		o.free()
	}
}

// minPending is how many changes are noted at least.
const minPending = 1000

// free drops the runs of an order that is not kept. A reader that holds sorting just now calls free
// when it is done. The caller holds mu.
func (o *order) free() {
	if !o.maintained.Load() && o.sorting.TryLock() {
		o.runs = nil
		o.sorting.Unlock()
	}
}

// read returns the keys that begin with prefix and come after a key, in order: the first ones if
// there are more than limit. Keys that come or go meanwhile may be missing or there.
func (o *order) read(x *Index, prefix, after string, limit int) []string {
	begin := max(prefix, after)
	var found []string
	for _, run := range o.runsFrom(x, begin, prefix, limit) {
		j, exists := slices.BinarySearch(run, begin)
		if exists && begin == after {
			j++
		}
		for _, key := range run[j:] {
			if len(found) == limit || !strings.HasPrefix(key, prefix) {
				return found
			}
			found = append(found, key)
		}
	}
	return found
}

// runsFrom sorts the changes into the runs. It returns the runs that may contain the first limit
// keys with prefix, from the key begin on.
func (o *order) runsFrom(x *Index, begin, prefix string, limit int) []run {
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.free()
	}()
	o.sorting.Lock()
	defer o.sorting.Unlock()
	o.mu.Lock()
	wasMaintained, changes := o.maintained.Swap(true), o.changes
	o.changes = nil
	o.mu.Unlock()
	if wasMaintained {
		o.merge(changes, x)
	} else {
		var keys []string
		x.Each(func(rec *core.Record) { keys = append(keys, rec.Key()) })
		slices.Sort(keys)
		o.runs = newRuns(slices.Compact(keys))
	}
	if len(o.runs) == 0 {
		return nil
	}
	first := o.runOf(begin)
	others := o.runs[first+1:]
	n := sort.Search(len(others), func(i int) bool { return !strings.HasPrefix(others[i][0], prefix) })
	return slices.Clone(o.runs[first : first+1+min(n, limit)])
}

// merge adds the changed keys that r has to the runs, and removes the others. It sorts changes.
func (o *order) merge(changes []string, x *Index) {
	slices.Sort(changes)
	changes = slices.Compact(changes)
	for len(changes) > 0 {
		i, n := o.runOf(changes[0]), len(changes)
		var old []string
		if i < len(o.runs) {
			old = o.runs[i]
		}
		if i+1 < len(o.runs) { // the others belong into later runs
			n = sort.SearchStrings(changes, o.runs[i+1][0])
		}
		keys := make([]string, 0, len(old)+n)
		for _, key := range changes[:n] {
			j, found := slices.BinarySearch(old, key)
			if keys = append(keys, old[:j]...); found {
				old = old[j+1:]
			} else {
				old = old[j:]
			}
			if x.Get(key) != nil {
				keys = append(keys, key)
			}
		}
		o.runs = slices.Replace(o.runs, i, min(i+1, len(o.runs)), newRuns(append(keys, old...))...)
		changes = changes[n:]
	}
}

// runOf returns the index of the run that contains key or would: the last run whose first key is
// not behind key, or else the first run.
func (o *order) runOf(key string) int {
	return max(1, sort.Search(len(o.runs), func(i int) bool { return o.runs[i][0] > key })) - 1
}

// run is a part of the keys, in order.
type run []string

// runSize is how many keys a run has at most.
const runSize = 128

// newRuns returns runs with copies of keys. Those of a run share their memory, and keep no info in memory.
func newRuns(keys []string) (runs []run) {
	size := runSize
	if len(keys) > runSize {
		size = runSize * 3 / 4 // there is room for others
	}
	for part := range slices.Chunk(keys, size) {
		text, r := strings.Join(part, ""), make(run, len(part))
		for i, key := range part {
			r[i], text = text[:len(key)], text[len(key):]
		}
		runs = append(runs, r)
	}
	return runs
}
