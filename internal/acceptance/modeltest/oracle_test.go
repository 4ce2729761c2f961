package modeltest

import (
	"fmt"
	"slices"
	"time"
)

// tolerance allows for network latency and for timestamps that run slightly ahead of the clock.
const tolerance = 2 * time.Second

// A write records one call that wrote or deleted a key.
type write struct {
	n         int // position in oracle.writes
	key       string
	value     string // empty for a deletion; otherwise unique, unless an import repeats an earlier write
	versioned bool
	at        time.Time // time of the call, unaffected by clock faults
	ttl       time.Duration

	// lo and hi bound the timestamp of the write. They differ only for doDelete, whose timestamp cannot be read.
	lo, hi time.Time
	saw    string // the value of the key on the writing node just before the call
	ends   *write // for a deletion, the ephemeral write of the same node that it ends, or nil

	extinct bool // whether the value is gone from every node and from every disk in use
}

func (w *write) deletes() bool { return w.value == "" }

// mayRenew reports whether w may renew the tombstone of deletion d. Only a versioned deletion that follows d and loses
// to it does so.
func (w *write) mayRenew(d *write) bool {
	return w.versioned && w.deletes() && w.n > d.n && !w.lo.After(d.hi)
}

func (w *write) String() string {
	if w.deletes() {
		return fmt.Sprintf("deletion #%d of %s", w.n, w.key)
	}
	return fmt.Sprintf("write #%d of %s=%s", w.n, w.key, w.value)
}

// A writeSet is the set of writes that a node or disk is known to hold, unless they have been superseded.
type writeSet map[*write]bool

// An entry is the value and timestamp that a node returns for a key. The zero entry means that the key is absent.
type entry struct {
	value string
	stamp time.Time
}

// A view is a snapshot of the entries of one node, by key.
type view map[string]entry

// An oracle records all writes and decides which entries a node is allowed to return. Where the guarantees permit
// either outcome, its may... methods return true and its must... methods return false.
type oracle struct {
	writes []*write
	skew   time.Duration // upper bound on the error of any node's clock so far
}

func (o *oracle) slack() time.Duration { return o.skew + tolerance }

// exists reports whether f is true for any write of key.
func (o *oracle) exists(key string, f func(*write) bool) bool {
	return slices.ContainsFunc(o.writes, func(w *write) bool { return w.key == key && f(w) })
}

// record adds w to the history. For doDelete it also derives bounds for the timestamp, which is either the time
// on the writer's clock or just after a timestamp that the writer had seen.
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

// first returns the first write of value to key, or nil if there is none.
func (o *oracle) first(key, value string) *write {
	for _, w := range o.writes {
		if w.key == key && w.value == value && !w.deletes() {
			return w
		}
	}
	return nil
}

// expiry returns the time at which a write with a TTL expires, assuming that all clocks are correct.
func (w *write) expiry() time.Time {
	if w.versioned {
		return w.lo.Add(w.ttl)
	}
	return w.at.Add(w.ttl)
}

func (o *oracle) mayHaveExpired(w *write) bool {
	// If the version is in the future, the TTL counts from the time of the call.
	return w.ttl > 0 && (!time.Now().Before(w.expiry().Add(-o.slack())) || time.Since(w.at) >= w.ttl-o.slack())
}

// mustHaveExpired reports whether w has certainly expired. It returns false after any clock fault, because TTLs may
// pause while a node with a wrong clock is down.
func (o *oracle) mustHaveExpired(w *write) bool {
	return w.ttl > 0 && o.skew == 0 && time.Now().After(w.expiry().Add(tolerance))
}

// mayOverride and mustOverride report whether w is a versioned write whose call and version are both more than TombstoneTTL
// after deletion d was made. Such a write overrides the deletion even if that has a later timestamp.
func (o *oracle) mayOverride(w, d *write) bool {
	return w.versioned && !w.deletes() && min(w.at.Sub(o.countsFrom(d)), w.lo.Sub(o.countsFrom(d))) >= day-o.slack()
}

