package store

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Key is the state of one key: its current record, and the origins (node incarnations) that have written it.
//
// The store remembers all writers because of how it tells a peer "these are all of this origin's writes in this
// range of sequence numbers". Such a range must include the current record of every key that the origin wrote in
// it, even if another origin has overwritten the key since.
type Key struct {
	Record *Record // the current record; never nil
	// RejectOlderUntil is the monotonic time until which an overwritten entry of this key may still be live on
	// another node. In legacy mode (see [Store.KeepAll]), a tombstone or expired record is not garbage-collected
	// before then.
	RejectOlderUntil int64

	// dueAt is the deadline of the key's current item in Store.deadlines, or 0 if the key is not scheduled. For a
	// tombstone or expired record, that is when Store.collect next handles it. A key that has left the store
	// has the value of the constant "removed".
	dueAt int64
	// firstSeq and firstOrigin are the fields of the first writer. A struct would add padding to every key.
	firstSeq    uint64
	firstOrigin int32
	group       uint8       // one more than the index in deadlines.groups of the group that counts the key, or 0
	more        *keyDetails // nil for the typical key, which has one writer and whose record arrived in order
}

// removed is the value of Key.dueAt for a key that is no longer in the store.
const removed = -1

// keyDetails holds the state that few keys need.
type keyDetails struct {
	others writers // the writers after the first
	// digest is the hash that the record contributes to the store's digest. It is 0 unless the record is out of
	// order, meaning that its sequence number is above Origin.Covered.
	digest uint64
	// outOfOrderIn is the origin of the record if it is out of order, and nil otherwise.
	outOfOrderIn *Origin
	// logged is the position of the key's latest changelog entry, or 0 if it was never logged.
	logged uint64
}

// details returns k.more, which it allocates if necessary.
func (k *Key) details() *keyDetails {
	if k.more == nil {
		k.more = new(keyDetails)
	}
	return k.more
}

// trimDetails frees k.more if it holds nothing.
func (k *Key) trimDetails() {
	if d := k.more; d != nil && len(d.others.list) == 0 && d.outOfOrderIn == nil && d.logged == 0 {
		k.more = nil
	}
}

// logged returns the position of the key's latest changelog entry, or 0 if it was never logged.
func (k *Key) logged() uint64 {
	if k.more == nil {
		return 0
	}
	return k.more.logged
}

// cloneWriters returns the details for a copy of k in another store: a deep copy of the other writers, or nil.
func (k *Key) cloneWriters() *keyDetails {
	if k.more == nil || len(k.more.others.list) == 0 {
		return nil
	}
	w := &k.more.others
	return &keyDetails{others: writers{list: slices.Clone(w.list), positions: maps.Clone(w.positions)}}
}

// writer identifies an origin that has written a key. The zero value means no writer.
type writer struct {
	origin int32  // the origin's Index
	seq    uint64 // sequence number of the origin's latest write to the key
}

// writers lists the second and later origins that have written a key.
type writers struct {
	list []writer
	// positions maps an Origin.Index to its position in list. It is nil until the list grows beyond manyWriters.
	positions map[int32]int32
}

// Name returns the key as a string.
func (k *Key) Name() string { return k.Record.Key() }

// Compare orders keys by name.
func (k *Key) Compare(x *Key) int { return strings.Compare(k.Name(), x.Name()) }

// isRemoved reports whether k has been removed from the store. Heaps and write lists may still point to a removed
// key.
func (k *Key) isRemoved() bool { return k.dueAt == removed }

// endsAt returns the key's next deadline. For a live entry, that is the time at which it expires. For a tombstone
// or expired record, it is the time at which Store.collect should handle it.
func (k *Key) endsAt() int64 {
	if k.Record.State == wire.Live {
		return k.Record.Expires()
	}
	return k.dueAt
}

