package store

import (
	"github.com/grapevine-go/grapevine/internal/wire"
)

// FirstExpiry returns the monotonic time at which Expire should next be called, or [due.Never].
func (s *Store) FirstExpiry() int64 {
	at := s.expiry.First()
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

// ExpireKey is like [Store.Expire] for one key, which the caller is about to read or modify. It is needed because
// Expire may lag behind when many keys are due at the same time. left is k, or nil if k is nil or has just been
// garbage-collected.
func (s *Store) ExpireKey(now int64, k *Key) (left *Key, ch Change, old *Record) {
	if k == nil || k.endsAt() > now {
		return k, Change{Kind: Unchanged}, nil
	}
	if ch, old = s.expireOrCollect(now, now, k); k.isRemoved() {
		k = nil
	}
	return k, ch, old
}

// expireOrCollect handles a key whose deadline, at, has passed. A live entry becomes an expired record, and a dead
// record is aged or garbage-collected.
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
