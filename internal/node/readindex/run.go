package readindex

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A run is a non-empty, immutable sequence of consecutive keys. Consecutive keys tend to begin alike, so a run stores
// their common prefix only once.
type run struct {
	first  string   // the lowest key
	common int      // length of the prefix that all keys share
	tails  string   // the remainder of each key, concatenated
	ends   []uint32 // for each key, the offset in tails at which its remainder ends
	heads  []uint32 // for each key, four bytes of its remainder; a search of these touches far less memory than one of tails

	// places is nil, or says where a reader has last found each key. It is the only part of a run that changes. Its elements are
	// accessed atomically too.
	places atomic.Pointer[[]place]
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
		n := len(part)
		numbers := make([]uint32, 2*n)
		r := &run{first: strings.Clone(part[0]), ends: numbers[:n], heads: numbers[n:]}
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

// edited returns a copy of r that has those of the sorted changes for which isPresent returns true, and not the others. It
// copies the unchanged keys in bulk, which is several times faster than newRuns. That matters beside a burst of writes in random
// order, where nearly every change is in another run. It returns nil if the first key or the common prefix might change, or
// the run might have to be split.
func (r *run) edited(changes []string, isPresent func(key string) bool) *run {
	size := len(r.ends) + len(changes)
	if size > runSize || changes[0] <= r.first || !strings.HasPrefix(changes[len(changes)-1], r.first[:r.common]) {
		return nil
	}
	numbers := make([]uint32, 2*size)
	e := &run{first: r.first, common: r.common, ends: numbers[:0:size], heads: numbers[size:size]}
	var oldPlaces, places []place
	if p := r.places.Load(); p != nil {
		oldPlaces, places = *p, make([]place, size)
		e.places.Store(new(places))
	}
	length := len(r.tails)
	for _, key := range changes {
		length += len(key) - r.common
	}
	var tails strings.Builder
	tails.Grow(length)

	next := 0 // the first key of r that has been neither copied nor skipped
	copyUntil := func(j int) {
		if j == next {
			return
		}
		for i := next; i < j && places != nil; i++ {
			places[len(e.ends)+i-next] = atomic.LoadUint64(&oldPlaces[i])
		}
		start := r.ends[next] - uint32(len(r.tail(next)))
		for _, end := range r.ends[next:j] {
			e.ends = append(e.ends, end-start+uint32(tails.Len()))
		}
		e.heads = append(e.heads, r.heads[next:j]...)
		tails.WriteString(r.tails[start:r.ends[j-1]])
		next = j
	}
	for _, key := range changes {
		tail := key[r.common:]
		copyUntil(r.search(key))
		if next < len(r.ends) && r.tail(next) == tail {
			next++
		}
		if isPresent(key) {
			tails.WriteString(tail)
			e.ends = append(e.ends, uint32(tails.Len()))
			e.heads = append(e.heads, uint32(head(tail)>>32))
		}
	}
	copyUntil(len(r.ends))
	e.tails = tails.String()
	return e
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

// selected returns the range of the indexes of the keys that q selects, whatever its limit is.
func (r *run) selected(q query) (from, to int) {
	from, to = r.search(q.begin), len(r.ends)
	if from == to || r.hasPrefix(to-1, q.prefix) {
		return from, to
	}
	to = from
	for r.hasPrefix(to, q.prefix) {
		to++
	}
	return from, to
}

// recordsOf returns the records of x for the keys of runs that q selects, whatever its limit is. The runs must be in order.
func recordsOf(x *Index, runs []*run, q query) []*core.Record {
	size := 0
	for _, r := range runs {
		from, to := r.selected(q)
		size += to - from
	}
	if size == 0 {
		return nil
	}

	recs := make([]*core.Record, 0, size)
	for _, r := range runs {
		from, to := r.selected(q)
		if from < to && minPlaced <= size && size <= maxPlaced {
			recs = r.appendPlaced(recs, x, from, to)
			continue
		}
		for i := from; i < to; i++ {
			if rec := x.Get(r.key(i)); rec != nil {
				recs = append(recs, rec)
			}
		}
	}
	return recs
}

// appendKeys appends to dst the keys of runs that q selects. The runs must be in order, and dst gains at most q.limit keys.
func appendKeys(dst []string, runs []*run, q query) []string {
	before := len(dst)
	for _, r := range runs {
		for i := r.search(q.begin); i < len(r.ends); i++ {
			if len(dst)-before == q.limit || !r.hasPrefix(i, q.prefix) {
				return dst
			}
			dst = append(dst, r.key(i))
		}
	}
	return dst
}
