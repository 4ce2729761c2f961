package store

import (
	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Two nodes hold the same if their digests are equal. The digest hashes the marks of the origins that count,
// which say how far each of them is covered, and each record above the mark of its origin. Such a record is
// uncovered: it stands for its key, but the range it belongs to was not claimed, since that came in
// part, or since another origin's range brought the record.

// Digest hashes all that the node holds, as of the last Tidy.
func (s *Store) Digest() uint64 { return wire.Hash(s.hash, uint64(s.marks)) }

// Marks returns how many origins count, see [Store.Counts].
func (s *Store) Marks() int { return s.marks }

// Tidy does, once for all that an input has brought, what would cost more for each record: it sorts
// late writes and brings the digest up to date.
func (s *Store) Tidy() {
	for _, o := range s.unsorted {
		o.sort()
	}
	s.unsorted = s.unsorted[:0]
	for _, o := range s.advanced {
		o.isAdvanced = false
		for { // only records that Covered has passed: a peer may move it by one, frame after frame, below a million others
			_, k, ok := o.recheck.Pop(int64(o.Covered))
			if !ok {
				break
			}
			if k.outOfOrderIn == o {
				s.hashKey(k)
			}
		}
	}
	s.advanced = s.advanced[:0]
	for _, k := range s.rehash {
		s.hashKey(k)
	}
	clear(s.rehash)
	s.rehash = s.rehash[:0]
	s.recount()
}

// hashKey brings a key's part of the digest up to date.
func (s *Store) hashKey(k *Key) {
	was, old := k.digest, k.outOfOrderIn
	k.digest, k.outOfOrderIn = 0, nil
	if !k.isRemoved() && k.Record.isDigested() {
		// An origin that only the base has covers all that stands there.
		o := s.Origin(k.Record.Node, k.Record.Incarnation)
		if o != nil && k.Record.Seq > o.Covered {
			k.digest, k.outOfOrderIn = outOfOrderHash(k.Record), o
		}
	}
	if o := k.outOfOrderIn; o != old {
		if old != nil {
			if delete(old.outOfOrder, k.Name()); len(old.outOfOrder) == 0 {
				old.recheck = nil
			}
		}
		if o != nil && o.outOfOrder == nil {
			o.outOfOrder = map[string]*Key{}
		}
		if o != nil {
			o.outOfOrder[k.Name()] = k
		}
	}
	if k.digest != 0 && k.digest != was {
		k.outOfOrderIn.recheckLater(k)
	}
	s.hash ^= was ^ k.digest
}

// isDigested reports whether r is part of the digest while it is uncovered.
func (r *Record) isDigested() bool { return r.State != wire.Expired && r.Grave != Aged }

func outOfOrderHash(rec *Record) uint64 { return wire.Hash(rec.Node, rec.Incarnation, rec.Seq, 1) }

// recheckLater has Tidy look at k again once Covered has come to its record.
func (o *Origin) recheckLater(k *Key) {
	if len(o.recheck) > 2*len(o.outOfOrder)+64 {
		o.recheck.Keep(func(x due.Item[*Key]) bool {
			return x.Value.outOfOrderIn == o && int64(x.Value.Record.Seq) == x.At
		})
	}
	o.recheck.Push(int64(k.Record.Seq), k)
}

// HasUncovered reports whether there are records of o that the node does not cover.
func (o *Origin) HasUncovered() bool { return len(o.outOfOrder) > 0 }

// recount brings the marks in the digest up to date.
func (s *Store) recount() {
	for _, x := range s.recounts {
		x.t.isStale = false
		if x.t.hash != 0 {
			s.marks--
		}
		s.hash ^= x.t.hash
		x.t.hash = markHash(x.o, x.t, s.keepsAll)
		if x.t.hash != 0 {
			s.marks++
		}
		s.hash ^= x.t.hash
	}
	clear(s.recounts)
	s.recounts = s.recounts[:0]
}

// KeepsAll returns what KeepAll was told last.
func (s *Store) KeepsAll() bool { return s.keepsAll }

// KeepAll says whether there are members of releases that never forget an origin. As long as there are,
// every origin counts, and none is dropped.
func (s *Store) KeepAll(on bool) {
	if s.keepsAll == on {
		return
	}
	s.keepsAll = on
	for i := range s.Indexes() {
		if o := s.Copied(i); o != nil {
			s.recountLater(o, &o.tally)
		} else {
			s.recountLater(s.base.origins[i], s.baseTally(s.base.origins[i]))
		}
	}
	s.recount()
}
