package readindex

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
)

// order keeps sorted lists of keys, called spans, which let a read by prefix avoid scanning every record.
//
// Sorting all keys costs as much as several scans, and the result takes memory. The first read of a prefix therefore
// scans, and only a prefix that is read again gets a span. If many different prefixes are read, as when each request
// asks about another client, one span serves all prefixes with the same first component. Keys that come and go under
// other components then cost neither the loop nor these readers anything. If there are many such components too, one
// span of all keys replaces the others.
//
// Readers do the sorting, so that the event loop never has to. The loop only appends added and removed keys to the
// changes of their span, and the next reader merges them. If too many changes accumulate between two reads, the loop
// discards the span. A node that never reads by prefix pays nothing.
type order struct {
	// mu guards the fields below and span.changes. The loop takes it, so it must only be held briefly.
	mu sync.Mutex
	// spans points to an immutable slice, which the loop reads without mu. No key belongs to two spans.
	spans   atomic.Pointer[[]*span]
	scanned []string // the prefixes that were read by a scan
	visited int64    // number of records that these scans visited
}

const (
	smallIndex    = 128  // number of records up to which a scan takes only microseconds
	maxScans      = 8    // number of scans that cost about as much as sorting all keys
	maxSmallScans = 1000 // number of scans that justify the memory of a span in a small index
	maxSpans      = 16   // number of spans above which finding the span of a key would slow down the loop
	minPending    = 1000 // number of pending changes that a span always tolerates, even in a small index
)

// dropUnusedOrder frees the sorted keys of the prefixes that have not been read since the previous call. They may
// include keys that were removed long ago, because only a read applies removals.
func (x *Index) dropUnusedOrder() {
	o := &x.order
	o.mu.Lock()
	defer o.mu.Unlock()
	var used []*span
	for _, s := range o.all() {
		if s.isUsed.Swap(false) && x.Len() > smallIndex {
			used = append(used, s)
		}
	}
	if len(used) < len(o.all()) {
		o.spans.Store(&used)
		o.scanned, o.visited = nil, 0
	}
}

// all returns the current spans. The caller must not modify the slice.
func (o *order) all() []*span {
	if p := o.spans.Load(); p != nil {
		return *p
	}
	return nil
}

// covering returns the span that holds all keys that begin with prefix, or nil.
func (o *order) covering(prefix string) *span {
	for _, s := range o.all() {
		if strings.HasPrefix(prefix, s.prefix) {
			return s
		}
	}
	return nil
}

// without returns a copy of the current spans, except for the spans within prefix.
func (o *order) without(prefix string) []*span {
	return slices.DeleteFunc(slices.Clone(o.all()), func(s *span) bool { return strings.HasPrefix(s.prefix, prefix) })
}

// note records that key was added or removed. live is the current number of keys. Once the pending changes of a span
// exceed about a quarter of all keys, note discards the span, because starting over is then cheaper than merging.
//
// The change must already be visible in the index. A span that note does not find yet is filled by a later scan,
// which then sees the change.
func (o *order) note(key string, live int64) {
	s := o.covering(key)
	if s == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(s.changes) == 0 {
		s.isCurrent.Store(false)
	}
	if s.changes = append(s.changes, strings.Clone(key)); int64(len(s.changes)) > live/4+minPending {
		// Leave s.changes intact for readers that have already found s.
		spans := o.without(s.prefix)
		o.spans.Store(&spans)
		o.scanned, o.visited = nil, 0
	}
}

// spanFor returns the span from which to read the keys that begin with prefix, or nil if the caller should scan.
// live is the current number of keys.
func (o *order) spanFor(prefix string, live int) *span {
	s := o.covering(prefix)
	if s == nil {
		return o.addSpan(prefix, live)
	}
	if !s.isUsed.Load() { // An unconditional store would make concurrent readers compete for the cache line.
		s.isUsed.Store(true)
	}
	return s
}

