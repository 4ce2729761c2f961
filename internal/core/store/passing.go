package store

import "github.com/grapevine-go/grapevine/internal/wire"

// A store that has no room for another key lets its infos pass: links send them on as if they stood there,
// and after a while the store lets them go. It still covers their origin as its peers do, so it goes on
// pushing what comes next. But it cannot claim a range that has a write which it has let go, see
// [Origin.Lacks]. Once there is room, its owner asks a peer for these ranges again.

// PutPassing has links send rec, which o wrote, without keeping it. It returns the key, which is new unless
// another write of it passes already.
func (s *Store) PutPassing(rec *Record, o *Origin) (k *Key, isNew bool) {
	k = s.relayed[rec.Key()]
	if isNew = k == nil; isNew {
		if s.relayed == nil {
			s.relayed = map[string]*Key{}
		}
		k = &Key{}
		s.relayed[rec.Key()] = k
	}
	if k.addWriter(o, rec.Seq) {
		s.addWrite(o, Write{rec.Seq, k})
	}
	if isNew || Compare(rec, k.Record) > 0 {
		s.PassingBytes -= k.size()
		k.Record = rec
		s.PassingBytes += k.size()
	}
	return k, isNew
}

// Passing returns the key of a name if its infos pass, else nil.
func (s *Store) Passing(name string) *Key { return s.relayed[name] }

// DropPassing ends the passage of a key.
func (s *Store) DropPassing(k *Key) {
	delete(s.relayed, k.Name())
	s.PassingBytes -= k.size()
	k.collectAt = -1
	for index, seq := range k.Writers() {
		o := s.Copied(index)
		o.stale++
		s.AddLack(o, seq)
		o.compact()
	}
}

// size returns the bytes of the info that stands under the key, 0 if there is none yet.
func (k *Key) size() int {
	if k.Record == nil {
		return 0
	}
	return wire.InfoSize(&k.Record.Body)
}

// AddLack notes that the store does not have what o wrote at seq.
func (s *Store) AddLack(o *Origin, seq uint64) {
	if o.missing.to == 0 {
		s.originsMissing++
		o.missing.from = seq - 1
	}
	o.missing = span{min(o.missing.from, seq-1), max(o.missing.to, seq)}
	s.recountLater(o, &o.tally)
}

// FillLack notes that everything has come that o wrote behind from, up to to. It reports whether some of it
// was lacking.
func (s *Store) FillLack(o *Origin, from, to uint64) bool {
	switch {
	case o.missing.to == 0 || from > o.missing.from || to <= o.missing.from:
		return false
	case to >= o.missing.to:
		o.missing = span{}
		s.originsMissing--
		s.recountLater(o, &o.tally)
	default:
		o.missing.from = to
	}
	return true
}

// LacksAny reports whether the store has let something go that it still lacks.
func (s *Store) LacksAny() bool { return s.originsMissing > 0 }

// Lacks reports whether the store lacks something that o wrote behind seq.
func (o *Origin) Lacks(seq uint64) bool { return o.missing.to > seq }

// LacksFrom returns the number behind which o wrote what the store lacks; ok is false if there is nothing.
func (o *Origin) LacksFrom() (seq uint64, ok bool) { return o.missing.from, o.missing.to > 0 }