// find returns the writer whose Origin.Index is origin, or nil if it is not in the list.
func (w *writers) find(origin int32) *writer {
	if w.positions != nil {
		if i, ok := w.positions[origin]; ok {
			return &w.list[i]
		}
		return nil
	}
	for i := range w.list {
		if w.list[i].origin == origin {
			return &w.list[i]
		}
	}
	return nil
}

// add appends x, whose origin must not be in the list yet.
func (w *writers) add(x writer) {
	w.list = append(w.list, x)
	switch n := len(w.list); {
	case w.positions != nil:
		w.positions[x.origin] = int32(n - 1)
	case n > manyWriters:
		w.positions = make(map[int32]int32, 2*n)
		for i, x := range w.list {
			w.positions[x.origin] = int32(i)
		}
	}
}

// remove removes the writer whose Origin.Index is origin, if it is in the list.
func (w *writers) remove(origin int32) {
	i := slices.IndexFunc(w.list, func(x writer) bool { return x.origin == origin })
	if i < 0 {
		return
	}
	last := len(w.list) - 1
	w.list[i] = w.list[last]
	before := cap(w.list)
	w.list = shrink.Slice(w.list[:last])
	if w.positions != nil {
		delete(w.positions, origin)
		if i < last {
			w.positions[w.list[i].origin] = int32(i)
		}
		if cap(w.list) < before {
			w.positions = shrink.Map(w.positions)
		}
	}
}

// RejectsOlderFor returns how many nanoseconds after now the key must still reject older writes. [due.Never] means
// forever.
func (k *Key) RejectsOlderFor(now int64) int64 {
	if k.RejectOlderUntil == due.Never {
		return due.Never
	}
	return max(0, k.RejectOlderUntil-now)
}

// OutOfOrder returns the origin of the key's record if the record is above that origin's high-water mark. Otherwise
// it returns nil.
func (k *Key) OutOfOrder() *Origin {
	if k.more == nil {
		return nil
	}
	return k.more.outOfOrderIn
}

// Writers iterates over the origins that have written the key. It yields the Index of each origin and the sequence
// number of its latest write to the key.
func (k *Key) Writers() iter.Seq2[int32, uint64] {
	return func(yield func(int32, uint64) bool) {
		if k.firstSeq != 0 && !yield(k.firstOrigin, k.firstSeq) {
			return
		}
		if k.more == nil {
			return
		}
		for _, w := range k.more.others.list {
			if !yield(w.origin, w.seq) {
				return
			}
		}
	}
}

// seqOf returns a pointer to the sequence number of o's latest write to the key, or nil if o has not written the key.
func (k *Key) seqOf(o *Origin) *uint64 {
	if k.firstSeq != 0 && k.firstOrigin == o.Index {
		return &k.firstSeq
	}
	if k.more != nil {
		if w := k.more.others.find(o.Index); w != nil {
			return &w.seq
		}
	}
	return nil
}

// addWriter records that o wrote the key with sequence number seq. It returns false, and changes nothing, if that
// write or a later one by o is already known.
func (k *Key) addWriter(o *Origin, seq uint64) bool {
	last := k.seqOf(o)
	switch {
	case last != nil && *last >= seq:
		return false
	case last != nil:
		o.stale++
		*last = seq
	case k.firstSeq == 0:
		k.firstOrigin, k.firstSeq = o.Index, seq
	default:
		k.details().others.add(writer{o.Index, seq})
	}
	return true
}

// removeWriter removes o from the key's writers.
func (k *Key) removeWriter(o *Origin) {
	switch {
	case k.firstSeq != 0 && k.firstOrigin == o.Index:
		k.firstOrigin, k.firstSeq = 0, 0
	case k.more != nil:
		k.more.others.remove(o.Index)
		k.trimDetails()
	}
}

// LastWrite returns the sequence number of o's latest write to the key, or 0 if o has not written it.
func (k *Key) LastWrite(o *Origin) uint64 {
	if last := k.seqOf(o); last != nil {
		return *last
	}
	return 0
}
