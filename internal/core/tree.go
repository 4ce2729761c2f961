package core

import (
	"cmp"
	"iter"
	"math/bits"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// trees keeps this node's place in the tree of each origin. The infos of an origin spread along its
// tree: one peer, the parent, pushes them to this node, which pushes them on to others. Peers
// outside the tree only advertise them. If an advertised info does not come in time, the node
// grafts an advertiser: it asks that peer to push the origin from then on.
//
// trees queues prunes, grafts, adverts and pushes at the links, see write_frame.go. It sends
// nothing itself.
type trees struct {
	*env
	self          *origin           // nil without an ID
	origins       []*origin         // by Slot, nil until looked at
	grafts        due.List[*origin] // origins, by when to ask for what was advertised
	delayedPrunes []delayedPrune
	pushDelay     delayEstimate
	lastLearned   int64  // Mono at which this node got something new last
	graftsSent    uint64 // grafts sent
}

// of returns the place in the tree of an origin of the store, nil for nil.
func (t *trees) of(o *store.Origin) *origin {
	if o == nil {
		return nil
	}
	for int(o.Slot) >= len(t.origins) {
		t.origins = append(t.origins, nil)
	}
	if x := t.origins[o.Slot]; x == nil || x.Origin != o { // another one had the slot, and was forgotten
		t.origins[o.Slot] = &origin{Origin: o}
	}
	return t.origins[o.Slot]
}

// allOrigins iterates over the origins that are not only in the base, in the order in which they
// became known.
func (t *trees) allOrigins() iter.Seq[*origin] {
	return func(yield func(*origin) bool) {
		for _, o := range t.store.Origins() {
			if !yield(t.of(o)) {
				return
			}
		}
	}
}

// life returns the origin of a node and incarnation, nil if it is unknown or only the base has it.
func (t *trees) lookup(node, inc uint64) *origin { return t.of(t.store.Origin(node, inc)) }

// newest returns the newest life of a node, nil if none is known or only the base has them.
func (t *trees) newest(node uint64) *origin { return t.of(t.store.Newest(node)) }

// origin returns the origin of a node and incarnation, and adds it if it is unknown. It returns nil
// if there are too many origins, or if the incarnation is impossible.
func (t *trees) origin(node, inc uint64) *origin {
	if o := t.lookup(node, inc); o != nil {
		return o
	}
	if inc >= maxIncarnation {
		return nil
	}
	t.copyIncarnations(node)
	if o := t.lookup(node, inc); o != nil {
		return o
	}
	own := node == t.node && inc == t.inc
	if t.store.Known() >= t.cfg.Limits.Origins && !own {
		t.event(Event{Kind: LimitHit, Node: node, Text: "origins"})
		return nil
	}
	return t.of(t.store.AddOrigin(node, inc))
}

// copyLives copies a node's lives from the base, and has each link note how far its peer covers
// them.
func (t *trees) copyIncarnations(node uint64) {
	for _, o := range t.store.CopyLives(node) {
		for _, l := range t.links.all {
			if known := l.sync.baseMark(o); known > 0 {
				l.at(o.Slot).raiseKnown(known)
			}
		}
	}
}

// copied returns an origin by its Index, which is copied from the base if need be.
func (t *trees) copied(index int32) *origin {
	if t.store.Copied(index) == nil {
		t.copyIncarnations(t.store.At(index).ID.Node)
	}
	return t.of(t.store.Copied(index))
}

// copyAll copies all origins from the base.
func (t *trees) copyAll() {
	for i := range t.store.Indexes() {
		t.copied(i)
	}
}

// claim notes that this node covers the writes of o behind from, up to to. It reports whether
// Covered moved.
func (t *trees) claim(o *origin, from, to uint64) bool {
	if from <= o.Covered && to > o.Covered {
		for _, l := range t.links.all {
			l.rewindPartial(o)
			l.sync.markMoving(o)
		}
		o.dueAt, t.lastLearned = t.now.Mono, t.now.Mono
	}
	return t.store.Claim(t.now.Mono, o.Origin, from, to)
}

// bridge reports whether l has just joined two parts of the network: nobody else pushes what the
// peer has.
func (t *trees) isBridge(l *link) bool {
	return l.Reason == wire.Heal && t.now.Mono-l.UpAt < t.cfg.Timers.Ping/2
}

// skew is how long pushes come after the first advert: mean and deviation, exponentially weighted
// (RFC 6298, section 2).
type delayEstimate struct{ mean, dev int64 }

// delayedPrune is a parent to be pruned.
type delayedPrune struct {
	at   int64
	link LinkID
	o    *origin
}

// origin is one life of a node: what the store knows of its writes, and this node's place in its
// tree.
type origin struct {
	*store.Origin
	own      bool  // a life of this process
	progress int64 // Mono at which a parent sent an info of it last
	pushed   int64 // Mono of the last push that moved Covered and came after an advert
	resentAt int64 // Mono at which a deletion of it that was not news was last sent: see Core.defendDeletion
	unused   bool  // the node could have forgotten it when it looked last, see forgetter

	// The tree. The parent pushes updates. The alternates could, over as few hops.
	parent, alt, alt2 LinkID
	secondParent      LinkID // the other parent, if Config.Parents is 2
	former            LinkID // parent before the last graft: it may still push, late
	hasTree           bool   // this node knows which links to push to
	orphan            bool   // there is no parent any more
	hops              uint32 // links that the newest info has crossed
	hopsSeq           uint64 // number of that info
	dueAt             int64  // Mono at which the newest update came, or would have from a parent chosen since
	updates           uint32 // how often Covered has moved, counted up to settledUpdates+1

	// What was advertised and has not come.
	want      uint64 // the highest number advertised
	wantSince int64  // Mono of the first advert of it; 0: the last update came before any advert
	adverts   []advert
	graftAt   int64 // Mono at which to send a graft, also in trees.grafts; 0: there is nothing to ask for
	graftedAt int64 // Mono of the last graft for it; 0: none
}

// Compare orders origins as they became known.
func (o *origin) Compare(x *origin) int { return cmp.Compare(o.Index, x.Index) }

// advert says that a peer covers an origin up to a number.
type advert struct {
	link   LinkID
	to     uint64
	hops   uint32
	grafts uint8 // number of grafts to the peer that brought nothing
	due    int64 // Mono at which a push of it would have come; never: the peer does not say
}

// maxIncarnation is later than any clock shows. A node that heard of an incarnation close to it
// would have none left to take.
const maxIncarnation = 1 << 62

// pushedBy reports whether a link is that of a parent.
func (o *origin) pushedBy(id LinkID) bool { return id == o.parent || id == o.secondParent }

// shortensPathOf reports whether the path over this node would be shorter for a peer that gets no adverts.
func (o *origin) shortensPathOf(p *perOrigin) bool { return o.hops+2 <= p.hops() }

// prefer makes a link the first alternate: the first to be grafted if a parent is lost.
func (o *origin) prefer(id LinkID) {
	o.dropAlternate(id)
	o.alt, o.alt2 = id, o.alt
}

// noAlternate removes a link from the two alternates.
func (o *origin) dropAlternate(id LinkID) {
	switch id {
	case o.alt:
		o.alt, o.alt2 = o.alt2, 0
	case o.alt2:
		o.alt2 = 0
	}
}

// push queues for l what its peer lacks of o. repair says that the peer has asked for it.
func (t *trees) push(l *link, o *origin, repair bool) {
	l.queuePush(o, repair)
	t.links.wake(l)
}

// advertise has l say, within delay, up to where this node covers o.
func (t *trees) advertise(l *link, o *origin, delay int64) {
	if l.queueAdvert(o, t.now.Mono+delay) || delay == 0 {
		t.links.wake(l)
	}
}

// advertDelay returns how long an advert may wait for infos to go with. One end of a link goes
// first, which mostly spares the other end its advert. A new origin that is pushed to nobody is
// advertised at once.
func (t *trees) advertDelay(l *link, o *origin) int64 {
	if !o.hasTree && o.updates <= 1 {
		return 0
	}
	d := t.cfg.Timers.Advert
	if t.overlay.IsApart() && l.Latency > 0 {
		d = scale(d, l.Latency, t.cfg.Timers.Graft)
	}
	if !l.advertisesFirst() {
		d = d * 9 / 4
	}
	return d
}

// share returns that part of d which some of all is, or d if it is more than all. The product may be
// longer than 64 bits.
func scale(d, some, all int64) int64 {
	high, low := bits.Mul64(uint64(d), uint64(min(some, all)))
	part, _ := bits.Div64(high, low, uint64(all))
	return int64(part)
}

// prune asks the peer of l to send only adverts of o, or with mode Mute not even these.
func (t *trees) prune(l *link, o *origin, mode wire.Mode) {
	l.queuePrune(o, mode)
	t.links.wake(l)
}

// takeBack prunes the peer of l, and drops a graft that has not been sent.
func (t *trees) cancelGraft(l *link, o *origin) {
	l.of(o).set(wantsGraft, false)
	t.prune(l, o, wire.Lazy)
}

// pull asks the peer of l to push o.
func (t *trees) queueGraft(l *link, o *origin) {
	l.queueGraft(o)
	t.links.wake(l)
}

// keptAdverts is up to how many members all links carry the adverts of an origin. In larger
// networks each node keeps backups links open for them.
const muteAbove = 100

// published pushes or advertises what is new of o to each peer that lacks it. That includes the
// peer that has sent it, if it lacks an earlier part.
func (t *trees) published(o *origin) {
	if o.Covered == 0 {
		return
	}
	if o == t.self && o.updates == 0 {
		t.initTree(o, nil)
	}
	o.updates = min(o.updates+1, settledUpdates+1)
	for _, l := range t.links.all {
		if !l.Up {
			continue
		}
		p := l.of(o)
		if p.known >= o.Covered {
			continue
		}
		switch p.mode() {
		case wire.Eager:
			t.push(l, o, false)
		case wire.Lazy:
			t.advertise(l, o, t.advertDelay(l, o))
		case wire.Mute:
			if o.shortensPathOf(p) {
				t.advertise(l, o, t.advertDelay(l, o))
			}
		}
	}
}

// advertIn handles an advert. If something is missing, the node waits for its parent, then grafts.
// If nothing is, the peer may still be a better parent, or a backup.
func (t *trees) advertIn(l *link, o *origin, a wire.Advert) {
	p := l.of(o)
	if p.advertised() >= a.To {
		l.out.resetFrameCount() // the adverts of both ends have crossed: lost frames have made their counts differ
	}
	p.raiseKnown(a.To)
	p.setHops(a.Hops)
	if l.id == o.secondParent {
		o.secondParent = 0 // the peer does not push: it advertises instead
	}
	if a.To > o.Covered {
		delay := t.graftDelay(o, a.To)
		if a.Pull || t.isBridge(l) {
			delay = 0
		}
		t.missing(l, o, a.To, a.Hops, delay, t.estimatedPushTime(a))
		return
	}
	if o == t.self || o.parent == l.id || a.To < o.Covered {
		return
	}
	if at := t.estimatedPushTime(a); t.overlay.IsApart() && at != never {
		if t.prefers(l, o, at) {
			t.adopt(l, o, at)
			return
		}
	} else if o.hopsSeq == o.Covered && a.Hops+2 <= o.hops {
		// The path over l is shorter. A descendant would advertise more hops than this node has.
		o.hops = a.Hops + 1
		t.adopt(l, o, o.dueAt)
		return
	}
	switch {
	// If one hop more were allowed, networks that have just met would get more copies. Where some
	// peers are far, hops say little.
	case o.orphan && (a.Hops <= o.hops || t.overlay.IsApart()) && t.isNotDescendant(l, o, a.Hops+1):
		t.graft(l, o)
		return
	case t.canBeSecond(l, o, a.Hops+1):
		o.secondParent = l.id
		t.queueGraft(l, o)
		return
	}
	switch {
	case l.id == o.alt || l.id == o.alt2:
	case p.mode() == wire.Eager: // the peer would be a descendant, once it loses its other parent
	case a.Hops <= o.hops && (!t.links.isUp(o.alt) || o.pushedBy(o.alt)):
		o.alt = l.id
	case a.Hops <= o.hops && (!t.links.isUp(o.alt2) || o.pushedBy(o.alt2)):
		o.alt2 = l.id
	}
	if o.updates > 2 && t.overlay.Size() > muteAbove && p.mode() == wire.Lazy && !p.is(needed) && t.lazyLinks(o, l) >= backups {
		p.setMode(wire.Mute)
		t.prune(l, o, wire.Mute)
	}
}

// pruneIn handles a prune: the peer of l wants only adverts of o, or nothing of it.
func (t *trees) pruneIn(l *link, o *origin, mode wire.Mode) {
	p := l.of(o)
	p.set(chosen, true)
	switch {
	case mode == wire.Mute && o.pushedBy(l.id): // a graft has crossed it, and wins
	case mode == wire.Mute && p.mode() == wire.Lazy:
		p.set(needed, false)
		if t.lazyLinks(o, l) >= backups {
			p.setMode(wire.Mute)
		} else {
			t.prune(l, o, wire.Lazy)
		}
	case mode == wire.Lazy && p.mode() != wire.Lazy:
		p.set(needed, p.mode() == wire.Mute)
		p.setMode(wire.Lazy)
		l.cancelPush(o)
		if max(p.known, p.advertised()) < o.Covered && !p.is(inPushes) {
			t.advertise(l, o, t.advertDelay(l, o))
		}
	}
}

// open returns the number of links outside the tree of o that carry adverts of it, without but.
func (t *trees) lazyLinks(o *origin, but *link) int {
	n := 0
	for _, l := range t.links.all {
		if p := l.of(o); l != but && (t.overlay.IsFar(but.Peer) || !t.overlay.IsFar(l.Peer)) && l.Up && !o.pushedBy(l.id) && p.mode() == wire.Lazy {
			n++
		}
	}
	return n
}

// learn decides to whom an origin that was unknown until now is pushed; from is nil if it is this
// node.
//
// A stranger's tree is its sponsor's: the node it joined through hears it first, and everybody
// passes it on as if the sponsor had written it. While a network assembles, the links that nodes
// joined through are the tree. Where neither is known, it is advertised with the request to ask for
// it.
func (t *trees) initTree(o *origin, from *link) {
	eager := func(*link) bool { return false }
	sponsor := t.newest(o.Sponsor) // nil too if nothing of it has come yet but by the base: then it has no tree
	o.hasTree = true
	switch {
	case t.overlay.IsYoung():
		eager = func(l *link) bool { return l.Joined }
	case o == t.self:
		eager = func(l *link) bool {
			return o.Sponsor != 0 && (l.Node == o.Sponsor || sponsor != nil && l.of(sponsor).mode() == wire.Eager)
		}
		o.hasTree = o.Sponsor != 0
	case o.Sponsor != 0 && o.Sponsor == t.node && t.self != nil:
		eager = func(l *link) bool { return l.of(t.self).mode() == wire.Eager }
	case sponsor != nil && sponsor.Covered > 0 && t.links.isUp(sponsor.parent):
		eager = func(l *link) bool { return l.of(sponsor).mode() == wire.Eager }
	default:
		o.hasTree = false
	}
	for _, l := range t.links.all {
		if !l.Up {
			continue
		}
		p := l.of(o)
		switch {
		case l == from || o.pushedBy(l.id):
			p.setMode(wire.Lazy)
		case p.is(chosen) && p.mode() == wire.Eager: // it was asked for already
		case eager(l):
			p.setMode(wire.Eager)
		default:
			p.setMode(wire.Lazy)
		}
		p.set(chosen, true)
	}
}
