package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// queued is what waits to be sent over a link, and when it may be.
type outbox struct {
	busy          bool      // x
	reintroduce   bool      // x
	marksRequest  bool      // x
	lastSent      int64     // x
	ahead         int32     // frames with infos or adverts that this end has sent, less those it has received
	advertAt      int64     // Mono at which the adverts are sent at the latest; 0: there are none
	adverts       []*origin // to be advertised
	tat           int64     // Mono that the pace reckons with, see writer.paceAllowsAt
	hello         *wire.Hello
	bye           *wire.Bye
	pushes        []*origin // to be pushed
	pings         []wire.Ping
	keepalive     bool          // an empty frame is due: this node is alive, and nothing has changed
	prunes        []*origin     // to be pruned, with the mode in perOrigin
	grafts        []*origin     // to be grafted
	marks         marksOut      // all marks
	requests      []*origin     // to be asked for from their first write on, or from the first that is missing
	uncovered     []*store.Key  // whose records no mark covers
	uncoveredNext bool          // the next frame has uncovered, and no ranges
	repaired      *origin       // whose range the last frame completes, since the peer had grafted this node for it
	partsSent     uint64        // x
	redeclare     map[int32]int // x
}

// marksOut says how far the marks have been sent.
type marksOut struct {
	pending bool
	busy    bool  // leave out new uncovered records: everybody writes, so digests never agree
	at      int32 // Index of the next origin
}

// part is a range that needs several frames, none of which claims anything but the last. Its origin is
// the first in queued.dirty.
type partialRange struct {
	o      *origin
	seq    uint64 // number of the last write that was sent
	frames uint64 // number of frames sent
}

// queueHello x
func (b *outbox) queueHello(h *wire.Hello) { b.hello = h }

// queueReintroduction x
func (b *outbox) queueReintroduction() { b.reintroduce = true }

// queueBye x
func (b *outbox) queueBye(why wire.Refusal) { b.bye = &wire.Bye{Reason: why} }

// queuePing x
func (b *outbox) queuePing(p wire.Ping) { b.pings = append(b.pings, p) }

// queueKeepalive x
func (b *outbox) queueKeepalive() { b.keepalive = true }

// queueMarks x
func (b *outbox) queueMarks() { b.marks.pending = true }

// queueMarksAfterCompare x
func (b *outbox) queueMarksAfterCompare(busy bool) { b.marks.pending, b.marks.busy = true, busy }

// queueMarksRequest x
func (b *outbox) queueMarksRequest() { b.marksRequest = true }

// queueUncovered x
func (b *outbox) queueUncovered(k *store.Key) { b.uncovered = append(b.uncovered, k) }

// queuePush x
func (l *link) queuePush(o *origin, repair bool) {
	p := l.of(o)
	p.set(asRepair, repair || p.is(asRepair) && p.is(inPushes))
	if !p.is(inPushes) {
		p.set(inPushes, true)
		l.out.pushes = append(l.out.pushes, o)
	}
}

// queueAdvert x
func (l *link) queueAdvert(o *origin, at int64) (earlier bool) {
	if p := l.of(o); !p.is(inAdverts) {
		p.set(inAdverts, true)
		l.out.adverts = append(l.out.adverts, o)
	}
	if earlier = l.out.advertAt == 0 || at < l.out.advertAt; earlier {
		l.out.advertAt = at
	}
	return earlier
}

// queuePrune x
func (l *link) queuePrune(o *origin, mode wire.Mode) {
	p := l.of(o)
	if _, there := p.pruning(); !there {
		l.out.prunes = append(l.out.prunes, o)
	}
	p.setPruning(mode)
}

// queueGraft x
func (l *link) queueGraft(o *origin) {
	p := l.of(o)
	p.choose(wire.Lazy)
	if p.pruned() {
		p.setPruning(-1)
	}
	if !p.is(inGrafts) {
		l.out.grafts = append(l.out.grafts, o)
	}
	p.set(inGrafts|wantsGraft, true)
}

// askFor has the next frame ask for all that the peer has of o, or for what this node lacks of it.
func (l *link) queueRequest(o *origin) {
	if !slices.Contains(l.out.requests, o) {
		l.out.requests = append(l.out.requests, o)
	}
}

// sent x
func (b *outbox) sent() { b.busy = false }

// hasBacklog x
func (b *outbox) hasBacklog() bool { return len(b.pushes) > 0 }

// countFrame x
func (b *outbox) countFrame(n int32) { b.ahead += n }

// resetFrameCount x
func (b *outbox) resetFrameCount() { b.ahead = 0 }

// pending x
func (b *outbox) pending() bool {
	return b.hasBacklog() || b.hello != nil || b.bye != nil || len(b.pings) > 0 || b.keepalive || b.reintroduce ||
		b.marks.pending || len(b.uncovered) > 0 || b.marksRequest || len(b.prunes)+len(b.grafts)+len(b.requests) > 0
}

// answering reports whether the peer has grafted this node for o, and the answer has not been sent
// completely.
func (l *link) isRepairing(o *origin) bool {
	p := l.of(o)
	return p.is(inPushes) && p.is(asRepair) || l.out.busy && l.out.repaired == o
}

// first reports whether this end of the link advertises first. It is the end that has sent fewer
// frames, so that a node which pushes much advertises little. If a node joined by the link, it is
// that node, since the other one may have many such links.
func (l *link) advertisesFirst() bool {
	if l.Reason == wire.Join || l.out.ahead == 0 {
		return l.IsDialed
	}
	return l.out.ahead < 0
}

// coversOnly notes that the peer covers o up to seq, and no further. Where this node took it to cover more,
// the parts of a range that are on their way are not all that it needs.
func (l *link) resetKnown(o *origin, seq uint64) {
	p := l.of(o)
	if l.partial.o == o && seq < p.known {
		l.partial = partialRange{}
	}
	p.known = seq
	l.sync.invalidate()
}

// cancelPush cancels the push of o over l: the peer gets it elsewhere. o stays in l.dirty until
// dropCanceled.
func (l *link) cancelPush(o *origin) {
	if p := l.of(o); p.is(inPushes) {
		p.set(inPushes|asRepair, false)
	}
	if l.partial.o == o {
		l.partial = partialRange{}
	}
}

// dropCanceled removes the canceled pushes from l.dirty, all at once, since one frame may cancel
// thousands.
func (l *link) dropCanceled() {
	l.out.pushes = slices.DeleteFunc(l.out.pushes, func(o *origin) bool { return !l.of(o).is(inPushes) })
}

// rewindPartial x
func (l *link) rewindPartial(o *origin) {
	if l.partial.o == o {
		l.partial.seq = min(l.partial.seq, o.Covered)
	}
}

// dropQueued x
func (l *link) dropQueued(o *origin) {
	b := &l.out
	for _, queue := range []*[]*origin{&b.pushes, &b.adverts, &b.prunes, &b.grafts, &b.requests} {
		*queue = slices.DeleteFunc(*queue, func(x *origin) bool { return x == o })
	}
	l.cancelPush(o)
	*l.of(o) = perOrigin{}
	delete(b.redeclare, o.Slot)
	if b.repaired == o {
		b.repaired = nil
	}
}
