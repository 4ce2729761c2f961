package store

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An info that has expired loses its value, and still keeps out older infos of its key for tombstoneTTL. What
// is left is an expired record. A deletion is remembered for as long. The core's returning.go is about nodes
// that were away for longer. Where room is short, the oldest are forgotten early: above Store.MaxBuried, and
// by ForgetDeletions, which the core calls to make room for origins.
//
// As long as there are members of releases without this rule, see [Store.KeepAll], a key keeps out older
// infos for as long as one that it has replaced may be alive anywhere.

// RememberedUntil returns until when r, which is deleted or has expired, shuts out older infos of its key. The
// time of an expired record counts from when the info expired, not from when this node got the expired record, so
// that passing it on does not renew it.
func (r *Record) RememberedUntil(now, tombstoneTTL int64) int64 {
	ended := r.Born
	if r.State == wire.Expired {
		ended = min(r.Expires(), now)
	}
	return After(ended, tombstoneTTL)
}

// bury sets when a key is forgotten whose record is no longer live.
func (s *Store) bury(now int64, k *Key) {
	s.forgetLater(k, max(k.Record.RememberedUntil(now, s.tombstoneTTL), 1))
	if len(s.graves) > 2*s.Buried()+64 {
		s.graves = slices.DeleteFunc(s.graves, func(x due.Item[*Key]) bool { return x.Value.forgetAt != x.At })
	}
	if s.MaxBuried > 0 && s.Buried() > s.MaxBuried {
		s.ForgetDeletions(s.Buried() - s.MaxBuried)
	}
}

// forgetLater has a key forgotten at a time.
func (s *Store) forgetLater(k *Key, at int64) {
	k.forgetAt = at
	s.schedule(k)
	s.graves = append(s.graves, due.Item[*Key]{At: at, Value: k})
}

// ForgetDeletions forgets the first n keys of deleted and expired infos early, and reports whether there were
// any.
func (s *Store) ForgetDeletions(n int) bool {
	before := s.ForgottenEarly
	for s.ForgottenEarly < before+n && len(s.graves) > 0 && !s.keepsAll {
		x := s.graves[0]
		s.graves = s.graves[1:]
		if x.Value.forgetAt == x.At {
			s.forget(x.Value)
			s.ForgottenEarly++
		}
	}
	return s.ForgottenEarly > before
}

// schedule has Expire look at a key in time. A key that is written again keeps its item: Expire
// finds that there is time left, and schedules the key anew.
func (s *Store) schedule(k *Key) {
	at := k.endsAt()
	if at == due.Never || k.dueAt != 0 && k.dueAt <= at {
		return
	}
	if len(s.expiry) > 2*s.keys.len()+64 { // most items are of keys that were to end earlier after all
		s.expiry.Keep(func(x due.Item[*Key]) bool { return !x.Value.isForgotten() && x.Value.dueAt == x.At })
	}
	k.dueAt = at
	s.expiry.Push(at, k)
}

// FirstExpiry returns when Expire has something to do.
func (s *Store) FirstExpiry() int64 {
	at := s.expiry.First()
	if x, ok := s.nextInBase(); ok {
		at = min(at, x.At)
	}
	return at
}

// Expire looks at the first key whose time has come; ok is false if there is none. It takes the value of
// an info that has expired, and returns the change and the record that was live. Else the change is
// Unchanged: Expire has forgotten an expired record that keeps nothing out any more, or there is time left.
func (s *Store) Expire(now int64) (ch Change, old *Record, ok bool) {
	at, k, ok := s.popExpiry(now)
	if !ok {
		return Change{}, nil, false
	}
	if k.isForgotten() || k.dueAt != at {
		return Change{Kind: Unchanged}, nil, true
	}
	k.dueAt = 0
	if k.endsAt() > at {
		s.schedule(k)
		return Change{Kind: Unchanged}, nil, true
	}
	ch, old = s.end(now, at, k)
	return ch, old, true
}

// ExpireKey does the same for a key that is about to be read or changed. Where many keys end at one
// time, Expire may not have come to it yet. It returns the key, nil if it is forgotten.
func (s *Store) ExpireKey(now int64, k *Key) (left *Key, ch Change, old *Record) {
	if k == nil || k.endsAt() > now {
		return k, Change{Kind: Unchanged}, nil
	}
	if ch, old = s.end(now, now, k); k.isForgotten() {
		k = nil
	}
	return k, ch, old
}

// end expires or forgets a key whose time has come.
func (s *Store) end(now, at int64, k *Key) (Change, *Record) {
	switch {
	case k.Record.State == wire.Live:
		old, rec := k.Record, *k.Record
		rec.Body = rec.Body.Expired()
		k.Record = &rec
		s.replaced(old, &rec)
		s.bury(now, k)
		s.queued = append(s.queued, k)
		return Change{Expired, &rec}, old
	case s.keepsAll && k.ShutOutUntil > at:
		s.forgetLater(k, min(k.ShutOutUntil, After(at, s.tombstoneTTL)))
	default:
		s.forget(k)
	}
	return Change{Kind: Unchanged}, nil
}

// forget drops a key.
func (s *Store) forget(k *Key) {
	k.forgetAt = -1
	s.replaced(k.Record, nil)
	s.Log.drop(k)
	s.queued = append(s.queued, k)
	for index := range k.Writers() {
		if o := s.Copied(index); o != nil {
			o.stale++
			o.prune() // an origin that has ended writes nothing more
		}
	}
	s.keys.remove(k)
	s.forgetInBase(k.Name())
}
