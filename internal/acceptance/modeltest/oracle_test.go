package modeltest

import (
	"fmt"
	"slices"
	"time"
)

// tolerance covers latencies, and stamps that run slightly ahead of the clock.
const tolerance = 2 * time.Second

// write is a call that wrote or deleted a key.
type write struct {
	n         int // position in oracle.writes
	key       string
	value     string // unique, except that an import repeats an earlier write; "" for a deletion
	versioned bool
	at        time.Time // true time of the call
	ttl       time.Duration

	// The stamp is between lo and hi. They differ only for DeleteInfo, whose stamp no reader can see.
	lo, hi time.Time
	saw    string // the value that the writer showed before the call

	extinct bool // no node and no disk in use has the value any more
}

func (w *write) deletes() bool { return w.value == "" }

func (w *write) String() string {
	if w.deletes() {
		return fmt.Sprintf("deletion #%d of %s", w.n, w.key)
	}
	return fmt.Sprintf("write #%d of %s=%s", w.n, w.key, w.value)
}

// writeSet is the writes that a node or disk is known to hold, unless something has superseded them.
type writeSet map[*write]bool

// entry is what a node shows under a key. The zero entry means that the key is absent.
type entry struct {
	value string
	stamp time.Time
}

// view is what a node shows.
type view map[string]entry

// oracle knows all writes so far, and decides what a node may show. Where the promises leave the outcome
// open, methods named may... return true and methods named must... return false.
type oracle struct {
	writes []*write
	skew   time.Duration // bound on the error of any clock so far
}

func (o *oracle) slack() time.Duration { return o.skew + tolerance }

// exists reports whether f is true for any write of key.
func (o *oracle) exists(key string, f func(*write) bool) bool {
	return slices.ContainsFunc(o.writes, func(w *write) bool { return w.key == key && f(w) })
}

// record adds a write. For DeleteInfo it derives the bounds of the stamp, which is the time of the writer's
// clock, or just after a stamp that the writer knew.
func (o *oracle) record(w *write, before entry) {
	w.n, w.saw = len(o.writes), before.value
	if w.deletes() && !w.versioned {
		w.lo, w.hi = w.at.Add(-o.slack()), w.at.Add(o.slack())
		if before.stamp.After(w.lo) {
			w.lo = before.stamp
		}
		for _, x := range o.writes {
			if x.key == w.key && !x.hi.Before(w.hi) {
				w.hi = x.hi.Add(time.Microsecond)
			}
		}
	}
	o.writes = append(o.writes, w)
}

// first returns the first write of a value, or nil if nobody has written it.
func (o *oracle) first(key, value string) *write {
	for _, w := range o.writes {
		if w.key == key && w.value == value && !w.deletes() {
			return w
		}
	}
	return nil
}

// expiry returns the end of the lifetime of a write with a TTL, if all clocks are right.
func (w *write) expiry() time.Time {
	if w.versioned {
		return w.lo.Add(w.ttl)
	}
	return w.at.Add(w.ttl)
}

func (o *oracle) mayHaveExpired(w *write) bool {
	// The lifetime of a version from the future begins at the call.
	return w.ttl > 0 && (!time.Now().Before(w.expiry().Add(-o.slack())) || time.Since(w.at) >= w.ttl-o.slack())
}

// mustHaveExpired is false once a clock was wrong, because lifetimes may pause while such a node is down.
func (o *oracle) mustHaveExpired(w *write) bool {
	return w.ttl > 0 && o.skew == 0 && time.Now().After(w.expiry().Add(tolerance))
}

// mayOverride and mustOverride report whether w is a versioned write that was made more than TombstoneTTL
// after deletion d, and so takes effect whatever its version.
func (o *oracle) mayOverride(w, d *write) bool {
	return w.versioned && !w.deletes() && w.at.Sub(d.at) >= day-o.slack()
}

func (o *oracle) mustOverride(w, d *write) bool {
	return w.versioned && w.at.Sub(d.at) > day+o.slack()
}

