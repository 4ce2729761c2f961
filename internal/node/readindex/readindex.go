// Package readindex holds the live entries of a node in a form that any goroutine can read without
// involving the event loop.
//
// The protocol core has its own store, but only the event loop may touch it. After each step, the loop copies
// the changed record pointers into an [Index]. Records are immutable, so the two can share them.
package readindex

import (
	"math"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Index has records by key. One goroutine writes, and readers take no lock. Its tables point to the
// records, which contain their keys: a write takes less than half the time of one to a sync.Map, and
// allocates nothing. Shards limit how many records move at once when a table grows.
type Index struct {
	shards [shards]shard
	live   atomic.Int64 // number of records
	order  order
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

// removedSlot marks the slot of a removed record, so that searches go on behind it. Its key is empty,
// which no info has.
var removedSlot = new(core.Record)

// find returns the shard of a key with that [wire.HashKey], and what its slots have of the hash.
func (x *Index) find(keyHash uint64) (s *shard, hash uint32) {
	return &x.shards[keyHash%shards], uint32(keyHash >> shardBits)
}

func (x *Index) Get(key string) *core.Record {
	if key == "" {
		return nil
	}
	s, hash := x.find(wire.HashKey(key))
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

// Set stores rec, and replaces the record with the same key.
func (x *Index) Set(rec *core.Record) {
	s, hash := x.find(rec.KeyHash())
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
		x.order.note(rec.Key(), x.live.Add(1))
	}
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
			if rec == nil || rec == removedSlot {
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

// Remove removes the record of key, if there is one.
func (x *Index) Remove(key string) {
	s, hash := x.find(wire.HashKey(key))
	t := s.table.Load()
	if t == nil {
		return
	}
	p, rec := t.slot(hash, key)
	if rec == nil {
		return
	}
	p.rec.Store(removedSlot)
	s.live--
	x.order.note(key, x.live.Add(-1))
}

// Each calls f for each record, in no particular order. It may miss records that are set or removed
// meanwhile.
func (x *Index) Each(f func(*core.Record)) {
	for i := range x.shards {
		t := x.shards[i].table.Load()
		if t == nil {
			continue
		}
		for j := range t.slots {
			if rec := t.slots[j].rec.Load(); rec != nil && rec != removedSlot {
				f(rec)
			}
		}
	}
}

// Len returns the number of records.
func (x *Index) Len() int { return int(x.live.Load()) }

// IsLive reports whether readers may see rec, which may be nil.
func IsLive(rec *core.Record, now int64) bool {
	return rec != nil && rec.State == wire.Live && now < rec.Expires()
}

// Match finds the records that are live at now and whose keys match wanted, and returns them sorted by key.
func (x *Index) Match(now int64, wanted *keymatch.Pattern) []*core.Record {
	prefix, exact := wanted.LiteralPrefix()
	keys := []string{prefix}
	if !exact {
		keys = x.order.read(x, prefix, "", math.MaxInt)
	}
	var recs []*core.Record
	for _, key := range keys {
		if !wanted.Match(key) {
			continue
		}
		if rec := x.Get(key); IsLive(rec, now) {
			recs = append(recs, rec)
		}
	}
	return recs
}

// Page reads the next 256 keys that begin with prefix and sort behind the key after. It returns their live
// records, sorted by key, and in last the last key it has read, "" if there are no further keys.
func (x *Index) Page(now int64, prefix, after string) (recs []*core.Record, last string) {
	const limit = 256
	keys := x.order.read(x, prefix, after, limit)
	for _, key := range keys {
		if rec := x.Get(key); IsLive(rec, now) {
			recs = append(recs, rec)
		}
	}
	if len(keys) == limit {
		last = keys[limit-1]
	}
	return recs, last
}