func (o *oracle) mustOverride(w, d *write) bool {
	return w.versioned && min(o.countsFrom(w).Sub(d.at), w.lo.Sub(d.at)) > day+o.slack()
}

// countsFrom returns the earliest time at which w may count as having been made. That is the time of the call, except that
// a versioned write changes nothing if it repeats the effect of another within a 24th of TombstoneTTL.
func (o *oracle) countsFrom(w *write) time.Time {
	from := w.at
	for _, x := range o.writes[:w.n] {
		at := x.at
		switch {
		case !w.versioned || x.key != w.key:
			continue
		case !w.deletes() && x.versioned && !x.deletes(): // the newer value inherits the horizon of the older one
		case w.deletes() && !x.hi.Before(w.lo) && x.deletes():
		case w.deletes() && !x.hi.Before(w.lo) && x.ttl > 0:
			at = x.expiry()
		default:
			continue
		}
		if at.Before(from) && w.at.Sub(at) <= day/24+o.slack() {
			from = at
		}
	}
	return from
}

// mayRemove reports whether x can remove the value of w, either by deleting it or by replacing it and then
// expiring.
func (o *oracle) mayRemove(x, w *write) bool {
	if x.hi.Before(w.lo) {
		return false
	}
	if x.deletes() {
		return !o.mustOverride(w, x) || o.exists(w.key, func(d *write) bool { return d.mayRenew(x) && !o.mustOverride(w, d) })
	}
	return o.mayHaveExpired(x)
}

// mayBeGone reports whether a node that held w is allowed to return no value, or an older one. This requires the
// deletion or expiry of w itself, or of a newer value that may have replaced w.
func (o *oracle) mayBeGone(w *write) bool {
	return o.exists(w.key, func(u *write) bool {
		replaces := !u.deletes() && !u.extinct && u.value != w.value && !u.lo.Before(w.lo)
		return (u == w || replaces) && o.exists(w.key, func(x *write) bool { return o.mayRemove(x, u) })
	})
}

// mustSuppress reports whether a node that holds deletion d must not return the value of w.
func (o *oracle) mustSuppress(d, w *write) bool {
	// The API exposes only the time part of a timestamp, so the order of writes with equal times is unknown, except
	// in the following cases.
	tie := d.saw == w.value && !d.versioned || d.versioned && (w.versioned || w.n < d.n)
	if w.lo.After(d.lo) || w.lo.Equal(d.lo) && !tie {
		return false
	}
	// The tombstone of an ephemeral entry protects only against the values that its node has seen, until they expire.
	if e := d.ends; e != nil && (w != e && w.value != e.saw || o.mayHaveExpired(w)) {
		return false
	}
	// A versioned Delete that meets a newer value leaves no tombstone. If that value had already been deleted or replaced
	// elsewhere, the Delete holds only as long as that older tombstone does.
	if saw := o.first(d.key, d.saw); d.versioned && saw != nil && !saw.lo.Before(d.lo) {
		if o.exists(d.key, func(x *write) bool {
			return x.n < d.n && !x.hi.Before(saw.lo) &&
				(x.deletes() && o.mayHaveLapsed(x, w) || x.ttl > 0 && time.Since(x.expiry()) >= day-o.slack())
		}) {
			return false
		}
	}
	return !o.mayHaveLapsed(d, w)
}

// mayHaveLapsed reports whether deletion d may no longer apply to the value of w.
func (o *oracle) mayHaveLapsed(d, w *write) bool {
	// Once a versioned write overrides the deletion, any newer value wins over that write, even a value that was
	// deleted.
	return o.exists(d.key, func(v *write) bool { return o.mayOverride(v, d) && !v.lo.After(w.lo) })
}

// check returns an error if v is not a valid view for a node that holds the writes in held. It also adds the writes
// that are visible in v to held.
func (o *oracle) check(v view, held writeSet) error {
	for _, key := range keys {
		e, ok := v[key]
		if !ok {
			continue
		}
		switch w := o.first(key, e.value); {
		case w == nil:
			return fmt.Errorf("invented: %s=%s was never written", key, e.value)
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