// mayRemove reports whether x can make a key absent that had the value of w.
func (o *oracle) mayRemove(x, w *write) bool {
	if x.hi.Before(w.lo) {
		return false
	}
	if x.deletes() {
		return !o.mustOverride(w, x)
	}
	return o.mayHaveExpired(x)
}

// mayBeGone reports whether a node that held w may show nothing, or an older value. That requires a deletion
// or an expiry: of w itself, or of a newer value that can have replaced it.
func (o *oracle) mayBeGone(w *write) bool {
	return o.exists(w.key, func(u *write) bool {
		replaces := !u.deletes() && !u.extinct && u.value != w.value && !u.lo.Before(w.lo)
		return (u == w || replaces) && o.exists(w.key, func(x *write) bool { return o.mayRemove(x, u) })
	})
}

// mustSuppress reports whether deletion d forbids a node that holds it to show the value of w.
func (o *oracle) mustSuppress(d, w *write) bool {
	// Readers see only the time in a stamp, so equal times leave the order open, with these exceptions.
	tie := d.saw == w.value && !d.versioned || d.versioned && (w.versioned || w.n < d.n)
	if w.lo.After(d.lo) || w.lo.Equal(d.lo) && !tie {
		return false
	}
	// DeleteInfoAt has no effect of its own while the key has a deletion with a later stamp, so it holds only
	// as long as that deletion does.
	return !o.exists(d.key, func(x *write) bool {
		return (x == d || d.versioned && x.deletes() && !x.hi.Before(d.lo)) && o.mayHaveLapsed(x, w)
	})
}

// mayHaveLapsed reports whether deletion d may have ceased to apply to the value of w.
func (o *oracle) mayHaveLapsed(d, w *write) bool {
	// A write that overrides the deletion still loses to every newer value, even to a deleted one.
	return time.Since(d.at) >= retention-tolerance ||
		o.exists(d.key, func(v *write) bool { return o.mayOverride(v, d) && !v.lo.After(w.lo) })
}

// check returns an error if a node that holds the given writes must not show v. Otherwise it adds the writes
// that v shows to held.
func (o *oracle) check(v view, held writeSet) error {
	for _, key := range keys {
		e, ok := v[key]
		if !ok {
			continue
		}
		switch w := o.first(key, e.value); {
		case w == nil:
			return fmt.Errorf("invented: nobody has written %s=%s", key, e.value)
		case !e.stamp.Equal(w.lo):
			return fmt.Errorf("stamp: %v has a stamp that is off by %v", w, e.stamp.Sub(w.lo))
		case !o.exists(key, func(x *write) bool { return x.value == e.value && !o.mustHaveExpired(x) }):
			return fmt.Errorf("expired: %v is shown %v after its expiry", w, time.Since(w.expiry()))
		default:
			held[w] = true
		}
	}
	for _, w := range o.writes {
		switch e, ok := v[w.key]; {
		case !held[w]:
		case w.deletes():
			if ok && o.mustSuppress(w, o.first(w.key, e.value)) {
				return fmt.Errorf("revived: %s=%s is shown %s after %v", w.key, e.value, days(time.Since(w.at)), w)
			}
		case (!ok || e.stamp.Before(w.lo)) && !o.mayBeGone(w):
			return fmt.Errorf("lost: %v is gone, and the key has %q", w, e.value)
		}
	}
	return nil
}

// agree reports whether two views have the same value under key, or differ in a value that may be expiring.
func (o *oracle) agree(key string, a, b view) bool {
	expiring := func(e entry) bool {
		w := o.first(key, e.value)
		return w != nil && o.mayHaveExpired(w)
	}
	return a[key].value == b[key].value || expiring(a[key]) || expiring(b[key])
}

// days formats a duration in units of TombstoneTTL.
func days(d time.Duration) string { return fmt.Sprintf("%.4fd", float64(d)/float64(day)) }
