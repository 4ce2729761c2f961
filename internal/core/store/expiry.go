package store

import (
	"github.com/grapevine-go/grapevine/internal/wire"
)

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
	if k.isRemoved() || k.dueAt != at {
		return Change{Kind: Unchanged}, nil, true
	}
	k.dueAt = 0
	if k.endsAt() > at {
		s.schedule(k)
		return Change{Kind: Unchanged}, nil, true
	}
	ch, old = s.expireOrCollect(now, at, k)
	return ch, old, true
}

// ExpireKey does the same for a key that is about to be read or changed. Where many keys end at one
// time, Expire may not have come to it yet. It returns the key, nil if it is forgotten.
func (s *Store) ExpireKey(now int64, k *Key) (left *Key, ch Change, old *Record) {
	if k == nil || k.endsAt() > now {
		return k, Change{Kind: Unchanged}, nil
	}
	if ch, old = s.expireOrCollect(now, now, k); k.isRemoved() {
		k = nil
	}
	return k, ch, old
}

// end expires or forgets a key whose time has come.
func (s *Store) expireOrCollect(now, at int64, k *Key) (Change, *Record) {
	if k.Record.State != wire.Live {
		s.collect(now, at, k)
		return Change{Kind: Unchanged}, nil
	}
	old, rec := k.Record, *k.Record
	rec.Body = rec.Body.Expired()
	s.setRecord(now, k, &rec)
	s.rehash = append(s.rehash, k)
	return Change{Kind: Expired, Record: &rec}, old
}
