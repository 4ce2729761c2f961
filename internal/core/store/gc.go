package store

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A dead record, which is a tombstone or an expired record, stays in the store so that an older write of its key
// cannot bring the key back. An expired record is garbage-collected after tombstoneTTL, and a tombstone after the
// much longer retention period (see [Retention]). The two kinds have separate budgets, so that a stream of
// short-lived keys cannot evict tombstones.
//
// Earlier releases garbage-collect tombstones after tombstoneTTL. At that age a tombstone is therefore left out of
// the digest, so that digests still match in a mixed cluster. In legacy mode (see [Store.KeepAll]), the store
// follows the rule of releases 1 and 2 instead: a dead record stays for as long as any entry that it replaced could
// still be live on another node.

// Budget limits the number of dead records in a store. When a limit is exceeded, the oldest records are evicted. A
// zero field means no limit.
type Budget struct {
	Lapsed    int // limit on expired records
	Deletions int // hard limit on tombstones of any age
	Retained  int // soft limit on tombstones; only those older than tombstoneTTL are evicted for it
	Unsent    int // tombstones above Deletions that may wait to be sent; see Store.IsUnsent

	// SharedBytes limits the combined size of live entries and tombstones, so tombstones can use the room that live
	// entries leave. They may use DeletionBytes in any case. LapsedBytes limits the size of the expired records. If
	// SharedBytes is zero, none of the three applies.
	SharedBytes, DeletionBytes, LapsedBytes int64
}

// classOf returns the garbage-collection class of a record that is about to be stored. An expired record that
// replaced an entry with a longer TTL has in effect deleted that entry, so it is retained like a tombstone.
func (s *Store) classOf(r *Record) GCClass {
	switch {
	case r.State == wire.Live:
		return NotDead
	case r.State == wire.Tombstone, s.outlasts(r, r.Keep()) && s.Retains(r.Key()):
		return Recent
	}
	return Lapsed
}

// scheduleGC schedules a call to collect for k, whose record is a tombstone or has expired. The parameter "at" is
// the monotonic time of that call. If such records now exceed the budget, scheduleGC evicts the oldest.
func (s *Store) scheduleGC(k *Key, at int64) {
	class := k.Record.Class
	s.schedule(k, max(at, 1))
	if class == Lapsed {
		for over(s.classCount[Lapsed], s.Budget.Lapsed) && s.evict(Lapsed, true) {
		}
		return
	}
	s.TrimDeletions()
}

// TrimDeletions evicts the oldest tombstones while their number exceeds the Budget. It stops at a tombstone that has
// not been sent yet, so the caller must call it again later. A burst of deletions would otherwise evict its own
// tombstones, and the peers would keep the entries and spread them again.
func (s *Store) TrimDeletions() {
	b := &s.Budget
	for over(s.Deletions(), b.Retained) && s.evict(Aged, false) {
	}
	for over(s.Deletions(), b.Deletions) {
		if s.evict(Aged, false) {
			continue
		}
		if s.Deletions()-b.Deletions <= b.Unsent && s.isOldestUnsent() || !s.evict(Recent, false) {
			return
		}
	}
}

// HasExcessDeletions reports whether [Store.TrimDeletions] has work left.
func (s *Store) HasExcessDeletions() bool {
	return !s.keepsAll && over(s.Deletions(), s.Budget.Deletions)
}

// isOldestUnsent reports whether a peer is waiting for the tombstone of the class Recent that evict would choose.
func (s *Store) isOldestUnsent() bool {
	for q := &s.deadlines.byClass[Recent]; len(*q) > 0; s.deadlines.pop(q, due.Never) {
		if x := (*q)[0]; isCurrent(Recent, x) {
			return s.IsUnsent(x.Value.Record)
		}
	}
	return false
}

// over reports whether n exceeds limit. A limit of zero means no limit.
func over(n, limit int) bool { return limit > 0 && n > limit }