// addSpan is like spanFor, for a prefix that had no span. It adds one if the scans so far justify that.
func (o *order) addSpan(prefix string, live int) *span {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.covering(prefix); s != nil { // Another reader was faster.
		return s
	}
	// Counting records instead of scans discounts the scans that were cheap because the index was still small.
	o.visited += int64(live)
	switch {
	case live <= smallIndex && o.visited <= maxSmallScans*smallIndex:
		return nil
	case o.visited > maxScans*int64(live) && len(o.all()) >= maxSpans:
		prefix = ""
	case o.visited > maxScans*int64(live):
		prefix = prefix[:strings.IndexByte(prefix, ':')+1]
	case !slices.Contains(o.scanned, prefix):
		o.scanned = append(o.scanned, strings.Clone(prefix))
		return nil
	}
	s := &span{prefix: strings.Clone(prefix)}
	s.isUsed.Store(true)
	spans := append(o.without(prefix), s)
	o.spans.Store(&spans)
	return s
}

// A span is the sorted list of all keys that begin with a prefix.
type span struct {
	prefix  string
	changes []string    // keys added or removed since the last read; guarded by order.mu
	isUsed  atomic.Bool // the span has been read since the last call to Index.Shrink
	// isCurrent is true if the runs are filled and no changes are pending, or if that will be so once sorting is
	// unlocked. It changes only under order.mu, and lets readers skip that lock.
	isCurrent atomic.Bool

	sorting sync.RWMutex // guards the fields below; the loop never takes it
	filled  bool         // whether a reader has collected the existing keys
	runs    []*run       // the keys in sorted order
	heads   []uint64     // for each run, the result of head for its first key; a search of these follows no pointers
}

// read returns up to limit keys that begin with prefix, in sorted order. It skips keys that are <= after. Keys that
// are added or removed concurrently may or may not be included.
func (s *span) read(x *Index, prefix, after string, limit int) []string {
	begin := max(prefix, after+"\x00") // the lowest key that read may return
	var found []string
	for _, r := range s.appendRuns(make([]*run, 0, 2), x, begin, prefix, limit) {
		for i := r.search(begin); i < len(r.ends); i++ {
			if len(found) == limit || !r.hasPrefix(i, prefix) {
				return found
			}
			found = append(found, r.key(i))
		}
	}
	return found
}

// appendRuns applies the pending changes, and then appends to dst the runs that read has to search. They contain the
// lowest keys that have the given prefix and are >= begin, up to the given limit.
func (s *span) appendRuns(dst []*run, x *Index, begin, prefix string, limit int) []*run {
	if !s.isCurrent.Load() {
		s.update(x)
	}
	s.sorting.RLock()
	defer s.sorting.RUnlock()
	for i, r := range s.runs[s.runOf(begin):] {
		if i > limit || i > 0 && !strings.HasPrefix(r.first, prefix) {
			break
		}
		dst = append(dst, r)
	}
	return dst
}

// update fills the runs, or applies the pending changes to them.
func (s *span) update(x *Index) {
	s.sorting.Lock()
	defer s.sorting.Unlock()
	x.order.mu.Lock()
	changes := s.changes
	s.changes = nil
	s.isCurrent.Store(true)
	x.order.mu.Unlock()
	if s.filled {
		s.merge(changes, x)
	} else {
		recs := x.scan(s.prefix, unlimited, nil)
		keys := make([]string, len(recs))
		for i, rec := range recs {
			keys[i] = rec.Key()
		}
		s.replace(0, 0, newRuns(keys))
		s.filled = true
	}
}

