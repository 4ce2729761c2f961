package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// queued is what waits to be sent over a link, and when it may be.
type queued struct {
	ahead         int32     // frames with infos or adverts that this end has sent, less those it has received
	advertAt      int64     // Mono at which the adverts are sent at the latest; 0: there are none
	adverts       []*origin // to be advertised
	tat           int64     // Mono that the pace reckons with, see writer.paceAllowsAt
	hello         *wire.Hello
	bye           *wire.Bye
	dirty         []*origin // to be pushed
	pings         []wire.Ping
	keepalive     bool         // an empty frame is due: this node is alive, and nothing has changed
	prunes        []*origin    // to be pruned, with the mode in perOrigin
	grafts        []*origin    // to be grafted
	marks         marksOut     // all marks
	asks          []*origin    // to be asked for from their first write on, or from the first that is missing
	uncovered     []*store.Key // whose records no mark covers
	uncoveredNext bool         // the next frame has uncovered, and no ranges
	answer        *origin      // whose range the last frame completes, since the peer had grafted this node for it
}

// marksOut says how far the marks have been sent.
type marksOut struct {
	pending bool
	moving  bool  // leave out new uncovered records: everybody writes, so digests never agree
	at      int32 // Index of the next origin
}

// part is a range that needs several frames, none of which claims anything but the last. Its origin is
// the first in queued.dirty.
type part struct {
	o      *origin
	seq    uint64 // number of the last write that was sent
	frames uint64 // number of frames sent
}

// pending reports whether l has something to send, other than adverts, which may wait.
func (l *link) pending() bool {
	return len(l.dirty) > 0 || l.hello != nil || l.bye != nil || len(l.pings) > 0 || l.keepalive || l.announce || l.marks.pending || len(l.uncovered) > 0 || l.wantsMarks ||
		len(l.prunes) > 0 || len(l.grafts) > 0 || len(l.asks) > 0
}

// answering reports whether the peer has grafted this node for o, and the answer has not been sent
// completely.
func (l *link) answering(o *origin) bool {
	p := l.of(o)
	return p.is(inDirty) && p.is(asRepair) || l.busy && l.answer == o
}

// counted notes that this end has sent (+1) or received (-1) a frame with infos, ranges or adverts.
func (l *link) counted(n int32) { l.ahead += n }

// first reports whether this end of the link advertises first. It is the end that has sent fewer
// frames, so that a node which pushes much advertises little. If a node joined by the link, it is
// that node, since the other one may have many such links.
func (l *link) first() bool {
	if l.Reason == wire.Join || l.ahead == 0 {
		return l.IsDialed
	}
	return l.ahead < 0
}

// askFor has the next frame ask for all that the peer has of o, or for what this node lacks of it.
func (l *link) askFor(o *origin) {
	if !slices.Contains(l.asks, o) {
		l.asks = append(l.asks, o)
	}
}

// coversOnly notes that the peer covers o up to seq, and no further. Where this node took it to cover more,
// the parts of a range that are on their way are not all that it needs.
func (l *link) coversOnly(o *origin, seq uint64) {
	p := l.of(o)
	if l.part.o == o && seq < p.known {
		l.part = part{}
	}
	p.known, l.equalDoneFor = seq, 0
}

// cancelPush cancels the push of o over l: the peer gets it elsewhere. o stays in l.dirty until
// dropCanceled.
func (l *link) cancelPush(o *origin) {
	if p := l.of(o); p.is(inDirty) {
		p.put(inDirty|asRepair, false)
	}
	if l.part.o == o {
		l.part = part{}
	}
}

// dropCanceled removes the canceled pushes from l.dirty, all at once, since one frame may cancel
// thousands.
func (l *link) dropCanceled() {
	l.dirty = slices.DeleteFunc(l.dirty, func(o *origin) bool { return !l.of(o).is(inDirty) })
}
