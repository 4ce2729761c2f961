package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// handshake is what a link knows of its peer by its Hello.
type handshake struct {
	helloBy   int64         // Mono until which the peer has to send its Hello; never: it has
	dial      *overlay.Dial // the dial that led to this link; nil once the peer has answered the Hello
	inc       uint64        // the peer's incarnation
	cluster   string        // the peer's cluster ID; "": it has none yet
	unwelcome wire.Refusal  // why the driver refuses the node that the last frame introduced; 0: it does not
	maxFrame  int           // size of the largest frame that the peer takes, in bytes; 0: the peer does not say
	ranked    bool          // the peer says its rank, see duplicates: older releases do not
	retains   bool          // the peer speaks version 2, see maxVersion
}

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

// partsIn counts the frames of ranges that need several, as they come in.
type partsIn struct {
	last uint64 // number of the last such frame
	row  uint64 // how many came up to that one without a gap
}

// take notes a frame, by its number.
func (p *partsIn) take(part uint64) {
	if part != p.last+1 {
		p.row = 0
	}
	p.last = part
	p.row++
}

// measuring is what a link knows of the way to its peer.
type measuring struct {
	askID   uint64 // ID of the last ping that wants an answer; 0: it has been answered, or is still to be sent
	askAt   int64  // Mono at which that ping was sent
	toldFar bool   // this node has told the peer that it is far
	shown   uint64 // digest of this node at the last sign of life
	shows   int    // signs of life since the digest last changed
}

// comparison is how far the two ends of a link have come with comparing what they hold.
type comparison struct {
	compareAt    int64            // Mono at which to compare digests; never: not
	compares     int              // comparisons in a row that found a difference
	compareID    uint64           // ID of the ping that asks whether digests are equal; 0: none waits for an answer
	sentDigest   uint64           // digest in this node's Hello
	unequal      uint64           // digest in the peer's last ping, if it was not this node's; 0: it was
	unequalTo    uint64           // this node's digest at that time
	equalDoneFor uint64           // digest for which equal has done its work; 0: the peer has turned out to lack something since
	sameAs       uint64           // digest that both ends had in common last; 0: none yet
	peerMarks    map[int32]uint64 // marks of the peer by the Index of their origin, until the last one is here
	others       []*origin        // both ends cover these, and hold different infos of them: see exchangeAll
	uneven       bool             // one end covers more of some origin than the other
	wasUneven    bool             // the last comparison of marks was uneven, and exchangeAll waits for this one
	marksFrom    int64            // Mono before which marks of the peer are passed over
	inquireAt    int64            // Mono before which no marks are sent because a frame was lost
	foreign      bool             // the marks in the first frames name other origins than the joining node
	bulk         bool             // once the peer's marks are here, all that it lacks is pushed
}

// agreement says when the two ends of a link have to compare again.
type agreement struct {
	agreeBy     int64     // Mono at which to compare digests, unless they turn out to be equal before
	pause       int64     // time from one comparison to the next
	marked      bool      // marks have been exchanged on this link
	askedAt     int64     // Mono at which the peer last asked to compare digests
	idleAt      int64     // Mono at which the idle link last sent marks
	idlePair    [2]uint64 // digests of both ends at that time
	idlePause   int64     // time until the idle link may send marks again; 0: the ends have agreed since
	uncoveredTo int64     // uncovered records that came before this Mono have been queued for the peer
}

// clockSamples are what a link knows of the peer's wall clock: how far it is ahead of this node's, in
// nanoseconds. The zero value stands for a clock that is right.
type clockSamples struct {
	offsets   [keptOffsets]int64 // by the last few frames, as if they had taken no time
	maxOffset int64              // by the last answer, as if it had taken the whole round trip; never: unknown

	timed   int   // how many frames have shown about the same offset
	steady  int64 // that offset
	askFrom int   // value of timed from which the node asks
}

// keptOffsets is how many clock samples of a peer are kept: now and then, one comes late.
const keptOffsets = 3

// minOffset returns how far the peer's wall clock is ahead at least, by the frame that was fastest.
func (s *clockSamples) minOffset() int64 { return slices.Max(s.offsets[:min(s.timed, keptOffsets)]) }

// allows reports whether the peer's wall clock may be ahead by offset, give or take slack.
func (s *clockSamples) allows(offset, slack int64) bool {
	least := s.minOffset()
	return least <= offset+slack && offset-slack <= max(least, s.maxOffset)
}

// sight is what a node that has not caught up knows of a peer, by its pings: see env.hopsBehind.
type sight struct {
	hopsBehind uint64             // links from the peer to a node that has caught up; 0: the peer has; farBehind: none is in sight
	search     uint64             // with farBehind, links from the peer to a node that has addresses to try; 0: the peer has
	restoring  uint64             // what the peer's pings say while a node close to it has infos to write from its disk; 0: none has
	toldBehind uint64             // what the last ping to the peer said
	heardAt    int64              // Mono of the peer's last ping; 0: there was none, and hopsBehind says nothing
	heldAt     int64              // Mono at which this node last held what the peer did; 0: never
	lacks      map[*origin]uint64 // marks that this node asked for and does not cover yet: no measure of progress; nil: it has not asked
	shownAt    int64              // Mono at which the last of these marks came; 0: not yet
	inquiredAt int64              // Mono at which this node last asked for them
	wantsMarks bool               // the next frame asks for them
}

// coversMarks reports whether this node covers all the marks that it has asked the peer for.
func (s *sight) coversMarks() bool {
	if s.shownAt == 0 {
		return false
	}
	for o, seq := range s.lacks { // order: none, each is looked at
		if o.Covered >= seq {
			delete(s.lacks, o)
		}
	}
	return len(s.lacks) == 0
}

// farewell is how far a node that leaves or stops has come with telling its peer.
type farewell struct {
	drains    bool   // this node leaves or stops, and the peer may still lack something
	drainPing uint64 // ID of the ping that asks whether the peer has everything; 0: there still is something to send
}

// receipt is what a peer has said of the writes that it holds: see replicas.
type receipt struct {
	holds      wire.Mark // its last answer
	holdsAsked bool      // a question is unanswered
	holdsAt    int64     // Mono from which it may be asked again
	holdsPause int64     // between an answer and the next question; it doubles while answers stay the same
}

// exchange is the state of a unary exchange: a link whose first frame is a request, and whose last
// one is the answer. Places are numbers in the changelog.
type exchange struct {
	node, inc  uint64
	caller     *overlay.Caller // nil: there is no room for the caller
	sentTo     uint64          // place up to which the caller lacks nothing
	claimed    uint64          // place up to which the caller was told what it covers
	searchedTo uint64          // place up to which nothing is worth an answer
	until      int64           // Mono at which the request is answered in any case
	bye        *wire.Bye       // the answer, if the caller is refused or sent elsewhere
	elsewhere  []wire.Place    // places of the caller on other nodes
}
