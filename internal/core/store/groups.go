package store

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// If the store simply evicted its oldest tombstone, a job queue would push out the tombstone of a flag that was deleted
// an hour earlier. The lasting deletions (see GCClass.isLasting) are therefore divided into groups by the prefixes of
// their keys, and the store evicts the oldest deletion of the largest group. A group loses nothing while another is larger.
//
// The store cannot know how an application structures its keys, and a group for every prefix would take unbounded
// memory. So all deletions start in one group. Before the store evicts from a group, it looks for a common pattern in a
// sample of that group, and moves the deletions that match it to a group of their own; see groups_pattern.go.
//
// The prefixes are detected instead of configured, because the first sign of a forgotten setting would be a deleted key
// that has returned.

// A group holds the lasting deletions whose keys match its pattern, and that of no earlier group in deadlines.busy. The
// group deadlines.rest has the zero pattern, and also holds the records of all other classes.
type group struct {
	pattern pattern
	prefix  string // see pattern.prefix; "" for deadlines.rest
	heaps   [numClasses]due.List[*Key]
	counts  [numClasses]int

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

// groupOf returns the group of rec.
func (d *deadlines) groupOf(rec *Record) *group {
	if len(d.busy) == 0 || !rec.Class.isLasting() {
		return &d.rest
	}
	return d.groupOfKey(rec.Key())
}

// groupOfKey returns the group to which a lasting deletion of key belongs.
func (d *deadlines) groupOfKey(key string) *group {
	w := split(key)
	for _, g := range d.busy {
		if g.pattern.matches(&w) {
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

// busiest returns the group that has the most records in the given classes. It first divides that group for as long as a
// sample shows a busy prefix in it.
func (d *deadlines) busiest(classes ...GCClass) *group {
	for splits := 0; ; splits++ {
		g := &d.rest
		for _, x := range d.busy {
			if x.count(classes...) > g.count(classes...) {
				g = x
			}
		}
		if g.unsampled <= g.count(Recent, Aged)/resampleParts || splits == maxGroups {
			return g
		}
		if !d.divide(g) {
			g.unsampled = 0
			return g
		}
	}
}

// sample returns the keys of up to groupSample deletions of g.
func (g *group) sample() (keys []words) {
	recent := len(g.heaps[Recent])
	all := recent + len(g.heaps[Aged])
	for i := range min(all, groupSample) {
		if all > groupSample {
			i = int(wire.Hash(uint64(i), uint64(all)) % uint64(all))
		}
		class := Recent
		if i >= recent {
			class, i = Aged, i-recent
		}
		if x := g.heaps[class][i]; isCurrent(class, x) {
			keys = append(keys, split(x.Value.Name()))
		}
	}
	return keys
}

// divide gives the most common pattern in g a group of its own, if it is common enough, and reports whether it has. If the
// number of groups is at its limit, the new group replaces one that is much smaller.
func (d *deadlines) divide(g *group) bool {
	sample := g.sample()
	enough := max(2, len(sample)/busyParts)
	p, example, n := g.pattern.refine(sample, enough)
	if n < enough {
		return false
	}
	if len(d.busy) == maxGroups {
		smallest := slices.MinFunc(d.busy, func(a, b *group) int { return a.count(Recent, Aged) - b.count(Recent, Aged) })
		if 2*int64(smallest.count(Recent, Aged))*int64(len(sample)) >= int64(n)*int64(g.count(Recent, Aged)) {
			return false
		}
		d.dissolve(smallest)
	}
	// The new pattern is narrower than that of g. Directly before g, it therefore takes keys from no other group.
	at := slices.Index(d.busy, g)
	if at < 0 {
		at = len(d.busy)
	}
	d.busy = slices.Insert(d.busy, at, &group{pattern: p, prefix: p.prefix(example), collected: g.collected})
	d.regroup(g)
	return true
}

// dissolve removes g. Its keys then belong to later groups.
func (d *deadlines) dissolve(g *group) {
	at := slices.Index(d.busy, g)
	d.busy = slices.Delete(d.busy, at, at+1)
	for _, x := range d.busy[at:] {
		x.collected = max(x.collected, g.collected)
	}
	d.rest.collected = max(d.rest.collected, g.collected)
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
	// Prefix is the start of the keys, with "*" for each word that varies. It is only "*" if the keys have no word in
	// common.
	Prefix string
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
	b := Busiest{Prefix: cmp.Or(g.prefix, wildcard)}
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
