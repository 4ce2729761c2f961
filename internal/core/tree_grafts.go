package core

import (
	"cmp"
	"slices"
)

// graftDelay returns how long the node waits for a push of o up to to, once it is advertised.
func (t *trees) graftDelay(o *origin, to uint64) int64 {
	g := t.cfg.Timers.Graft
	switch {
	case o.updates == 0:
		g *= 2
	case o.updates < settledUpdates:
		g *= 3
	}
	g = min(max(g, t.pushDelay.mean+4*t.pushDelay.dev), 20*t.cfg.Timers.Graft)
	if to > o.Covered+1 {
		// Many infos take longer: a hundredth of the wait for each, up to ten thousand.
		g += int64(min(to-o.Covered, 1e4)) * (t.cfg.Timers.Graft / 100)
	}
	if t.lagging() { // pushes may wait here
		g = max(g, 5*t.cfg.Timers.Ping)
	}
	return g
}

// patience returns until when the node waits for the answer to its last graft, before it grafts
// another peer that covers o up to to.
func (t *trees) graftTimeoutAt(o *origin, to uint64) int64 {
	if o.graftedAt == 0 {
		return 0
	}
	return o.graftedAt + 2*t.graftDelay(o, to) + 2*t.overlay.Latency()
}

// awaitAnswer starts the wait for the answer to a graft of o.
func (t *trees) awaitAnswer(o *origin) {
	if o.want <= o.Covered {
		return
	}
	o.graftedAt = t.now.Mono
	o.graftAt = t.graftTimeoutAt(o, o.want)
	for _, a := range o.adverts {
		o.graftAt = min(o.graftAt, t.graftTimeoutAt(o, a.to))
	}
	t.grafts.Push(o.graftAt, o)
}

// graftSent notes that a graft of o has been sent over l, which may have been busy. The wait for
// the answer starts now.
func (t *trees) graftSent(l *link, o *origin) {
	t.graftsSent++
	if i := slices.IndexFunc(o.adverts, func(a advert) bool { return a.link == l.id }); i >= 0 {
		o.adverts[i].grafts++
	}
	if l.id == o.parent && o.graftedAt != t.now.Mono {
		t.awaitAnswer(o)
	}
}

// missing notes that the peer of l covers o up to to, and this node does not. The node grafts a
// peer for it after delay, unless a push comes before.
func (t *trees) missing(l *link, o *origin, to uint64, hops uint32, delay, due int64) {
	if o.want <= o.Covered {
		o.wantSince, o.adverts = t.now.Mono, o.adverts[:0]
	}
	o.want = max(o.want, to)
	if o.Covered > 0 && !t.links.isUp(o.parent) {
		delay = 0 // nobody is going to push it
	} else if delay > 0 {
		delay = max(delay, t.graftDelay(o, to))
	}
	if i := slices.IndexFunc(o.adverts, func(a advert) bool { return a.link == l.id }); i >= 0 {
		if a := &o.adverts[i]; to > a.to {
			a.hops = hops
			if a.grafts >= maxGrafts { // else other advertisers come first
				a.grafts = 0
			}
		}
		o.adverts[i].to, o.adverts[i].due = to, due
	} else {
		o.adverts = append(o.adverts, advert{link: l.id, to: to, hops: hops, due: due})
	}
	if at := max(t.now.Mono+delay, t.graftTimeoutAt(o, to), 1); o.graftAt == 0 || at < o.graftAt {
		o.graftAt = at
		t.grafts.Push(at, o)
	}
}

