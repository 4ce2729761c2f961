package core

import "github.com/grapevine-go/grapevine/internal/wire"

// What a node does when a parent no longer pushes an origin: it asks an alternate, or waits for
// adverts.

// unparent removes a link from the parents and alternates of o. The second parent takes the place
// of the parent. It reports whether the link was that of a parent.
func (t *trees) unparent(id LinkID, o *origin) bool {
	o.dropAlternate(id)
	switch id {
	case o.secondParent:
		o.secondParent = 0
	case o.parent:
		o.parent, o.secondParent = o.secondParent, 0
	default:
		return false
	}
	o.orphan = !t.links.isUp(o.parent)
	return true
}

// noParent notes that the peer of l does not push o: it has grafted this node, or has nothing of o.
// If it was the parent, the node finds another one. A graft to the peer is taken back, sent or not,
// unless nobody else pushes.
func (t *trees) noParent(l *link, o *origin) {
	wasSecond := l.id == o.secondParent
	if !t.unparent(l.id, o) || wasSecond && t.node >= l.Node { // if both have grafted each other as the second parent, one of them gets it
		return
	}
	if !wasSecond {
		t.replaceParent(o)
	}
	if !o.orphan {
		t.cancelGraft(l, o)
	}
}

// withdraw cancels the grafts of o that still wait for their links, but those to its parents. It
// sends prunes instead: a link may have been mute, and is open for adverts now.
func (t *trees) withdraw(o *origin) {
	for _, l := range t.links.all {
		if l.Up && !o.pushedBy(l.id) && l.of(o).is(wantsGraft) {
			t.cancelGraft(l, o)
		}
	}
}

// replaceParent grafts the alternate of o, or else opens links for adverts.
func (t *trees) replaceParent(o *origin) {
	t.graftAlternate(o)
	if o.orphan {
		t.unmuteBackups(o)
	}
}

// takeAlternate grafts the alternate of o, as the parent or as the second one. It reports whether
// there is one.
func (t *trees) graftAlternate(o *origin) bool {
	o.dropAlternate(o.parent)
	if !t.links.isUp(o.alt) {
		return false
	}
	alt := t.links.find(o.alt)
	o.alt, o.alt2 = o.alt2, 0
	if o.orphan {
		t.graft(alt, o)
	} else {
		o.secondParent = alt.id
		t.queueGraft(alt, o)
	}
	return true
}

// hearOthers opens two mute links for adverts of o, drawn at random. One of the peers may become
// the parent.
func (t *trees) unmuteBackups(o *origin) {
	var drawn [backups]*link
	n := 0
	for _, x := range t.links.all {
		if !x.Up || x.of(o).mode() != wire.Mute {
			continue
		}
		if n++; n <= len(drawn) {
			drawn[n-1] = x
		} else if i := t.rng.IntN(n); i < len(drawn) {
			drawn[i] = x
		}
	}
	for _, x := range drawn[:min(n, len(drawn))] {
		x.of(o).setMode(wire.Lazy)
		t.prune(x, o, wire.Lazy)
	}
}

// parentLost asks the alternate of each origin that came over l, which has ended, to push it.
// Without an alternate the origin is an orphan until a peer advertises it.
func (t *trees) parentLost(l *link) {
	// Only if one end has parted from l, not after a crash: its peer still has all that came over
	// l, and so has any peer whose own infos came over l. The nearest such peer can be the parent
	// of origins that write little, which nobody advertises soon.
	var beyond *link
	alone := true
	for _, x := range t.links.all {
		if !x.Up {
			continue
		}
		alone = false
		if y := t.newest(x.Node); l.shed && y != nil && y.parent == l.id && (beyond == nil || y.hops < t.newest(beyond.Node).hops) {
			beyond = x
		}
	}
	for o := range t.allOrigins() {
		if !t.unparent(l.id, o) || alone {
			continue
		}
		if !t.graftAlternate(o) && o.orphan && beyond != nil && beyond.of(o).mode() != wire.Eager && o.updates < settledUpdates {
			t.graft(beyond, o)
		}
		t.unmuteBackups(o)
	}
}

// graftOrphans grafts the peer of a new link for the origins that have no parent, but those that
// are pushed to it.
func (t *trees) graftOrphans(l *link) {
	for o := range t.allOrigins() {
		if o.orphan && o != t.self && l.of(o).mode() != wire.Eager && t.store.Counts(o.Index) {
			t.graft(l, o)
		}
	}
}

