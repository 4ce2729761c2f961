// Package viewcache remembers the decoded values of a View, so that a read need not decode an entry again.
//
// The cache holds one value for each key, together with the record that it was decoded from. Records are immutable, so
// comparing two pointers tells whether the value is up to date, and nothing has to invalidate the cache.
//
// Suppose that a reader asks for the record of "svc:a". The cache decodes it, and returns that value to later readers.
// The writer then refreshes the entry. The next reader brings a new record with the same bytes, so the cache keeps the value.
// Finally the writer deletes the entry. No reader asks for it again, and its value stays until the cache is full. The reader
// that finds it full drops the values of all records that the node no longer has.
//
// The cache is a hash table with linear probing, in which a slot is never freed. A sync.Map would take 100 bytes more for
// each key, and would make the garbage collector follow several times as many pointers.
//
// A scan reads nearly the same records in the same order as the previous one. It therefore has a [Hint] for each position, and
// searches the table only for the records that have changed or moved.
package viewcache

import (
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A Cache maps records to their decoded values. The zero value is an empty Cache. It is safe for concurrent use, and no
// caller ever waits for another.
type Cache[T any] struct {
	table        atomic.Pointer[table[T]] // nil until a value is added
	isRebuilding atomic.Bool              // whether a goroutine is replacing the table

	// hints is nil until the first scan. It is dropped with each table, so a replaced value stays only until the next scan or rebuild.
	hints atomic.Pointer[[]Hint[T]]
}

// A Hint remembers the value that was last read at one position of a scan. It is safe for concurrent use.
type Hint[T any] struct{ item atomic.Pointer[item[T]] }

// Hints returns at least n hints, for the positions of a scan. Concurrent scans may share them.
func (c *Cache[T]) Hints(n int) []Hint[T] {
	if hints := c.hints.Load(); hints != nil && n <= len(*hints) && n >= len(*hints)/2 {
		return *hints
	}
	hints := make([]Hint[T], n+n/8)
	c.hints.Store(&hints)
	return hints
}

// Value returns the decoded value of rec, if that is the value that h remembers. Otherwise it returns nil. The caller must
// not modify the value.
func (h *Hint[T]) Value(rec *core.Record) *T {
	if x := h.item.Load(); x != nil && x.rec == rec && x.ok {
		return &x.value
	}
	return nil
}

// An item is the result of decoding one record. It is immutable once it is in a table.
type item[T any] struct {
	rec   *core.Record
	value T
	hash  uint32 // the hash of the record's key
	ok    bool   // whether decoding succeeded
}

// Value returns the results of decode, which must decode the value of rec. It does not call decode if it has the results
// for the same key and bytes. current holds the records whose values are worth keeping. Unless hint is nil, it
// remembers the results.
//
// Concurrent callers may each decode the same record. A value that is added while another caller rebuilds the table may be
// lost, and is then decoded again.
func (c *Cache[T]) Value(rec *core.Record, hint *Hint[T], current *readindex.Index, decode func() (T, bool)) (value T, ok bool) {
	x := c.itemOf(rec, current, decode)
	if hint != nil {
		hint.item.Store(x)
	}
	return x.value, x.ok
}

// itemOf returns the item of rec, which it adds if necessary.
func (c *Cache[T]) itemOf(rec *core.Record, current *readindex.Index, decode func() (T, bool)) *item[T] {
	hash := uint32(wire.HashKey(rec.Key()))
	var old *item[T]
	if t := c.table.Load(); t != nil {
		_, old = t.find(hash, rec.Key())
	}
	if old != nil && old.rec == rec {
		return old
	}

	next := &item[T]{rec: rec, hash: hash}
	if old != nil && old.rec.Value() == rec.Value() {
		next.value, next.ok = old.value, old.ok
	} else {
		next.value, next.ok = decode()
	}
	c.put(next, current)
	return next
}

// put adds x, and rebuilds the table if it is full. It discards x if another goroutine is already doing that.
func (c *Cache[T]) put(x *item[T], current *readindex.Index) {
	if c.table.Load().put(x) || !c.isRebuilding.CompareAndSwap(false, true) {
		return
	}
	defer c.isRebuilding.Store(false)

	t := c.table.Load()
	if t.put(x) {
		return // another goroutine has rebuilt the table since the first attempt
	}
	c.table.Store(newTable(append(t.currentItems(current), x)))
	c.hints.Store(nil)
}

// A table is a hash table of a fixed size. A slot that holds an item only ever holds items of the same key.
type table[T any] struct {
	slots []atomic.Pointer[item[T]]
	room  atomic.Int64 // number of keys that may still be added; negative once the table has refused one
}

// minRoom is the number of keys that a new table accepts in any case, so that a small View is rarely rebuilt.
const minRoom = 16

// newTable returns a table that holds items and accepts as many again, which keeps the amortized cost of rebuilding
// constant. A third of the slots always stay free, so that every search ends soon.
func newTable[T any](items []*item[T]) *table[T] {
	keys := 2*len(items) + minRoom
	t := &table[T]{slots: make([]atomic.Pointer[item[T]], keys+keys/2)}
	t.room.Store(int64(keys))
	for _, x := range items {
		t.put(x)
	}
	return t
}

// find returns the slot and the item of key. If key is absent, it returns a free slot and nil.
func (t *table[T]) find(hash uint32, key string) (*atomic.Pointer[item[T]], *item[T]) {
	i := int(uint64(hash) * uint64(len(t.slots)) >> 32)
	for {
		x := t.slots[i].Load()
		if x == nil || x.hash == hash && x.rec.Key() == key {
			return &t.slots[i], x
		}

		i++
		if i == len(t.slots) {
			i = 0
		}
	}
}

// put stores x in place of any item with the same key, and reports whether it succeeded. A nil table counts as full.
func (t *table[T]) put(x *item[T]) bool {
	if t == nil {
		return false
	}
	for {
		slot, old := t.find(x.hash, x.rec.Key())
		if old == nil && t.room.Add(-1) < 0 {
			return false
		}
		// If another goroutine takes the free slot first, the room is not returned. The table is merely rebuilt sooner.
		if slot.CompareAndSwap(old, x) {
			return true
		}
	}
}

// currentItems returns the items whose records are in current. t may be nil.
func (t *table[T]) currentItems(current *readindex.Index) []*item[T] {
	if t == nil {
		return nil
	}
	var items []*item[T]
	for i := range t.slots {
		if x := t.slots[i].Load(); x != nil && current.Get(x.rec.Key()) == x.rec {
			items = append(items, x)
		}
	}
	return items
}
