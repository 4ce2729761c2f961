package store

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A record that is not live keeps older infos of its key out until it is garbage-collected. An expired
// record stays for tombstoneTTL, and a deletion for the retention period. The two have separate budgets, so
// short-lived keys never evict a deletion.
//
// Released nodes collect deletions after tombstoneTTL. At that age a deletion therefore leaves the digest,
// which stays equal to theirs. While there are members of the first two releases (see [Store.KeepAll]), the
// store follows their rule instead: a key stays for as long as an info that it has replaced may be alive.

// graveOf returns the class of a new record. An expired info that had replaced a longer-lived one has deleted
// that info, and counts as a deletion.
func (s *Store) classOf(r *Record) Grave {
	switch {
	case r.State == wire.Live:
		return NoGrave
	case r.State == wire.Tombstone, s.outlasts(r, r.Keep) && s.Retains(r.Key()):
		return Recent
	}
	return Lapsed
}

// bury schedules the next look at a key that is not live, and enforces the budget.
func (s *Store) scheduleGC(k *Key, at int64) {
	k.collectAt = max(at, 1)
	s.schedule(k)
	class := k.Record.Grave
	q := &s.dead[class]
	if len(*q) > 2*s.classCount[class]+64 {
		q.Keep(func(x due.Item[*Key]) bool { return isCurrent(class, x) })
	}
	q.Push(k.collectAt, k)
	if class == Lapsed {
		for over(s.classCount[Lapsed], s.Budget.Lapsed) && s.evict(Lapsed, true) {
		}
		return
	}
	for over(s.Deletions(), s.Budget.Retained) && s.evict(Aged, false) {
	}
	for over(s.Deletions(), s.Budget.Deletions) && (s.evict(Aged, false) || s.evict(Recent, false)) {
	}
}

func over(n, limit int) bool { return limit > 0 && n > limit }

// isIn reports whether an item in the list of a class is current.
func isCurrent(class Grave, x due.Item[*Key]) bool {
	return x.Value.collectAt == x.At && x.Value.Record.Grave == class
}

// collect ages or forgets a key that is not live, and whose time came at the time at.
func (s *Store) collect(now, at int64, k *Key) {
	old := k.Record
	until := old.RememberedUntil(now, Retention(s.tombstoneTTL))
	if old.State == wire.Expired {
		until = min(until, After(old.Born, old.Keep))
	}
	switch {
	case s.keepsAll && k.ShutOutUntil > at && old.Grave != Aged:
		s.scheduleGC(k, min(k.ShutOutUntil, After(at, s.tombstoneTTL)))
	case old.Grave == Recent && until > now && !s.keepsAll && s.Retains(k.Name()):
		rec := *old
		rec.Grave, k.Record = Aged, &rec
		s.replaced(old, &rec)
		s.rehash = append(s.rehash, k)
		s.scheduleGC(k, until)
	default:
		s.release(k)
	}
	for q := &s.dead[old.Grave]; len(*q) > 0 && !isCurrent(old.Grave, (*q)[0]); {
		q.Pop(due.Never) // or it would keep the forgotten key in memory
	}
}

// release forgets a key that is not live.
func (s *Store) release(k *Key) {
	if r := k.Record; r.Grave != Lapsed && s.Retains(r.Key()) {
		s.Collected = max(s.Collected, min(r.Stamp.Wall, r.EndedAt()))
	}
	s.remove(k)
}

// evict forgets the oldest key of a class, and reports whether there was one. With spareLast, it leaves each
// origin one record, and so its part in the digest. Otherwise a peer with a larger budget would resend all
// records of that origin without end.
func (s *Store) evict(class Grave, spareLast bool) bool {
	for !s.keepsAll {
		at, k, ok := s.dead[class].Pop(due.Never)
		switch {
		case !ok:
			return false
		case !isCurrent(class, due.Item[*Key]{At: at, Value: k}):
		case spareLast && s.isOnlyRecord(k.Record):
			if len(s.spared) > 2*s.Known()+64 {
				s.spared.Keep(func(x due.Item[*Key]) bool { return isCurrent(Lapsed, x) })
			}
			s.spared.Push(at, k)
		default:
			if class != Lapsed {
				s.Evicted++
			}
			s.release(k)
			return true
		}
	}
	return false
}

// isLast reports whether rec is the only record that makes its origin count.
func (s *Store) isOnlyRecord(rec *Record) bool {
	o := s.Origin(rec.Node, rec.Incarnation)
	return o != nil && o.records == 1
}

// Evict forgets up to n keys early, to free their origins, and reports whether there were any. It evicts
// deletions only if there is no expired record.
func (s *Store) Evict(n int) bool {
	for _, x := range s.spared {
		s.dead[Lapsed].Push(x.At, x.Value)
	}
	s.spared = nil
	for _, class := range [...]Grave{Lapsed, Aged, Recent} {
		evicted := 0
		for evicted < n && s.evict(class, false) {
			evicted++
		}
		if evicted > 0 {
			return true
		}
	}
	return false
}

// Deletions returns the number of recent and aged deletions.
func (s *Store) Deletions() int { return s.classCount[Recent] + s.classCount[Aged] }

// Graves iterates over the records that are not live, except those from a base. It may yield a record twice.
func (s *Store) Graves() iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		for _, q := range append(s.dead[:], s.spared) {
			for _, x := range q {
				if x.Value.collectAt == x.At && !yield(x.Value.Record) {
					return
				}
			}
		}
	}
}

// place makes rec, which is not shared yet, the record of k, and schedules its end.
func (s *Store) setRecord(now int64, k *Key, rec *Record) {
	if rec.State == wire.Live && rec.Expires() <= now {
		rec.Body = rec.Body.Expired()
	}
	old := k.Record
	rec.Grave = s.classOf(rec)
	k.Record, k.collectAt = rec, 0
	s.replaced(old, rec)
	if old == nil {
		s.keys.add(k)
	}
	if rec.State == wire.Live {
		s.schedule(k)
	} else {
		s.scheduleGC(k, rec.RememberedUntil(now, s.tombstoneTTL))
	}
}

// schedule has Expire look at a key in time. A key that is written again keeps its item: Expire
// finds that there is time left, and schedules the key anew.
func (s *Store) schedule(k *Key) {
	at := k.endsAt()
	if at == due.Never || k.dueAt != 0 && k.dueAt <= at {
		return
	}
	if len(s.expiry) > 2*s.keys.len()+64 { // most items are of keys that were to end earlier after all
		s.expiry.Keep(func(x due.Item[*Key]) bool { return !x.Value.isRemoved() && x.Value.dueAt == x.At })
	}
	k.dueAt = at
	s.expiry.Push(at, k)
}

// forget drops a key.
func (s *Store) remove(k *Key) {
	k.collectAt = -1
	s.replaced(k.Record, nil)
	s.Log.drop(k)
	s.rehash = append(s.rehash, k)
	for index := range k.Writers() {
		if o := s.Copied(index); o != nil {
			o.stale++
			o.compact() // an origin that has ended writes nothing more
		}
	}
	s.keys.remove(k)
	s.removeFromBase(k.Name())
}
