package store

import (
	"cmp"
	"slices"
	"sort"
)

func (w Write) compare(x Write) int { return cmp.Compare(w.Seq, x.Seq) }

// IsLast reports whether the key is still there and o, which wrote it, has not written it again.
func (w Write) IsLast(o *Origin) bool { return !w.Key.isRemoved() && w.Key.LastWrite(o) == w.Seq }

// After returns the writes of o behind seq, in order. Those that are not the last of their key, see
// [Write.IsLast], do not count. The slice is the store's.
func (o *Origin) After(seq uint64) []Write {
	return o.writes[sort.Search(len(o.writes), func(i int) bool { return o.writes[i].Seq > seq }):]
}

// index adds a write, which nearly always is the newest. An older one waits for Tidy.
func (s *Store) addWrite(o *Origin, w Write) {
	o.compact()
	if n := len(o.writes); n == 0 || o.writes[n-1].Seq < w.Seq {
		o.writes = append(o.writes, w)
		return
	}
	if o.late = append(o.late, w); len(o.late) == 1 {
		s.unsorted = append(s.unsorted, o)
	}
}

// prune drops the writes that no longer count once these are the most, and their memory with them.
func (o *Origin) compact() {
	if o.stale > len(o.writes)/2 && o.stale > 16 {
		o.writes = slices.Clone(slices.DeleteFunc(o.writes, func(w Write) bool { return !w.IsLast(o) }))
		o.stale = 0
	}
}

// sort merges the late writes into the others.
func (o *Origin) sort() {
	slices.SortStableFunc(o.late, Write.compare)
	i, j := len(o.writes)-1, len(o.late)-1
	o.writes = append(o.writes, o.late...)
	for k := len(o.writes) - 1; j >= 0; k-- {
		if i >= 0 && o.writes[i].Seq > o.late[j].Seq {
			o.writes[k] = o.writes[i]
			i--
		} else {
			o.writes[k] = o.late[j]
			j--
		}
	}
	o.late = nil
}

// keptAgain is how many of them are listed. A node renews a few keys, such as its descriptor and
// the sentinel. If there were more, carrying them along would cost more than sending the range
// again.
const maxRewritten = 32

// rewrote notes that the origin has written a key again.
func (r *rewritten) addRewrite(o *Origin, w Write) {
	r.lastAgain = max(r.lastAgain, w.Seq)
	if len(r.again) == maxRewritten {
		r.again = slices.DeleteFunc(r.again, func(w Write) bool { return !w.IsLast(o) })
	}
	i, _ := slices.BinarySearchFunc(r.again, w, Write.compare)
	r.again = slices.Insert(r.again, i, w)
	if len(r.again) > maxRewritten {
		r.unlisted = max(r.unlisted, r.again[0].Seq)
		r.again = slices.Delete(r.again, 0, 1)
	}
}

// HasRewritten reports whether the origin has written a key again behind seq.
func (r *rewritten) HasRewritten(seq uint64) bool { return r.lastAgain > seq }

// Rewritten returns the listed writes of such keys behind seq, and whether these are all.
func (r *rewritten) Rewritten(seq uint64) (ws []Write, all bool) {
	if r.lastAgain <= seq {
		return nil, true
	}
	i, _ := slices.BinarySearchFunc(r.again, Write{Seq: seq + 1}, Write.compare)
	return r.again[i:], r.unlisted <= seq
}
