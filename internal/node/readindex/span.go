package readindex

import (
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A span is the sorted list of all keys that begin with a prefix.
//
// Sorting a million keys takes a second, so no single reader does that, and no reader waits for it. Each does a bounded
// share of the work, and then searches wherever the keys are at that moment. There are three stages:
//
//  1. The keys of each shard are sorted into a part. A shard that has no part yet is scanned.
//  2. Once every shard has a part, the parts are moved into the runs, lowest keys first.
//  3. Once the parts are empty, the pending changes are applied to the runs.
//
// A key that moves is added to the runs before it is removed from its part or from the changes. A reader that searches the
// runs last therefore misses no key.
type span struct {
	prefix string
	// changes lists the keys that were added or removed, and that the runs do not reflect yet. It is guarded by order.mu.
	// Its elements never change, so a reader may keep the slice.
	changes []string
	isUsed  atomic.Bool // the span has been read since the last call to Index.Shrink
	// isCurrent is true if the runs hold all keys. It changes only under order.mu, and lets readers skip that lock.
	isCurrent atomic.Bool

	claimed atomic.Int32                   // number of shards that readers have begun to sort; may exceed shards
	parts   [shards]atomic.Pointer[[]*run] // immutable slices; nil until the shard is sorted

	merging sync.Mutex // held during stages 2 and 3; only ever acquired by TryLock
	isMoved bool       // stage 2 has finished; guarded by merging

	// mu guards runs and heads, and is only held briefly. The holder of merging may read them without it.
	mu    sync.RWMutex
	runs  []*run   // the keys in sorted order
	heads []uint64 // for each run, the result of head for its first key; a search of these follows no pointers
}

const (
	readerShare = 1 << 14 // number of keys after which a reader stops sorting; about 10 ms of work
	changeCost  = 4       // what a change counts toward readerShare, because it may need a whole run to be copied
	sortCost    = 12      // sorting a shard takes at most as long as this many scans of it
)

// A query selects the lowest keys that begin with prefix and are >= begin, up to the limit.
type query struct {
	prefix, begin string
	limit         int
}

// selects reports whether key is in the range of q.
func (q query) selects(key string) bool { return strings.HasPrefix(key, q.prefix) && key >= q.begin }

// read returns up to limit keys that begin with prefix, in sorted order. It skips keys that are <= after. The result may
// include keys that have been removed. Keys that are added concurrently may or may not be included.
func (s *span) read(x *Index, prefix, after string, limit int) []string {
	q := query{prefix, max(prefix, after+"\x00"), limit}

	// Get finds a new key before the span has it. A caller that has just found the key must find it here too.
	changing := x.changing.Load()
	var keys []string
	if s.update(x, q) {
		keys = s.search(nil, q)
	} else {
		keys = s.searchEverywhere(x, q)
	}
	if changing == nil || !q.selects(changing.Key()) {
		return keys
	}
	if i, ok := slices.BinarySearch(keys, changing.Key()); !ok {
		keys = slices.Insert(keys, i, changing.Key())
	}
	return keys[:min(len(keys), limit)]
}

// records is like read, but returns the records of all keys that begin with prefix.
func (s *span) records(x *Index, prefix string) (recs []*core.Record) {
	q := query{prefix, prefix, unlimited}

	changing := x.changing.Load() // see read
	if s.update(x, q) {
		recs = recordsOf(x, s.appendRuns(make([]*run, 0, usualRuns), q), q)
	} else {
		for _, key := range s.searchEverywhere(x, q) {
			if rec := x.Get(key); rec != nil {
				recs = append(recs, rec)
			}
		}
	}
	if changing == nil || !q.selects(changing.Key()) {
		return recs
	}
	i, ok := slices.BinarySearchFunc(recs, changing.Key(), func(rec *core.Record, key string) int { return strings.Compare(rec.Key(), key) })
	if rec := x.Get(changing.Key()); !ok && rec != nil {
		recs = slices.Insert(recs, i, rec)
	}
	return recs
}

// update does the share of the sorting that falls to a reader of q. It reports whether the runs now hold all keys that have been
// passed to order.note.
func (s *span) update(x *Index, q query) (isCurrent bool) {
	if !s.isCurrent.Load() {
		share := readerShare
		if q.prefix == s.prefix && q.limit == unlimited { // this reader would have to sort all keys anyway
			share = unlimited
		}
		s.advance(x, share)
	}
	return s.isCurrent.Load()
}

// searchEverywhere returns the keys that q selects, in order, from a span that is not current.
func (s *span) searchEverywhere(x *Index, q query) []string {
	keys := s.search(s.searchUnmerged(x, q), q)
	slices.Sort(keys)
	keys = slices.Compact(keys)
	return keys[:min(len(keys), q.limit)]
}

// search appends to dst the keys of the runs that q selects.
func (s *span) search(dst []string, q query) []string {
	return appendKeys(dst, s.appendRuns(make([]*run, 0, usualRuns), q), q)
}

// usualRuns is the number of runs that a reader lists on its stack. They hold about 3,000 keys.
const usualRuns = 32

// appendRuns appends to dst the runs that may have keys that q selects.
func (s *span) appendRuns(dst []*run, q query) []*run {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i, r := range s.runs[s.runOf(q.begin):] {
		if i > q.limit || i > 0 && !strings.HasPrefix(r.first, q.prefix) {
			break
		}
		dst = append(dst, r)
	}
	return dst
}

// searchUnmerged returns, in any order, at least the keys that q selects among those that are not in the runs yet.
func (s *span) searchUnmerged(x *Index, q query) (keys []string) {
	for _, key := range x.order.pending(s) {
		if q.selects(key) {
			keys = append(keys, key)
		}
	}
	for i := range s.parts {
		if part := s.parts[i].Load(); part != nil {
			next := sort.Search(len(*part), func(j int) bool { return (*part)[j].first > q.begin })
			keys = appendKeys(keys, (*part)[max(next, 1)-1:], q)
			continue
		}
		for _, rec := range scan(x.shards[i:i+1], q.prefix, q.limit, func(rec *core.Record) bool { return rec.Key() >= q.begin }) {
			keys = append(keys, rec.Key())
		}
	}
	return keys
}

// advance works on the stages until it has handled the given number of keys, or until the rest is up to other readers.
// Concurrent readers sort different shards, so that a crowd of them does not starve the only one that makes progress.
func (s *span) advance(x *Index, share int) {
	// The reader spends on sorting the time that it saves because some shards no longer need a scan.
	for extra := s.claimed.Load() / sortCost; share > 0 && s.claimed.Load() < shards; extra-- {
		if i := s.claimed.Add(1) - 1; i < shards {
			n := s.sortShard(x, int(i))
			if extra <= 0 {
				share -= n
			}
		}
	}
	if share <= 0 || !s.merging.TryLock() {
		return
	}
	defer s.merging.Unlock()
	if !s.isMoved {
		share -= s.moveParts(share)
		if !s.isMoved {
			return
		}
	}
	changes := x.order.pending(s)
	n := min(len(changes), max(share, 0)/changeCost)
	s.merge(slices.Clone(changes[:n]), func(key string) bool { return x.Get(key) != nil })
	x.order.applied(s, n)
}

// sortShard creates the part of shard i, and returns the number of its keys.
func (s *span) sortShard(x *Index, i int) int {
	recs := scan(x.shards[i:i+1], s.prefix, unlimited, nil)
	keys := make([]string, len(recs))
	for j, rec := range recs {
		keys[j] = rec.Key()
	}
	part := newRuns(keys)
	s.parts[i].Store(&part)
	return len(keys)
}

// moveParts moves about the given number of the lowest keys from the parts to the runs, and returns the exact number. It
// does nothing until all parts exist, because the keys of a late one would need every run to be copied again.
func (s *span) moveParts(limit int) int {
	var parts [shards][]*run
	for i := range parts {
		part := s.parts[i].Load()
		if part == nil {
			return 0
		}
		parts[i] = *part
	}
	var keys []string
	for len(keys) < limit {
		var lowest *[]*run
		for i, part := range parts {
			if len(part) > 0 && (lowest == nil || part[0].first < (*lowest)[0].first) {
				lowest = &parts[i]
			}
		}
		if s.isMoved = lowest == nil; s.isMoved {
			break
		}
		keys, *lowest = append(keys, (*lowest)[0].keys()...), (*lowest)[1:]
	}
	s.merge(keys, func(string) bool { return true })
	for i, part := range parts {
		rest := append([]*run(nil), part...) // a copy, so that the moved runs can be garbage-collected
		s.parts[i].Store(&rest)
	}
	return len(keys)
}

// merge inserts into the runs those of the changed keys for which isPresent returns true, and removes the others. It sorts
// changes in place.
func (s *span) merge(changes []string, isPresent func(key string) bool) {
	slices.Sort(changes)
	changes = slices.Compact(changes)
	for len(changes) > 0 {
		i, n := s.runOf(changes[0]), len(changes)
		if i+1 < len(s.runs) { // keys from changes[n] on belong to later runs
			n = sort.SearchStrings(changes, s.runs[i+1].first)
		}
		var old []string
		if i < len(s.runs) {
			if r := s.runs[i].edited(changes[:n], isPresent); r != nil {
				s.replace(i, i+1, []*run{r})
				changes = changes[n:]
				continue
			}
			old = s.runs[i].keys()
		}
		keys := make([]string, 0, len(old)+n)
		for _, key := range changes[:n] {
			j, found := slices.BinarySearch(old, key)
			keys = append(keys, old[:j]...)
			if found {
				old = old[j+1:]
			} else {
				old = old[j:]
			}
			if isPresent(key) {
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
	s.mu.Lock()
	defer s.mu.Unlock()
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