// collect handles a tombstone or expired record whose deadline (the parameter "at") has passed. Usually it removes
// the key k from the store. There are two exceptions:
//
//   - In legacy mode (see [Store.KeepAll]), removal is postponed while an entry that the record replaced may still
//     be live on another node.
//   - A tombstone that is still within its retention period stays, but moves from the class Recent to the class
//     Aged, which leaves it out of the digest.
func (s *Store) collect(now, at int64, k *Key) {
	old := k.Record
	until := old.RetainedUntil(now, Retention(s.tombstoneTTL))
	if old.State == wire.Expired {
		until = min(until, After(old.Born, old.Keep()))
	}
	switch {
	case s.keepsAll && k.RejectOlderUntil > at && old.Class != Aged:
		s.scheduleGC(k, min(k.RejectOlderUntil, After(at, s.tombstoneTTL)))
	case old.Class == Recent && until > now && !s.keepsAll && s.Retains(k.Name()):
		k.Record = old.Clone()
		k.Record.Class = Aged
		s.replaced(old, k.Record)
		s.rehash = append(s.rehash, k)
		s.scheduleGC(k, until)
	default:
		s.release(k)
	}
}

// release garbage-collects k, whose record is a tombstone or has expired. If the record was retained as a deletion,
// release advances s.Collected to the time of that deletion.
func (s *Store) release(k *Key) {
	if r := k.Record; r.Class != Lapsed && s.Retains(r.Key()) {
		s.Collected = max(s.Collected, min(r.Stamp().Wall, r.EndedAt()))
	}
	s.remove(k)
}

// evict garbage-collects the oldest record of a class before its deadline, and reports whether it found one. It
// evicts nothing in legacy mode (see [Store.KeepAll]).
//
// If spareLast is true, evict skips a record that is the only one left from its origin (its writer). Evicting that
// record would remove the origin from the digest, and a peer with a larger budget would then resend the origin's
// records forever.
func (s *Store) evict(class GCClass, spareLast bool) bool {
	for !s.keepsAll {
		at, k, ok := s.deadlines.pop(&s.deadlines.byClass[class], due.Never)
		switch {
		case !ok:
			return false
		case !isCurrent(class, due.Item[*Key]{At: at, Value: k}):
		case spareLast && s.IsOnlyRecord(k.Record):
			s.deadlines.push(&s.deadlines.spared, Lapsed, s.Known(), k)
		default:
			if class != Lapsed {
				s.Evicted++
			}
			if o := s.Origin(k.Record.Node, k.Record.Incarnation); o != nil {
				o.editGaps().evictedUntil = max(o.EvictedUntil(), at)
			}
			s.release(k)
			return true
		}
	}
	return false
}

// IsOnlyRecord reports whether rec is the only record that keeps its origin in the digest.
func (s *Store) IsOnlyRecord(rec *Record) bool {
	o := s.Origin(rec.Node, rec.Incarnation)
	return o != nil && o.records == 1
}

// DeadKeys appends the keys of all records of o to keys. ok is false if [Store.EvictKeys] would not make o
// droppable, usually because o has a live entry.
func (s *Store) DeadKeys(keys []*Key, o *Origin) (_ []*Key, ok bool) {
	if !s.mayDrop(o) {
		return keys, false
	}
	left := o.records + o.aged
	for i := len(o.writes) - 1; i >= 0 && left > 0; i-- {
		if w := o.writes[i]; w.IsLast(o) && o.Wrote(w.Key) {
			if w.Key.Record.Class == NotDead {
				return keys, false
			}
			keys = append(keys, w.Key)
			left--
		}
	}
	return keys, left == 0
}

// EvictKeys garbage-collects the keys that [Store.DeadKeys] has returned, ahead of their time. It returns how many of
// them were retained as deletions, and does not count them in Store.Evicted.
func (s *Store) EvictKeys(keys []*Key) (deletions int) {
	for _, k := range keys {
		if k.Record.Class != Lapsed {
			deletions++
		}
		s.release(k)
	}
	return deletions
}

// Deletions returns the number of records that are retained as deletions, whatever their age.
func (s *Store) Deletions() int { return s.classCount[Recent] + s.classCount[Aged] }

// DeadRecords iterates over the tombstones and expired records. It may yield a record twice. In a simulation, it
// omits the records that came from the shared [Base].
func (s *Store) DeadRecords() iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		d := &s.deadlines
		for _, q := range []due.List[*Key]{d.byClass[Lapsed], d.byClass[Recent], d.byClass[Aged], d.spared} {
			for _, x := range q {
				if k := x.Value; k.dueAt == x.At && k.Record.Class != NotDead && !yield(k.Record) {
					return
				}
			}
		}
	}
}

