package store

import (
	"cmp"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// If the store simply evicted its oldest tombstone, a job queue would push out the tombstone of a flag that was deleted
// an hour earlier. The lasting deletions (see GCClass.isLasting) are therefore divided into groups by the prefixes of
// their keys, and the store evicts the oldest deletion of the largest group. A group loses nothing while another is larger.
//
// The store cannot know how an application structures its keys, and a group for every prefix would take unbounded
// memory. So all deletions start in one group. Before the store evicts from a group, it looks for a common prefix in a
// sample of that group, and moves the deletions with that prefix to a group of their own.

// A group holds the lasting deletions whose keys have one prefix, except for those in a group with a longer prefix. The
// group deadlines.rest has the empty prefix, and also holds the records of all other classes.
type group struct {
	prefix string // a prefix of the patterns of the keys; see appendPattern
	heaps  [numClasses]due.List[*Key]
	counts [numClasses]int

	collected int64 // like Store.Collected, for the keys of this group
	unsampled int   // number of deletions added since the last sample that showed no busy prefix
}

// count returns the number of records of g in the given classes.
func (g *group) count(classes ...GCClass) (n int) {
	for _, class := range classes {
		n += g.counts[class]
	}
	return n
}

// wildcard stands for an identifier in a pattern.
const wildcard = "*"

// isSeparator reports whether the byte c of a key ends a word. All ASCII characters but letters and digits do.
func isSeparator(c byte) bool {
	return c < 0x80 && !isDigit(c) && (c|0x20 < 'a' || c|0x20 > 'z')
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// appendPattern appends the pattern of key to b, which must be empty. The pattern is the key with a wildcard for each word
// that contains a digit, so that keys such as "user:17:job" and "user:4f:job" have the same one. It ends before the first
// word that does not fit in maxPattern bytes.
func appendPattern(b []byte, key string) []byte {
	for len(key) > 0 {
		n, isID := 0, false
		for ; n < len(key) && !isSeparator(key[n]); n++ {
			isID = isID || isDigit(key[n])
		}
		word, end := key[:n], min(n+1, len(key))
		if isID {
			word = wildcard
		}
		if len(b)+len(word) >= maxPattern {
			break
		}
		b, key = append(append(b, word...), key[n:end]...), key[end:]
	}
	return b
}

// endsPrefix reports whether pattern[:n] may be the prefix of a group. It must end with a word or the separator after it.
// That word must not be a wildcard, which says nothing about the kind of key, unless the wildcard is the whole prefix.
func endsPrefix(pattern []byte, n int) bool {
	switch last := pattern[n-1]; {
	case last == wildcard[0]:
		return n == 1
	case isSeparator(last):
		return n > 1 && !isSeparator(pattern[n-2])
	}
	return n == len(pattern)
}

// groupOf returns the group of rec.
func (d *deadlines) groupOf(rec *Record) *group {
	if len(d.busy) == 0 || !rec.Class.isLasting() {
		return &d.rest
	}
	return d.groupOfKey(rec.Key())
}

// groupOfKey returns the group to which a lasting deletion of key belongs.
func (d *deadlines) groupOfKey(key string) *group {
	var room [maxPattern]byte
	pattern := appendPattern(room[:0], key)
	for _, g := range d.busy {
		if len(pattern) >= len(g.prefix) && string(pattern[:len(g.prefix)]) == g.prefix {
			return g
		}
	}
	return &d.rest
}

// count adds n, which is 1 or -1, to the number of records in the group and class of rec.
func (d *deadlines) count(rec *Record, n int) {
	g := d.groupOf(rec)
	if g.counts[rec.Class] += n; n > 0 && rec.Class.isLasting() {
		g.unsampled++
	}
}

// busiest returns the group that has the most records in the given classes. It first splits that group for as long as a
// sample shows a busy prefix in it.
func (d *deadlines) busiest(classes ...GCClass) *group {
	for splits := 0; ; splits++ {
		g := &d.rest
		for _, x := range d.busy {
			if x.count(classes...) > g.count(classes...) {
				g = x
			}
		}
		if g.unsampled <= g.count(Recent, Aged)/busyParts || splits == maxGroups {
			return g
		}
		if prefix, n := g.commonPrefix(); !d.split(g, prefix, n) {
			g.unsampled = 0
			return g
		}
	}
}

// commonPrefix returns the most common prefix of the keys of g that is longer than g.prefix, and an estimate of the number
// of keys that have it. Of equally common prefixes, it returns the longest.
func (g *group) commonPrefix() (best string, n int) {
	var room [maxPattern]byte
	all := len(g.heaps[Recent]) + len(g.heaps[Aged])
	counts, sampled := map[string]int{}, 0
	for i := range min(all, groupSample) {
		if all > groupSample {
			i = int(wire.Hash(uint64(i), uint64(all)) % uint64(all))
		}
		class := Recent
		if recent := len(g.heaps[Recent]); i >= recent {
			class, i = Aged, i-recent
		}
		x := g.heaps[class][i]
		if !isCurrent(class, x) {
			continue
		}
		sampled++
		pattern := appendPattern(room[:0], x.Value.Name())
		for end := len(g.prefix) + 1; end <= len(pattern); end++ {
			if !endsPrefix(pattern, end) {
				continue
			}
			prefix := string(pattern[:end])
			counts[prefix]++
			if cmp.Or(counts[prefix]-n, len(prefix)-len(best)) > 0 {
				best, n = prefix, counts[prefix]
			}
		}
	}
	return best, int(int64(n) * int64(g.count(Recent, Aged)) / int64(max(sampled, 1)))
}

// split gives the n deletions of g that have prefix a group of their own, if the prefix is busy, and reports whether it
// has. If the number of groups is at its limit, the new group replaces one that is much smaller.
func (d *deadlines) split(g *group, prefix string, n int) bool {
	if n < max(2, g.count(Recent, Aged)/busyParts) {
		return false
	}
	if len(d.busy) == maxGroups {
		smallest := slices.MinFunc(d.busy, func(a, b *group) int { return a.count(Recent, Aged) - b.count(Recent, Aged) })
		if smallest == g || 2*smallest.count(Recent, Aged) >= n {
			return false
		}
		d.dissolve(smallest)
	}
	d.busy = append(d.busy, &group{prefix: prefix, collected: g.collected})
	slices.SortFunc(d.busy, func(a, b *group) int {
		return cmp.Or(len(b.prefix)-len(a.prefix), strings.Compare(a.prefix, b.prefix))
	})
	d.regroup(g)
	return true
}

// dissolve removes g, and moves its deletions to the group with the next shorter prefix.
func (d *deadlines) dissolve(g *group) {
	d.busy = slices.DeleteFunc(d.busy, func(x *group) bool { return x == g })
	to := &d.rest
	if i := slices.IndexFunc(d.busy, func(x *group) bool { return strings.HasPrefix(g.prefix, x.prefix) }); i >= 0 {
		to = d.busy[i]
	}
	to.collected = max(to.collected, g.collected)
	d.regroup(g)
}

// dissolveEmpty removes the groups that have no deletions left.
func (d *deadlines) dissolveEmpty() {
	for _, g := range slices.Clone(d.busy) {
		if g.count(Recent, Aged) <= 0 {
			d.dissolve(g)
		}
	}
}

// regroup moves those deletions of g that belong to another group, after the set of groups has changed.
func (d *deadlines) regroup(g *group) {
	for _, class := range [...]GCClass{Recent, Aged} {
		q := &g.heaps[class]
		q.Keep(func(x due.Item[*Key]) bool { return isCurrent(class, x) }) // a duplicate item would be counted twice
		// The heap is now sorted, so it remains a heap when items are deleted.
		*q = slices.DeleteFunc(*q, func(x due.Item[*Key]) bool {
			to := d.groupOf(x.Value.Record)
			if to != g {
				to.heaps[class].Push(x.At, x.Value)
				to.counts[class]++
				to.unsampled++
				g.counts[class]--
			}
			return to != g
		})
	}
	d.first = d.earliest().First()
}

// Busiest describes the group of deletions from which the store would evict next.
type Busiest struct {
	// Prefix is the start of the keys, with "*" for each word that contains a digit. It is only "*" if the keys have no
	// common prefix.
	Prefix string
	Count  int     // number of deletions
	Oldest *Record // the deletion that would be evicted, or nil
}

// Busiest returns the group of deletions from which the store would evict next. Its cost is constant when amortized over
// the deletions.
func (s *Store) Busiest() Busiest {
	d, classes := &s.deadlines, []GCClass{Recent, Aged}
	if s.Budget.Aged > 0 && s.classCount[Aged] >= s.Budget.Aged {
		classes = classes[1:]
	}
	g := d.busiest(classes...)
	b := Busiest{Prefix: cmp.Or(g.prefix, wildcard), Count: g.count(Recent, Aged)}
	if k := cmp.Or(d.oldest(g, Aged), d.oldest(g, Recent)); k != nil {
		b.Oldest = k.Record
	}
	return b
}

// CollectedFor returns an upper bound on the wall time of any deletion of key that has been garbage-collected, or 0.
func (s *Store) CollectedFor(key string) int64 {
	if len(s.deadlines.busy) == 0 {
		return s.deadlines.rest.collected
	}
	return s.deadlines.groupOfKey(key).collected
}

// Collected returns the wall time of the newest deletion that has been garbage-collected, or 0 if there was none.
func (s *Store) Collected() int64 {
	at := s.deadlines.rest.collected
	for _, g := range s.deadlines.busy {
		at = max(at, g.collected)
	}
	return at
}

// SetCollected restores the result of [Store.Collected] in a new store.
func (s *Store) SetCollected(at int64) { s.deadlines.rest.collected = at }
