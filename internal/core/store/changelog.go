package store

import (
	"slices"
	"sort"
)

// IsLast reports whether the entry still counts: no newer one is about the same key or origin.
func (e *Entry) IsLast() bool {
	if e.Key != nil {
		return !e.Key.isRemoved() && e.Key.logged == e.Seq
	}
	return e.Origin.logged == e.Seq
}

// After returns the entries behind seq. Not all of them may still count.
func (l *Changelog) After(seq uint64) []Entry {
	return l.entries[sort.Search(len(l.entries), func(i int) bool { return l.entries[i].Seq > seq }):]
}

// StartLog begins the changelog with all that is there. Its numbers begin behind first, so that no
// life of a node repeats one if that is its incarnation. Nothing may be left that only the base
// has.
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

// key notes another record or writer of k.
func (l *Changelog) key(k *Key, via uint64) {
	if l.On {
		l.drop(k)
		k.logged = l.add(Entry{Key: k, Via: via})
	}
}

// drop notes that the entry of k no longer counts.
func (l *Changelog) drop(k *Key) {
	if k.logged != 0 {
		l.stale++
	}
}

// origin notes that Covered of o has moved.
func (l *Changelog) origin(o *Origin) {
	if !l.On {
		return
	}
	if o.logged != 0 {
		l.stale++
	}
	o.logged = l.add(Entry{Origin: o})
}

func (l *Changelog) add(e Entry) uint64 {
	if l.stale > len(l.entries)/2 && l.stale > 16 {
		l.entries = slices.DeleteFunc(l.entries, func(e Entry) bool { return !e.IsLast() })
		l.stale = 0
	}
	l.Last++
	e.Seq = l.Last
	l.entries = append(l.entries, e)
	return e.Seq
}
