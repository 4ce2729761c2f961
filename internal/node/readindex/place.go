package readindex

import (
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A place says where a reader has found a key, so that the next one needs neither the key's text nor its hash. From the highest
// bits to the lowest, it holds the serial number of a table, a slot of that table, and the table's shard. Zero is no place.
//
// The writer knows nothing about places. One becomes useless when its key is removed or its table is replaced, and Index.at
// notices both.
type place = uint64

// Places enlarge a run by two thirds, so only a read of minPlaced to maxPlaced keys creates them. A smaller read gains little. A
// larger one is too slow to be made for each request anyway.
const (
	minPlaced = 16
	maxPlaced = 1 << 14
)

// appendPlaced appends to dst the records of x for the keys of r from index "from" up to "to", and remembers their places.
func (r *run) appendPlaced(dst []*core.Record, x *Index, from, to int) []*core.Record {
	if r.places.Load() == nil {
		r.places.CompareAndSwap(nil, new(make([]place, len(r.ends))))
	}
	places := *r.places.Load()
	for i := from; i < to; i++ {
		rec := x.at(atomic.LoadUint64(&places[i]))
		if rec == nil {
			var p place
			rec, p = x.locate(r.key(i))
			atomic.StoreUint64(&places[i], p)
		}
		if rec != nil {
			dst = append(dst, rec)
		}
	}
	return dst
}

// at returns the current record of the key that was found at p, or nil if the caller must look that key up.
func (x *Index) at(p place) *core.Record {
	t := x.shards[p%shards].table.Load()
	if t == nil || t.serial != uint32(p>>32) {
		return nil
	}
	if rec := t.recs[uint32(p)/shards].Load(); rec != removedSlot {
		return rec
	}
	return nil
}

// locate is like [Index.Get] for a key that has been in x, but also returns its place.
func (x *Index) locate(key string) (*core.Record, place) {
	keyHash := wire.HashKey(key)
	s, hash := x.find(keyHash)
	t := s.table.Load()
	i, rec := t.slot(hash, key)
	if rec == nil {
		return nil, 0 // another key may take the free slot
	}
	return rec, place(t.serial)<<32 | place(i)*shards | keyHash%shards
}