// setRecord makes rec the current record of k and schedules its expiry or garbage collection. It modifies rec, so
// rec must not have been shared yet. If the TTL of rec has elapsed, k gets the expired record instead.
func (s *Store) setRecord(now int64, k *Key, rec *Record) {
	if rec.State == wire.Live && rec.Expires() <= now {
		rec = rec.AsExpired()
	}
	old, before := k.Record, s.sizes.shared()
	rec.Class = s.classOf(rec)
	k.Record = rec
	if old != nil && old.Class != rec.Class {
		k.dueAt = 0 // the key's item is in the heap of another class
		s.deadlines.prune(old.Class, s.classCount[old.Class])
	}
	s.replaced(old, rec)
	if old == nil {
		s.keys.add(k)
	}
	// If a live key is already scheduled for an earlier time, leave that item in the heap. Expire reschedules the
	// key when the item comes up, which saves a heap operation each time that an entry is refreshed.
	if rec.State != wire.Live {
		s.scheduleGC(k, rec.RetainedUntil(now, s.tombstoneTTL))
	} else if at := rec.Expires(); at != due.Never && (k.dueAt == 0 || at < k.dueAt) {
		s.schedule(k, at)
	}
	if !rec.IsStored() { // a store that is over its limit at startup is loaded whole
		s.trimBytes(rec, before)
	}
}

// schedule makes Expire visit k at the given monotonic time, in place of any earlier deadline.
func (s *Store) schedule(k *Key, at int64) {
	class := k.Record.Class
	k.dueAt = at
	s.deadlines.push(&s.deadlines.byClass[class], class, s.classCount[class], k)
}

// remove deletes k from the store.
func (s *Store) remove(k *Key) {
	k.dueAt = removed
	s.replaced(k.Record, nil)
	s.deadlines.prune(k.Record.Class, s.classCount[k.Record.Class])
	s.Log.drop(k)
	s.rehash = append(s.rehash, k)
	for index := range k.Writers() {
		if o := s.Copied(index); o != nil {
			o.stale++
			o.compact() // compact now, because a stopped node sends no more writes to trigger it
		}
	}
	s.keys.remove(k)
	s.removeFromBase(k.Name())
}

// FirstExpiry returns the monotonic time at which Expire should next be called, or [due.Never].
func (s *Store) FirstExpiry() int64 {
	at := s.deadlines.first
	if x, ok := s.nextInBase(); ok {
		at = min(at, x.At)
	}
	return at
}

// Expire processes the key with the earliest deadline. ok is false if no deadline is at or before now.
//
// If the key's entry has expired, Expire replaces it with an expired record, and returns an Expired change and the
// record that was live. Otherwise the change is Unchanged: Expire has aged or garbage-collected a record that was
// already dead, or the key turned out not to be due yet.
func (s *Store) Expire(now int64) (ch Change, old *Record, ok bool) {
	at, k, ok := s.popExpiry(now)
	if !ok {
		return Change{}, nil, false
	}
	if k.dueAt != at {
		return Change{Kind: Unchanged}, nil, true
	}
	if end := k.endsAt(); end > at {
		if k.dueAt = 0; end != due.Never {
			s.schedule(k, end)
		}
		return Change{Kind: Unchanged}, nil, true
	}
	ch, old = s.expireOrCollect(now, at, k)
	return ch, old, true
}

// ExpireKey is like [Store.Expire] for one key, which the caller is about to read or modify. It is needed because
// Expire may lag behind when many keys are due at the same time. The first result is k if the key is still in the
// store, and nil otherwise. k may be nil.
func (s *Store) ExpireKey(now int64, k *Key) (left *Key, ch Change, old *Record) {
	if k == nil || k.endsAt() > now {
		return k, Change{Kind: Unchanged}, nil
	}
	if ch, old = s.expireOrCollect(now, now, k); k.isRemoved() {
		k = nil
	}
	return k, ch, old
}

// expireOrCollect handles a key whose deadline (the parameter "at") has passed. A live entry becomes an expired
// record. A tombstone or expired record is passed to collect.
func (s *Store) expireOrCollect(now, at int64, k *Key) (Change, *Record) {
	if k.Record.State != wire.Live {
		s.collect(now, at, k)
		return Change{Kind: Unchanged}, nil
	}
	old := k.Record
	s.setRecord(now, k, old.AsExpired())
	s.rehash = append(s.rehash, k)
	return Change{Kind: Expired, Record: k.Record}, old
}
