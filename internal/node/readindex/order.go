package readindex

import (
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
)

// order is a sorted list of all keys, which lets a read by prefix avoid scanning every record.
//
// Readers do the sorting, so that the event loop never has to. The loop only appends added and removed keys to a
// list of changes, and the next reader merges that list into the sorted keys. If too many changes accumulate
// between two reads, the loop discards the sorted keys, and the next reader rebuilds them. A node that never reads
// by prefix pays nothing.
type order struct {
	// maintained is true while the fields runs and changes together describe the current set of keys. A reader sets
	// it, and the event loop clears it when it discards the sorted keys.
	maintained atomic.Bool

	mu      sync.Mutex // guards changes; the loop takes it, so it must only be held briefly
	changes []string   // keys added or removed since the last read

	sorting sync.Mutex // guards runs; the loop never blocks on it
	runs    []run      // all keys in sorted order; each run is non-empty and immutable
}

// note records that key was added or removed. live is the current number of keys. Once the pending changes exceed
// about a quarter of the keys, note discards the order, because sorting from scratch is then cheaper than merging.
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

// minPending is the number of pending changes that note always tolerates, even in a small index.
const minPending = 1000

// free releases the runs if the order has been discarded. If a reader currently holds o.sorting, free does nothing,
// and that reader calls free again when it finishes. The caller must hold o.mu.
func (o *order) free() {
	if !o.maintained.Load() && o.sorting.TryLock() {
		o.runs = nil
		o.sorting.Unlock()
	}
}

// read returns up to limit keys that begin with prefix, in sorted order. It skips keys that are <= after. Keys that
// are added or removed concurrently may or may not be included.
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

// runsFrom applies the pending changes, and then returns the runs that read has to search. They contain the lowest
// keys that have the given prefix and are >= begin, up to the given limit.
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

// merge applies the pending changes to the runs: a changed key is inserted if x still holds it, and removed
// otherwise. merge sorts changes in place.
func (o *order) merge(changes []string, x *Index) {
	slices.Sort(changes)
	changes = slices.Compact(changes)
	for len(changes) > 0 {
		i, n := o.runOf(changes[0]), len(changes)
		var old []string
		if i < len(o.runs) {
			old = o.runs[i]
		}
		if i+1 < len(o.runs) { // keys from changes[n] on belong to later runs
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

// runOf returns the index of the run in which key belongs: the last run whose first key is not greater than key, or
// 0 if key sorts before all runs.
func (o *order) runOf(key string) int {
	return max(1, sort.Search(len(o.runs), func(i int) bool { return o.runs[i][0] > key })) - 1
}

// A run is a sorted slice of consecutive keys.
type run []string

// runSize is the maximum number of keys in a run.
const runSize = 128

// newRuns splits sorted keys into runs. It copies the keys of each run into one string, because a record's key
// shares memory with its value and would keep a replaced value from being garbage-collected.
func newRuns(keys []string) (runs []run) {
	size := runSize
	if len(keys) > runSize {
		size = runSize * 3 / 4 // leave space for later insertions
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
