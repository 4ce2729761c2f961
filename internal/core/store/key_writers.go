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

// writers lists the origins that have written a key. Their order determines that of the stand-ins in a frame. Position 0 is that of
// the first writer. It holds the zero value if that writer has been removed, until another writer is added.
//
// The first two positions need no allocation, because most keys that list their writers were written by one run and deleted by
// another. Their fields are stored apart, which avoids padding and keeps keyDetails within 64 bytes.
type writers struct {
	seqs    [2]uint64
	origins [2]int32     // one more than writer.origin, so that 0 means that position 1 is unused
	more    *moreWriters // nil unless there are more than two positions
}

type moreWriters struct {
	list []writer // from position 2 on
	// positions maps the Origin.Index of each writer in list to its position. It is nil until list grows to manyWriters.
	positions map[int32]int32
}

// last returns the last position that is in use, or 0.
func (w *writers) last() int {
	switch {
	case w.more != nil:
		return 1 + len(w.more.list)
	case w.origins[1] != 0:
		return 1
	}
	return 0
}

// at returns the writer at position i.
func (w *writers) at(i int) writer {
	if i >= len(w.seqs) {
		return w.more.list[i-len(w.seqs)]
	}
	return writer{max(w.origins[i]-1, 0), w.seqs[i]}
}

// put stores x at position i, which may be the one after the last.
func (w *writers) put(i int, x writer) {
	if i < len(w.seqs) {
		w.origins[i], w.seqs[i] = x.origin+1, x.seq
		return
	}
	if w.more == nil {
		w.more = new(moreWriters)
	}
	m := w.more
	if i > w.last() {
		m.list = append(m.list, x)
	}
	m.list[i-len(w.seqs)] = x
	switch {
	case m.positions != nil:
		m.positions[x.origin] = int32(i)
	case len(m.list) >= manyWriters:
		m.positions = make(map[int32]int32, 2*len(m.list))
		for j, x := range m.list {
			m.positions[x.origin] = int32(len(w.seqs) + j)
		}
	}
}

// find returns the position of the writer whose Origin.Index is origin, or -1 if it is not listed.
func (w *writers) find(origin int32) int {
	switch {
	case w.seqs[0] != 0 && w.origins[0] == origin+1:
		return 0
	case w.origins[1] == origin+1:
		return 1
	case w.more == nil:
		return -1
	case w.more.positions != nil:
		if i, ok := w.more.positions[origin]; ok {
			return int(i)
		}
		return -1
	}
	if i := slices.IndexFunc(w.more.list, func(x writer) bool { return x.origin == origin }); i >= 0 {
		return len(w.seqs) + i
	}
	return -1
}

// set adds x, or replaces the writer with the same origin.
func (w *writers) set(x writer) {
	switch i := w.find(x.origin); {
	case i >= 0:
		w.put(i, x)
	case w.seqs[0] == 0:
		w.put(0, x)
	default:
		w.put(w.last()+1, x)
	}
}

// remove removes the writer whose Origin.Index is origin, if it is listed. Unless that is the first writer, the last one takes its place.
func (w *writers) remove(origin int32) {
	i, m := w.find(origin), w.more
	switch {
	case i < 0:
		return
	case i == 0 || m == nil:
		w.origins[i], w.seqs[i] = 0, 0
		return
	}

	last := w.last()
	moved, before := w.at(last), cap(m.list)
	delete(m.positions, origin)
	delete(m.positions, moved.origin)
	m.list = shrink.Slice(m.list[:len(m.list)-1])
	if i < last {
		w.put(i, moved)
	}
	switch {
	case len(m.list) == 0:
		w.more = nil
	case m.positions != nil && cap(m.list) < before:
		m.positions = shrink.Map(m.positions)
	}
}

// only returns the writer if exactly one is listed, and otherwise the zero value.
func (w *writers) only() writer {
	if last := w.last(); last == 0 || last == 1 && w.seqs[0] == 0 {
		return w.at(last)
	}
	return writer{}
}

// listsWriters returns keyDetails.listsWriters.
func (k *Key) listsWriters() bool { return k.more != nil && k.more.listsWriters }

// hasLaterWriter reports whether one of the key's writers came after another one. That other writer may have been dropped.
func (k *Key) hasLaterWriter() bool {
	return k.more != nil && (k.more.isTakenOver || k.more.writers.last() > 0)
}

// LastWrite returns the sequence number of o's latest write to the key, or 0 if o has not written it.
func (k *Key) LastWrite(o *Origin) uint64 {
	switch {
	case k.listsWriters():
		if i := k.more.writers.find(o.Index); i >= 0 {
			return k.more.writers.at(i).seq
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
		for i := 0; i <= listed.last(); i++ {
			if w := listed.at(i); (i > 0 || w.seq != 0) && !yield(w.origin, w.seq) {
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
		d.writers.put(1, implied)
	} else {
		d.writers.put(0, implied)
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

	d.isTakenOver = d.writers.last() > 0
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
		if w.more != nil {
			w.more = &moreWriters{slices.Clone(w.more.list), maps.Clone(w.more.positions)}
		}
		return &keyDetails{writers: w, listsWriters: true}
	case k.labels().isTakenOver:
		return &sharedDetails[0].takenOver
	}
	return nil
}
