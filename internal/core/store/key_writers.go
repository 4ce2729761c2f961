package store

import (
	"iter"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

// The typical key has one writer, whose latest write is the current record. The record then implies the writer, and the
// key lists none. A record that was restored from disk implies that there is no writer. In all other cases, the key
// lists all its writers in its details.
//
// Suppose that a node writes a key, restarts and writes it again. The second write makes the key list both origins. When
// the store drops the first origin, the record implies the remaining writer, and the key frees its list.
//
// A record must therefore be replaced with one of another origin or sequence number only by Store.addWriter, or after
// Store.listWriters.

// writer identifies an origin that has written a key. The zero value means no writer.
type writer struct {
	origin int32  // the origin's Index
	seq    uint64 // sequence number of the origin's latest write to the key
}

// writers lists the origins that have written a key. Their order determines that of the stand-ins in a frame.
type writers struct {
	first  writer // zero if the first writer has been removed, until another writer is added
	others []writer
	// positions maps an Origin.Index to its position in others. It is nil until others grows beyond manyWriters.
	positions map[int32]int32
}

// find returns the writer whose Origin.Index is origin, or nil if it is not listed.
func (w *writers) find(origin int32) *writer {
	if w.first.seq != 0 && w.first.origin == origin {
		return &w.first
	}

	if w.positions != nil {
		if i, ok := w.positions[origin]; ok {
			return &w.others[i]
		}
		return nil
	}

	for i := range w.others {
		if w.others[i].origin == origin {
			return &w.others[i]
		}
	}
	return nil
}

// set adds x, or replaces the writer with the same origin.
func (w *writers) set(x writer) {
	if old := w.find(x.origin); old != nil {
		*old = x
		return
	}
	if w.first.seq == 0 {
		w.first = x
		return
	}

	w.others = append(w.others, x)
	switch n := len(w.others); {
	case w.positions != nil:
		w.positions[x.origin] = int32(n - 1)
	case n > manyWriters:
		w.positions = make(map[int32]int32, 2*n)
		for i, x := range w.others {
			w.positions[x.origin] = int32(i)
		}
	}
}

// remove removes the writer whose Origin.Index is origin, if it is listed.
func (w *writers) remove(origin int32) {
	if w.first.seq != 0 && w.first.origin == origin {
		w.first = writer{}
		return
	}
	i := slices.IndexFunc(w.others, func(x writer) bool { return x.origin == origin })
	if i < 0 {
		return
	}

	last := len(w.others) - 1
	w.others[i] = w.others[last]
	before := cap(w.others)
	w.others = shrink.Slice(w.others[:last])

	if w.positions != nil {
		delete(w.positions, origin)
		if i < last {
			w.positions[w.others[i].origin] = int32(i)
		}
		if cap(w.others) < before {
			w.positions = shrink.Map(w.positions)
		}
	}
}

// only returns the writer if exactly one is listed, and otherwise the zero value.
func (w *writers) only() writer {
	switch {
	case len(w.others) == 0:
		return w.first
	case len(w.others) == 1 && w.first.seq == 0:
		return w.others[0]
	}
	return writer{}
}

// listsWriters returns keyDetails.listsWriters.
func (k *Key) listsWriters() bool { return k.more != nil && k.more.listsWriters }

// hasLaterWriter reports whether one of the key's writers came after another one. That other writer may have been dropped.
func (k *Key) hasLaterWriter() bool {
	return k.more != nil && (k.more.isTakenOver || len(k.more.writers.others) > 0)
}

// LastWrite returns the sequence number of o's latest write to the key, or 0 if o has not written it.
func (k *Key) LastWrite(o *Origin) uint64 {
	switch {
	case k.listsWriters():
		if w := k.more.writers.find(o.Index); w != nil {
			return w.seq
		}
	case k.Record != nil && o.Wrote(k):
		return k.Record.Seq
	}
	return 0
}

// Writers iterates over the origins that have written k. It yields the Index of each origin and the sequence number of
// its latest write to the key.
func (s *Store) Writers(k *Key) iter.Seq2[int32, uint64] {
	return func(yield func(int32, uint64) bool) {
		if !k.listsWriters() {
			if w := s.impliedWriter(k); w.seq != 0 {
				yield(w.origin, w.seq)
			}
			return
		}

		listed := &k.more.writers
		if w := listed.first; w.seq != 0 && !yield(w.origin, w.seq) {
			return
		}
		for _, w := range listed.others {
			if !yield(w.origin, w.seq) {
				return
			}
		}
	}
}

// impliedWriter returns the writer of k, which must not list its writers. It returns the zero value if k has no writer.
func (s *Store) impliedWriter(k *Key) writer {
	r := k.Record
	if r == nil || r.IsStored() {
		return writer{}
	}

	o := s.Origin(r.Node, r.Incarnation)
	if o == nil {
		o = s.OnlyInBase(r.Node, r.Incarnation)
	}
	if o == nil {
		return writer{} // k has been removed, and the origin has been dropped since then
	}
	return writer{o.Index, r.Seq}
}

// addWriter records that o wrote k with the sequence number seq, and makes rec the record of k. rec is the winner of that
// write and the previous record. addWriter returns false if that write or a later one by o was already known.
func (s *Store) addWriter(k *Key, o *Origin, seq uint64, rec *Record) bool {
	last := k.LastWrite(o)
	isNewest := last < seq
	if isNewest && last != 0 {
		o.stale++
	}

	latest := max(last, seq)
	isOnlyWriter := !k.listsWriters() && (last != 0 || k.Record == nil || k.Record.IsStored())
	if isOnlyWriter && rec.isWrite(o, latest) {
		k.Record = rec
		return isNewest
	}

	s.listWriters(k).set(writer{o.Index, latest})
	k.Record = rec
	s.trimWriters(k)
	return isNewest
}

// removeWriter removes o from the writers of k.
func (s *Store) removeWriter(k *Key, o *Origin) {
	// The writers of a removed key are not kept up to date, so they may refer to origins that have been dropped.
	if k.isRemoved() || k.LastWrite(o) == 0 {
		return
	}
	s.listWriters(k).remove(o.Index)
	s.trimWriters(k)
}

// listWriters makes k list its writers, if it does not yet, and returns them.
func (s *Store) listWriters(k *Key) *writers {
	d := k.details()
	if d.listsWriters {
		return &d.writers
	}

	implied := s.impliedWriter(k)
	if d.isTakenOver {
		d.writers.others = []writer{implied}
	} else {
		d.writers.first = implied
	}
	d.listsWriters = true
	d.isTakenOver = false
	return &d.writers
}

// trimWriters frees the writers that k lists if its record implies them. It is the inverse of listWriters.
func (s *Store) trimWriters(k *Key) {
	d := k.more
	only := d.writers.only()
	if only.seq == 0 || !k.Record.isWrite(s.At(only.origin), only.seq) {
		return
	}

	d.isTakenOver = len(d.writers.others) > 0
	d.listsWriters = false
	d.writers = writers{}
	k.trimDetails()
}

// isWrite reports whether r is the write of o with the sequence number seq.
func (r *Record) isWrite(o *Origin, seq uint64) bool {
	return r.Seq == seq && r.Node == o.ID.Node && r.Incarnation == o.ID.Incarnation
}

// cloneWriters returns the details for a copy of k in another store. They describe only the writers, and may be nil.
func (k *Key) cloneWriters() *keyDetails {
	switch {
	case k.listsWriters():
		w := k.more.writers
		w.others = slices.Clone(w.others)
		w.positions = maps.Clone(w.positions)
		return &keyDetails{writers: w, listsWriters: true}
	case k.labels().isTakenOver:
		return &sharedDetails[0].takenOver
	}
	return nil
}
