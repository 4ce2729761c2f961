package store

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Name returns the key itself, as its record has it.
func (k *Key) Name() string { return k.Record.Key() }

// Compare orders keys by name.
func (k *Key) Compare(x *Key) int { return strings.Compare(k.Name(), x.Name()) }

// isForgotten reports whether the store does not have the key any more.
func (k *Key) isRemoved() bool { return k.collectAt < 0 }

// endsAt returns when the record expires, or when what is left of it is forgotten.
func (k *Key) endsAt() int64 {
	if k.Record.State == wire.Live {
		return k.Record.Expires()
	}
	return k.collectAt
}

// manyWriters is up to how many writers of a key are searched one by one.
const manyWriters = 16

// clone returns a copy of w, which may be nil.
func (w *writers) clone() *writers {
	if w == nil {
		return nil
	}
	return &writers{list: slices.Clone(w.list), positions: maps.Clone(w.positions)}
}

// find returns the writer whose origin has that Index, nil if there is none.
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

// add appends a writer. The caller has checked that its origin is not in the list.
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

// remove removes the writer whose origin has that Index, if there is one.
func (w *writers) remove(origin int32) {
	i := slices.IndexFunc(w.list, func(x writer) bool { return x.origin == origin })
	if i < 0 {
		return
	}
	last := len(w.list) - 1
	w.list[i] = w.list[last]
	w.list = w.list[:last]
	if w.positions != nil {
		delete(w.positions, origin)
		if i < last {
			w.positions[w.list[i].origin] = int32(i)
		}
	}
}

// ShutsOutOlderFor returns for how much longer the key keeps out older infos, [due.Never] for ever.
func (k *Key) ShutsOutOlderFor(now int64) int64 {
	if k.ShutOutUntil == due.Never {
		return due.Never
	}
	return max(0, k.ShutOutUntil-now)
}

// Uncovered returns the origin of the record if the node does not cover the record, else nil.
func (k *Key) Uncovered() *Origin { return k.outOfOrderIn }

// Writers iterates over the origins that wrote the key, by Index, and the number of the last write
// of each.
func (k *Key) Writers() iter.Seq2[int32, uint64] {
	return func(yield func(int32, uint64) bool) {
		if k.first.seq != 0 && !yield(k.first.origin, k.first.seq) {
			return
		}
		if k.others == nil {
			return
		}
		for _, w := range k.others.list {
			if !yield(w.origin, w.seq) {
				return
			}
		}
	}
}

// writer returns o as a writer of the key, nil if it is none.
func (k *Key) writer(o *Origin) *writer {
	if k.first.seq != 0 && k.first.origin == o.Index {
		return &k.first
	}
	if k.others == nil {
		return nil
	}
	return k.others.find(o.Index)
}

// wrote notes that o wrote the key at seq, and reports whether that is the newest such write known.
func (k *Key) addWriter(o *Origin, seq uint64) bool {
	w := k.writer(o)
	switch {
	case w != nil && w.seq >= seq:
		return false
	case w != nil:
		o.stale++
		w.seq = seq
	case k.first.seq == 0:
		k.first = writer{o.Index, seq}
	default:
		if k.others == nil {
			k.others = new(writers)
		}
		k.others.add(writer{o.Index, seq})
	}
	return true
}

// unwrite removes o from the writers of the key.
func (k *Key) removeWriter(o *Origin) {
	switch {
	case k.first.seq != 0 && k.first.origin == o.Index:
		k.first = writer{}
	case k.others != nil:
		if k.others.remove(o.Index); len(k.others.list) == 0 {
			k.others = nil
		}
	}
}

// LastWrite returns the number of the last write of the key by o, 0 if there is none.
func (k *Key) LastWrite(o *Origin) uint64 {
	if w := k.writer(o); w != nil {
		return w.seq
	}
	return 0
}

// shutOutUntil returns until when a record itself asks to keep out older ones of its key.
func rejectOlderUntil(rec *Record) int64 {
	switch {
	case rec.State == wire.Tombstone:
		return rec.Expires()
	case rec.Keep != 0:
		return After(rec.Born, rec.Keep)
	}
	return 0
}