// arrived notes that coverage of o has moved from was. A push updates the skew; one that came
// before any advert counts as 0. Pushes along trees that are still being learned do not count:
// those trees are mended step by step, and each node would wait longer than the one before it.
func (t *trees) arrived(o *origin, was uint64, pushed bool) {
	late := o.want > was
	if !late {
		o.wantSince = 0 // it was that of an earlier update
	}
	if pushed && o.updates >= settledUpdates {
		d := int64(0)
		if late {
			d = t.now.Mono - max(o.wantSince, o.pushed)
			o.pushed = t.now.Mono
		}
		d = min(d, 2*max(t.cfg.Timers.Graft, t.pushDelay.mean+4*t.pushDelay.dev))
		t.pushDelay.dev += (abs(d-t.pushDelay.mean) - t.pushDelay.dev) / 4
		t.pushDelay.mean += (d - t.pushDelay.mean) / 8
	}
	if late && o.Covered >= o.want {
		o.want, o.graftedAt, o.graftAt, o.adverts = 0, 0, 0, o.adverts[:0]
	}
}

func abs(d int64) int64 { return max(d, -d) }

// settledUpdates is the number of updates after which the tree of an origin is settled. Nodes wait
// longer for the first ones, since these run along a tree that is still being learned.
const settledUpdates = 4

// maxAsked is how often a node grafts a peer that advertises something and does not send it.
const maxGrafts = 2

// graftDue grafts a peer for each origin whose push has not come in time.
func (t *trees) graftDue() {
	for {
		at, o, ok := t.grafts.Pop(t.now.Mono)
		if !ok {
			return
		}
		if o.graftAt != at {
			continue
		}
		o.graftAt = 0
		lost := t.dropAdverts(o)
		if len(o.adverts) == 0 {
			o.want, o.graftedAt = 0, 0
			if lost {
				t.replaceParent(o)
			}
			continue
		}
		// A peer may advertise far more than there is, so the smallest advert counts.
		least := slices.MinFunc(o.adverts, func(a, b advert) int { return cmp.Compare(a.to, b.to) }).to
		wait := t.graftDelay(o, least)
		if least > o.Covered+1 {
			wait *= 4 // all that is on its way in a burst would come twice
		}
		if at := o.progress + wait; at > t.now.Mono && t.links.isUp(o.parent) {
			o.graftAt = at // the parent is still sending
			t.grafts.Push(at, o)
			continue
		}
		a := slices.MinFunc(o.adverts, func(a, b advert) int {
			return cmp.Or(t.graftQueued(a.link, o)-t.graftQueued(b.link, o), cmp.Compare(a.grafts, b.grafts), cmp.Compare(a.hops, b.hops))
		})
		old, several := o.parent, o.want > o.Covered+1
		t.graft(t.links.find(a.link), o)
		switch {
		case old == a.link:
		case several: // the parent is not late, but lacks them, too: what it gets later would come twice
			t.unfollow(old, o)
		case t.links.isUp(old):
			t.pruneLater(old, o)
		}
	}
}

// waits returns 1 if a graft of o waits for a link, which is up, else 0.
func (t *trees) graftQueued(id LinkID, o *origin) int {
	if t.links.find(id).of(o).is(wantsGraft) {
		return 1
	}
	return 0
}

// dropAdverts drops the adverts of o that have been met, and those that grafts have shown to be
// empty. The peer of an empty one is no parent any more; lost says that one was.
func (t *trees) dropAdverts(o *origin) (lost bool) {
	o.want = 0
	o.adverts = slices.DeleteFunc(o.adverts, func(a advert) bool {
		if a.to <= o.Covered || !t.links.isUp(a.link) {
			return true
		}
		parent := a.link == o.parent
		if a.grafts >= maxGrafts && !(parent && o.progress >= o.graftedAt) {
			if parent {
				lost = t.unparent(a.link, o)
			}
			return true
		}
		o.want = max(o.want, a.to)
		return false
	})
	return lost
}

// due sends the grafts and prunes whose time has come.
func (t *trees) due() {
	t.graftDue()
	t.pruneDue()
}

// next returns when due has something to do.
func (t *trees) next() int64 {
	at := t.grafts.First()
	for _, r := range t.delayedPrunes {
		at = min(at, r.at)
	}
	return at
}

func (t *trees) pruneDue() {
	t.delayedPrunes = slices.DeleteFunc(t.delayedPrunes, func(r delayedPrune) bool {
		if r.at > t.now.Mono {
			return false
		}
		t.unfollow(r.link, r.o)
		return true
	})
}