// merge applies the pending changes to the runs: a changed key is inserted if x still holds it, and removed
// otherwise. merge sorts changes in place.
func (s *span) merge(changes []string, x *Index) {
	slices.Sort(changes)
	changes = slices.Compact(changes)
	for len(changes) > 0 {
		i, n := s.runOf(changes[0]), len(changes)
		var old []string
		if i < len(s.runs) {
			old = s.runs[i].keys()
		}
		if i+1 < len(s.runs) { // keys from changes[n] on belong to later runs
			n = sort.SearchStrings(changes, s.runs[i+1].first)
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
		s.replace(i, min(i+1, len(s.runs)), newRuns(append(keys, old...)))
		changes = changes[n:]
	}
}

// replace puts runs in the place of s.runs[i:j].
func (s *span) replace(i, j int, runs []*run) {
	heads := make([]uint64, len(runs))
	for n, r := range runs {
		heads[n] = head(r.first[len(s.prefix):])
	}
	s.runs, s.heads = slices.Replace(s.runs, i, j, runs...), slices.Replace(s.heads, i, j, heads...)
}

// runOf returns the index of the run in which key belongs: the last run whose first key is not greater than key, or
// 0 if key sorts before all runs.
func (s *span) runOf(key string) int {
	rest, isWithin := strings.CutPrefix(key, s.prefix)
	h := head(rest)
	return max(1, sort.Search(len(s.runs), func(i int) bool {
		if isWithin && s.heads[i] != h {
			return s.heads[i] > h
		}
		return s.runs[i].first > key
	})) - 1
}

// A run is a non-empty, immutable sequence of consecutive keys. Consecutive keys tend to begin alike, so a run stores
// their common prefix only once.
type run struct {
	first  string   // the lowest key
	common int      // length of the prefix that all keys share
	tails  string   // the remainder of each key, concatenated
	ends   []uint32 // for each key, the offset in tails at which its remainder ends
	heads  []uint32 // for each key, four bytes of its remainder; a search of these touches far less memory than one of tails
}

// head returns the first eight bytes of s, padded with zeros. If the heads of two strings differ, the strings sort like them.
func head(s string) uint64 {
	var b [8]byte
	copy(b[:], s)
	return binary.BigEndian.Uint64(b[:])
}

// runSize is the maximum number of keys in a run.
const runSize = 128

// newRuns splits sorted keys into runs. It copies the keys, because a record's key shares memory with its value and
// would keep a replaced value from being garbage-collected.
func newRuns(keys []string) (runs []*run) {
	size := runSize
	if len(keys) > runSize {
		size = runSize * 3 / 4 // leave space for later insertions
	}
	var tails []byte
	for part := range slices.Chunk(keys, size) {
		numbers := make([]uint32, 2*len(part))
		r := &run{first: strings.Clone(part[0]), ends: numbers[:len(part)], heads: numbers[len(part):]}
		for last := part[len(part)-1]; r.common < len(r.first) && r.first[r.common] == last[r.common]; {
			r.common++
		}
		tails = tails[:0]
		for i, key := range part {
			tails = append(tails, key[r.common:]...)
			r.ends[i], r.heads[i] = uint32(len(tails)), uint32(head(key[r.common:])>>32)
		}
		r.tails = string(tails)
		runs = append(runs, r)
	}
	return runs
}

// tail returns key i without the common prefix.
func (r *run) tail(i int) string {
	if i == 0 {
		return r.tails[:r.ends[0]]
	}
	return r.tails[r.ends[i-1]:r.ends[i]]
}

func (r *run) key(i int) string { return r.first[:r.common] + r.tail(i) }

// hasPrefix reports whether key i begins with prefix. Unlike key, it does not allocate.
func (r *run) hasPrefix(i int, prefix string) bool {
	n := min(r.common, len(prefix))
	return r.first[:n] == prefix[:n] && strings.HasPrefix(r.tail(i), prefix[n:])
}

// keys returns all keys of r. The keys share one allocation.
func (r *run) keys() []string {
	var text strings.Builder
	text.Grow(len(r.ends)*r.common + len(r.tails))
	keys := make([]string, len(r.ends))
	for i := range keys {
		from := text.Len()
		text.WriteString(r.first[:r.common])
		text.WriteString(r.tail(i))
		keys[i] = text.String()[from:]
	}
	return keys
}

// search returns the index of the first key that is >= key, or the number of keys if all are lower.
func (r *run) search(key string) int {
	if key <= r.first {
		return 0
	}
	tail, ok := strings.CutPrefix(key, r.first[:r.common])
	if !ok {
		return len(r.ends)
	}
	h := uint32(head(tail) >> 32)
	return sort.Search(len(r.heads), func(i int) bool { return r.heads[i] > h || r.heads[i] == h && r.tail(i) >= tail })
}
