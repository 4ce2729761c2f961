package gossip

import (
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// recordMap has records by key. One goroutine writes, and readers take no lock. Its tables point to the
// records, which contain their keys: a write takes less than half the time of one to a sync.Map, and
// allocates nothing. Shards limit how many records move at once when a table grows.
type recordMap struct {
	shards [shards]shard
	live   atomic.Int64 // number of records
}

const (
	shards    = 1 << shardBits
	shardBits = 4
	minSlots  = 8 // slots of a new table
)

// shard is a hash table with open addressing, at most three quarters full.
type shard struct {
	table atomic.Pointer[table]
	live  int // number of records
	used  int // slots that are not nil: records and removed ones
}

type table struct{ slots []slot }

// slot holds a record and the hash of its key. By the hashes, the loop finds a free slot and grows
// a table without reading other records, which are in no cache once there are many. The loop sets
// hash before rec, and never changes it after that.
type slot struct {
	rec  atomic.Pointer[core.Record]
	hash uint32
}

// removed marks the slot of a removed record, so that searches go on behind it. Its key is empty,
// which no info has.
var removed = new(core.Record)

// find returns the shard of a key with that [wire.HashKey], and what its slots have of the hash.
func (m *recordMap) find(keyHash uint64) (s *shard, hash uint32) {
	return &m.shards[keyHash%shards], uint32(keyHash >> shardBits)
}

func (m *recordMap) get(key string) *core.Record {
	if key == "" {
		return nil
	}
	s, hash := m.find(wire.HashKey(key))
	if t := s.table.Load(); t != nil {
		_, rec := t.slot(hash, key)
		return rec
	}
	return nil
}

// slot returns the slot and the record of key. If there is none, it returns a free slot and nil.
func (t *table) slot(hash uint32, key string) (*slot, *core.Record) {
	for i, mask := hash, uint32(len(t.slots)-1); ; i++ {
		s := &t.slots[i&mask]
		if rec := s.rec.Load(); rec == nil || s.hash == hash && rec.Key() == key {
			return s, rec
		}
	}
}

// set stores rec, and replaces the record with the same key. It reports whether there was none.
func (m *recordMap) set(rec *core.Record) (isNew bool) {
	s, hash := m.find(rec.KeyHash())
	t := s.table.Load()
	if t == nil || 4*s.used >= 3*len(t.slots) {
		t = s.grow()
	}
	p, old := t.slot(hash, rec.Key())
	if old == nil {
		p.hash = hash
	}
	p.rec.Store(rec)
	if old == nil {
		s.live++
		s.used++
		m.live.Add(1)
	}
	return old == nil
}

// grow moves the records of a shard to a new table, which they fill by half at most.
func (s *shard) grow() *table {
	size := minSlots
	for size <= 2*s.live {
		size *= 2
	}
	t := &table{slots: make([]slot, size)}
	if old := s.table.Load(); old != nil {
		for i := range old.slots {
			from := &old.slots[i]
			rec := from.rec.Load()
			if rec == nil || rec == removed {
				continue
			}
			to := from.hash & uint32(size-1)
			for t.slots[to].rec.Load() != nil {
				to = (to + 1) & uint32(size-1)
			}
			t.slots[to].hash = from.hash
			t.slots[to].rec.Store(rec)
		}
	}
	s.used = s.live
	s.table.Store(t)
	return t
}

// remove removes the record of key, and reports whether there was one.
func (m *recordMap) remove(key string) bool {
	s, hash := m.find(wire.HashKey(key))
	t := s.table.Load()
	if t == nil {
		return false
	}
	p, rec := t.slot(hash, key)
	if rec == nil {
		return false
	}
	p.rec.Store(removed)
	s.live--
	m.live.Add(-1)
	return true
}

// each calls f for each record, in no particular order. It may miss records that are set or removed
// meanwhile.
func (m *recordMap) each(f func(*core.Record)) {
	for i := range m.shards {
		t := m.shards[i].table.Load()
		if t == nil {
			continue
		}
		for j := range t.slots {
			if rec := t.slots[j].rec.Load(); rec != nil && rec != removed {
				f(rec)
			}
		}
	}
}

// isOwn reports whether the application wrote rec in this run: neither a link nor the Store brought it.
func isOwn(rec *core.Record) bool { return rec.From == 0 }

// isLive reports whether readers may see rec, which may be nil.
func isLive(rec *core.Record, now int64) bool {
	return rec != nil && rec.State == wire.Live && now < rec.Expires()
}

// ageWritten returns how old rec was when its origin wrote it: 0, unless it has a version of the
// application, or an earlier life of the origin has written it before. Until then at least, such an
// info keeps older ones out. One that does so for longer than it has existed does it for the sake
// of an info that it has replaced, and does not say how old it was.
func ageWritten(rec *core.Record) int64 {
	if rec.Keep > rec.Taken-rec.Born {
		return 0
	}
	return rec.Keep
}

// records has the live infos for readers, by key and in order. Only the loop writes. Readers take no lock,
// but for those who want keys in order.
type records struct {
	recordMap
	order order
}

func (r *records) set(rec *core.Record) {
	if r.recordMap.set(rec) {
		r.order.note(rec.Key(), r.live.Load())
	}
}

func (r *records) remove(key string) {
	if r.recordMap.remove(key) {
		r.order.note(key, r.live.Load())
	}
}

// pick finds the records that are live at now and whose keys match wanted, and returns them sorted by key.
func (r *records) pick(now int64, wanted *pattern) []*core.Record {
	keys := []string{wanted.text}
	if wanted.form != exact {
		keys = r.order.read(&r.recordMap, wanted.beginning(), "", math.MaxInt)
	}
	var recs []*core.Record
	for _, key := range keys {
		if !wanted.match(key) {
			continue
		}
		if rec := r.get(key); isLive(rec, now) {
			recs = append(recs, rec)
		}
	}
	return recs
}

// next reads the next 256 keys that begin with prefix and sort behind the key after. It returns their live
// records, sorted by key, and in last the last key it has read, "" if there are no further keys.
func (r *records) next(now int64, prefix, after string) (recs []*core.Record, last string) {
	const limit = 256
	keys := r.order.read(&r.recordMap, prefix, after, limit)
	for _, key := range keys {
		if rec := r.get(key); isLive(rec, now) {
			recs = append(recs, rec)
		}
	}
	if len(keys) == limit {
		last = keys[limit-1]
	}
	return recs, last
}

// order sorts the keys of all records, so that a read by prefix need not look at every record. The loop
// appends each new or removed key to changes. The next reader sorts these changes into runs. If too many
// changes pile up between two reads, the loop drops the order, and the next reader sorts all keys.
type order struct {
	isKept atomic.Bool // the loop notes changes

	mu      sync.Mutex // guards changes; held for a moment only, also by the loop
	changes []string   // keys that have come or gone since the last read

	sorting sync.Mutex // guards runs; never awaited by the loop
	runs    []run      // by key; none is empty, and nobody changes one
}

// note appends a new or removed key to changes. live is the number of live keys. If changes are over a
// quarter of these, note drops the order, since sorting all keys costs less than sorting in so many.
func (o *order) note(key string, live int64) {
	if !o.isKept.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.changes = append(o.changes, strings.Clone(key)); int64(len(o.changes)) > live/4+maxNoted {
		o.changes = nil
		o.isKept.Store(false)
		o.free()
	}
}

// maxNoted is how many changes are noted at least.
const maxNoted = 1000

// free drops the runs of an order that is not kept. A reader that holds sorting just now calls free
// when it is done. The caller holds mu.
func (o *order) free() {
	if !o.isKept.Load() && o.sorting.TryLock() {
		o.runs = nil
		o.sorting.Unlock()
	}
}

// read returns the keys that begin with prefix and come after a key, in order: the first ones if
// there are more than limit. Keys that come or go meanwhile may be missing or there.
func (o *order) read(r *recordMap, prefix, after string, limit int) []string {
	begin := max(prefix, after)
	var found []string
	for _, run := range o.runsFrom(r, begin, prefix, limit) {
		j, isThere := slices.BinarySearch(run, begin)
		if isThere && begin == after {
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
func (o *order) runsFrom(r *recordMap, begin, prefix string, limit int) []run {
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.free()
	}()
	o.sorting.Lock()
	defer o.sorting.Unlock()
	o.mu.Lock()
	wasKept, changes := o.isKept.Swap(true), o.changes
	o.changes = nil
	o.mu.Unlock()
	if wasKept {
		o.sortIn(changes, r)
	} else {
		var keys []string
		r.each(func(rec *core.Record) { keys = append(keys, rec.Key()) })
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

// sortIn adds the changed keys that r has to the runs, and removes the others. It sorts changes.
func (o *order) sortIn(changes []string, r *recordMap) {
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
			if r.get(key) != nil {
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
