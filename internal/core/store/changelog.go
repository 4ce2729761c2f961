package store

import (
	"slices"
	"sort"
)

// Changelog lists the contents of a store in order of arrival, so that the changes since a given position can be
// found without scanning the whole store. Only request/response clients, which have no link, need the log. It stays
// off until the first such request: see [Store.StartLog].
type Changelog struct {
	On   bool
	Last uint64 // position of the newest log entry
	// Via is the ID of the request/response client whose writes are being applied, or 0. It is recorded in new log
	// entries, so that a client is not sent its own writes.
	Via uint64

	entries []Entry
	stale   int // number of obsolete log entries
}

// Entry is an element of the [Changelog]. Exactly one of Key and Origin is set.
type Entry struct {
	Seq    uint64
	Key    *Key    // a key that has a new record or a new writer
	Origin *Origin // an origin whose high-water mark has advanced
	Via    uint64  // ID of the request/response client that supplied the record, or 0
}

// IsLast reports whether e is the newest log entry for its key or origin. It returns false if the key has been
// removed from the store.
func (e *Entry) IsLast() bool {
	if e.Key != nil {
		return !e.Key.isRemoved() && e.Key.logged() == e.Seq
	}
	return e.Origin.logged == e.Seq
}

// After returns the log entries whose position is greater than seq. The result may include obsolete entries, which
// the caller should skip: see [Entry.IsLast].
func (l *Changelog) After(seq uint64) []Entry {
	return l.entries[sort.Search(len(l.entries), func(i int) bool { return l.entries[i].Seq > seq }):]
}

// StartLog turns the changelog on and fills it with the current contents of the store. Positions start at first+1.
// The core passes its incarnation number for that parameter, so that a restarted node does not reuse positions that
// clients may still remember.
//
// In a simulation, the caller must first copy all origins from the shared [Base] (see [Store.CopyIncarnations]).
func (s *Store) StartLog(first uint64) {
	s.Log.On, s.Log.Last = true, first
	for _, k := range slices.SortedFunc(s.keys.all(), (*Key).Compare) {
		s.Log.key(k, 0)
	}
	for _, o := range s.origins {
		if o.Covered > 0 {
			s.Log.origin(o)
		}
	}
}

// The method key logs that k has a new record or a new writer. The parameter via is the ID of the client that
// supplied the record, or 0.
func (l *Changelog) key(k *Key, via uint64) {
	if l.On {
		l.drop(k)
		k.details().logged = l.add(Entry{Key: k, Via: via})
	}
}

// drop counts the latest log entry of k as obsolete.
func (l *Changelog) drop(k *Key) {
	if k.logged() != 0 {
		l.stale++
	}
}

// The method origin logs that the high-water mark of o has advanced.
func (l *Changelog) origin(o *Origin) {
	if !l.On {
		return
	}
	if o.logged != 0 {
		l.stale++
	}
	o.logged = l.add(Entry{Origin: o})
}

// add appends e and returns its position. It first compacts the log if most entries are obsolete.
func (l *Changelog) add(e Entry) uint64 {
	if l.stale > len(l.entries)/2 && l.stale > 16 {
		l.entries = slices.Clone(slices.DeleteFunc(l.entries, func(e Entry) bool { return !e.IsLast() }))
		l.stale = 0
	}
	l.Last++
	e.Seq = l.Last
	l.entries = append(l.entries, e)
	return e.Seq
}