// follow makes the peer of l the parent of o, and stops pushing o to it. The old parent becomes the
// second one, if two are wanted and there is no second one.
func (t *trees) follow(l *link, o *origin) {
	if o.parent == l.id {
		return
	}
	if o.secondParent == l.id {
		o.secondParent = 0
	}
	if t.needsSecond(o) && t.links.isUp(o.parent) && t.links.find(o.parent).of(o).mode() != wire.Eager { // else it has grafted this node since
		o.secondParent = o.parent
	}
	o.parent = l.id
	if p := l.of(o); p.mode() != wire.Lazy {
		p.choose(wire.Lazy)
	}
}

// graft makes the peer of l the parent of o, and asks it to push.
func (t *trees) graft(l *link, o *origin) {
	if o.parent != l.id {
		o.former = o.parent
	}
	t.follow(l, o)
	o.orphan = false
	t.awaitAnswer(o)
	t.queueGraft(l, o)
}

// adopt replaces the parent of o by the peer of l.
func (t *trees) adopt(l *link, o *origin, at int64) {
	old := o.parent
	o.dueAt = at
	t.graft(l, o)
	if t.links.isUp(old) && old != o.secondParent {
		t.pruneLater(old, o)
		o.prefer(old)
	}
}

// pruneLater prunes a parent that was replaced, once the new one has had time to answer, so that
// nothing on its way is lost.
func (t *trees) pruneLater(parent LinkID, o *origin) {
	t.delayedPrunes = append(t.delayedPrunes, delayedPrune{t.now.Mono + t.cfg.Timers.Graft*5/2, parent, o})
}

// unfollow prunes a peer, unless it is a parent again.
func (t *trees) unfollow(id LinkID, o *origin) {
	if !o.pushedBy(id) && t.links.isUp(id) {
		t.cancelGraft(t.links.find(id), o)
	}
}

// lacksSecond reports whether a second parent of o is wanted and missing.
func (t *trees) needsSecond(o *origin) bool {
	return t.cfg.Parents > 1 && o.updates > 2 && !t.links.isUp(o.secondParent)
}

// canBeSecond reports whether the peer of l is to become the second parent of o, over so many hops.
func (t *trees) canBeSecond(l *link, o *origin, hops uint32) bool {
	return t.needsSecond(o) && !o.orphan && t.isNotDescendant(l, o, hops)
}

// beside reports whether the peer of l is no descendant of this node in the tree of o, if the path
// over l has so many hops. Descendants that this node pushes to have one hop more than this node,
// all others two or more.
func (t *trees) isNotDescendant(l *link, o *origin, hops uint32) bool {
	return o.hopsSeq == o.Covered && hops <= o.hops+2 && l.of(o).mode() != wire.Eager
}

// backups is how many links besides the tree stay open for the adverts of an origin, in a large
// network.
const backups = 2

// heldFor returns for how long this node has had the newest update of o, in microseconds plus one,
// as adverts say it. 0 means nothing: distances do not matter here.
func (t *trees) heldFor(o *origin) uint64 {
	if !t.overlay.IsApart() && !t.overlay.IsMeasured() {
		return 0
	}
	return uint64(t.now.Mono-o.MovedAt)/1e3 + 1
}

// estimatedPushTime returns when an advertised update would have come if the peer had pushed it; never if
// the advert does not say.
func (t *trees) estimatedPushTime(a wire.Advert) int64 {
	if a.Held == 0 || a.Held > maxHeld {
		return never
	}
	return t.now.Mono - int64(a.Held-1)*1e3
}

// maxHeld is the longest time, in microseconds, that an advert may say.
const maxHeld = 1 << 40

// prefers reports whether the peer of l would be a better parent of o, if its push would have come
// at the given time. The earlier push wins, with a quarter of the latency of the link on top: so a
// near parent may be a little later than a far one. The peer must have had the update before this
// node, else it could be a descendant.
func (t *trees) prefers(l *link, o *origin, at int64) bool {
	if !t.overlay.IsApart() || at == never || l.Latency == 0 || o == t.self || o.parent == l.id || !t.links.isUp(o.parent) {
		return false
	}
	p := t.links.find(o.parent)
	if p.Latency == 0 || at-l.Latency >= o.MovedAt {
		return false
	}
	return o.dueAt-at+(p.Latency-l.Latency)/4 > max(1e6, min(p.Latency, l.Latency)/4)
}

// overtake replaces the parent of o by the best of the peers that have advertised what has just
// come, if one is better.
func (t *trees) adoptFastest(o *origin, advs []advert) {
	var best *link
	var at int64
	for _, a := range advs {
		if a.to < o.Covered || !t.links.isUp(a.link) {
			continue
		}
		if l := t.links.find(a.link); t.prefers(l, o, a.due) && (best == nil || a.due+l.Latency/4 < at+best.Latency/4) {
			best, at = l, a.due
		}
	}
	if best != nil && o.want <= o.Covered {
		t.adopt(best, o, at)
	}
}
