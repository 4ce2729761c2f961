package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// antiEntropy compares what both ends of a link hold, and pushes, offers or requests what one end
// lacks. It repairs what the trees have missed.
//
// Pings show digests. A busy link sends no pings, and the digests of its ends differ as long as
// somebody writes. After a while without equal digests, the link compares them on purpose. If they
// differ each time, it compares marks (marks.go).
type antiEntropy struct {
	*env
	trees *trees
	pings *pings
}

// A link compares after leastPause ping periods at first. The pause doubles, up to mostPause, each
// time that marks have shown nothing missing. Where there are many origins, it is one ping period
// for each markShare of them at least, so that marks cost a link about a hundred bytes in a ping
// period.
const (
	minSyncPings = 4
	maxSyncPings = 32
	marksPerPing = 8
)

// postponeComparison postpones the next comparison of l. Its caller has found that both ends hold the same,
// or that what one end lacks is on its way. The end that dialled compares first.
func (s *antiEntropy) postponeComparison(l *link) {
	marks := min(int64(s.store.Marks()), 1<<16) // so that a day for each fits
	l.sync.backoff = max(l.sync.backoff, minSyncPings*s.cfg.Timers.Ping, marks*s.cfg.Timers.Ping/marksPerPing)
	l.sync.agreeBy = s.now.Mono + l.sync.backoff
	if !l.IsDialed {
		l.sync.agreeBy += l.sync.backoff // a peer of an earlier release leaves it to this end
	}
}

// disagree starts a comparison of l, whose ends have not shown equal digests for a while.
func (s *antiEntropy) disagree(l *link) {
	s.postponeComparison(l)
	if !l.out.hasBacklog() && len(l.out.uncovered) == 0 && l.sync.compareAt == never { // else there is more to come already
		l.sync.compares = 0
		s.compare(l)
	}
}

// exchanged notes that marks were exchanged over l.
func (s *antiEntropy) exchanged(l *link) {
	if !l.Up {
		return // a joiner's Hello has them, and all else follows from that
	}
	if l.sync.marked {
		l.sync.backoff = min(2*l.sync.backoff, maxSyncPings*s.cfg.Timers.Ping)
	}
	l.sync.marked = true
	s.postponeComparison(l)
}

// lacked notes that one end of l lacked something that is not new: there may be more, so the next
// comparison comes soon.
func (s *antiEntropy) foundGap(l *link) {
	l.sync.backoff = 0
	s.postponeComparison(l)
}

// rests reports whether coverage of o has not moved for half a ping period: its last updates have
// arrived by now.
func (e *env) isQuiet(o *origin) bool { return e.now.Mono-o.MovedAt >= e.cfg.Timers.Ping/2 }

// moving reports whether the peer of l sends marks because the digests never agree, since everybody
// writes. New updates that it lacks are then on their way, not lost.
func (s *antiEntropy) isBusy(l *link) bool {
	return l.sync.marked && l.sync.askedAt != 0 && s.now.Mono-l.sync.askedAt < s.cfg.Timers.Ping
}

// equal notes that both ends of l hold the same. It does so once, as long as nothing changes.
func (s *antiEntropy) equal(l *link) {
	s.postponeComparison(l)
	if digest := s.store.Digest(); l.sync.equalDoneFor != digest {
		s.equalSince(l, nil)
		l.sync.equalDoneFor = digest
	}
}

// equalSince notes that both ends held the same before coverage moved from the numbers in since.
func (s *antiEntropy) equalSince(l *link, since map[int32]uint64) {
	s.postponeComparison(l)
	l.sync.hasBase = s.store.HasBase()
	for o := range s.trees.allOrigins() {
		covered := o.Covered
		if was, ok := since[o.Index]; ok {
			covered = was
		}
		p := l.of(o)
		if p.raiseKnown(covered); max(p.known, p.advertised()) < o.Covered {
			s.trees.advertise(l, o, s.trees.advertDelay(l, o)) // it came before the link was up
		}
	}
}

// compare asks the peer whether it holds the same.
func (s *antiEntropy) compare(l *link) {
	l.sync.compareID = s.pings.ask(l)
	l.sync.since = map[int32]uint64{}
	s.links.wake(l)
}

// answered handles the answer to compare.
func (s *antiEntropy) answered(l *link, same bool) {
	since := l.sync.since
	l.sync.compareID, l.sync.since = 0, nil
	l.sync.compares++
	switch {
	case same:
		s.equalSince(l, since)
	case l.sync.compares < maxCompares && s.now.Mono-s.trees.lastLearned < 4*s.cfg.Timers.Graft:
		s.compareSoon(l)
	default:
		l.out.queueMarksAfterCompare(l.sync.marked)
		s.links.wake(l)
	}
}

// compareIdle compares digests on an idle link, as a last resort where trees have lost something. If two
// pings in a row show different digests, and neither end has changed in between, the end that dialled sends
// its marks. If that does not help, as where one end is full, it does so less and less often.
func (s *antiEntropy) compareIdle(l *link, p *wire.Ping, same bool) {
	if same {
		s.postponeComparison(l)
		l.sync.idleBackoff = 0
	}
	if same || !l.IsDialed {
		l.sync.lastPeerDigest = 0
		return
	}
	if pair := [2]uint64{p.Digest, s.store.Digest()}; pair == [2]uint64{l.sync.lastPeerDigest, l.sync.lastOwnDigest} {
		if pair != l.sync.idlePair {
			l.sync.idleBackoff = min(l.sync.idleBackoff, minSyncPings*s.cfg.Timers.Ping)
		}
		if s.now.Mono < l.sync.idleAt+l.sync.idleBackoff {
			return
		}
		l.sync.idleBackoff = min(max(2*l.sync.idleBackoff, s.cfg.Timers.Ping), maxSyncPings*s.cfg.Timers.Ping)
		l.sync.idleAt, l.sync.idlePair = s.now.Mono, pair
		l.out.queueMarks()
		s.links.wake(l)
		l.sync.lastPeerDigest = 0
		return
	}
	l.sync.lastPeerDigest, l.sync.lastOwnDigest = p.Digest, s.store.Digest()
}

// maxCompares is how often a new link compares digests, while infos are still coming, before it
// sends marks. By then the trees have brought what was on its way.
const maxCompares = 3

// comparison is how far the two ends of a link have come with comparing what they hold.
type syncState struct {
	since          map[int32]uint64 // x
	hasBase        bool             // x
	compareAt      int64            // Mono at which to compare digests; never: not
	compares       int              // comparisons in a row that found a difference
	compareID      uint64           // ID of the ping that asks whether digests are equal; 0: none waits for an answer
	helloDigest    uint64           // digest in this node's Hello
	lastPeerDigest uint64           // digest in the peer's last ping, if it was not this node's; 0: it was
	lastOwnDigest  uint64           // this node's digest at that time
	equalDoneFor   uint64           // digest for which equal has done its work; 0: the peer has turned out to lack something since
	commonDigest   uint64           // digest that both ends had in common last; 0: none yet
	peerMarks      map[int32]uint64 // marks of the peer by the Index of their origin, until the last one is here
	diverged       []*origin        // both ends cover these, and hold different infos of them: see exchangeAll
	uneven         bool             // one end covers more of some origin than the other
	wasUneven      bool             // the last comparison of marks was uneven, and exchangeAll waits for this one
	nextMarksAt    int64            // Mono before which marks of the peer are passed over
	resendMarksAt  int64            // Mono before which no marks are sent because a frame was lost
	foreign        bool             // the marks in the first frames name other origins than the joining node
	bulk           bool             // once the peer's marks are here, all that it lacks is pushed

	agreeBy     int64     // Mono at which to compare digests, unless they turn out to be equal before
	backoff     int64     // time from one comparison to the next
	marked      bool      // marks have been exchanged on this link
	askedAt     int64     // Mono at which the peer last asked to compare digests
	idleAt      int64     // Mono at which the idle link last sent marks
	idlePair    [2]uint64 // digests of both ends at that time
	idleBackoff int64     // time until the idle link may send marks again; 0: the ends have agreed since
	uncoveredTo int64     // uncovered records that came before this Mono have been queued for the peer
}

// stop x
func (s *syncState) stop() { s.compareAt, s.agreeBy = never, never }

// invalidate x
func (s *syncState) invalidate() { s.equalDoneFor = 0 }

// markMoving x
func (s *syncState) markMoving(o *origin) {
	if s.since == nil {
		return
	}
	if _, ok := s.since[o.Index]; !ok {
		s.since[o.Index] = o.Covered
	}
}

// recordMark x
func (s *syncState) recordMark(index int32, seq uint64) {
	if s.peerMarks == nil {
		s.peerMarks = map[int32]uint64{}
	}
	s.peerMarks[index] = seq
}

// baseMark x
func (s *syncState) baseMark(o *store.Origin) uint64 {
	if s.hasBase {
		return o.Covered
	}
	return s.peerMarks[o.Index]
}

// dropOrigin x
func (s *syncState) dropOrigin(o *origin) {
	s.diverged = slices.DeleteFunc(s.diverged, func(x *origin) bool { return x == o })
	delete(s.since, o.Index)
	delete(s.peerMarks, o.Index)
}

// helloSent x
func (s *antiEntropy) helloSent(l *link, why wire.Reason) {
	l.sync.helloDigest = s.store.Digest()
	l.sync.foreign = s.store.Marks() > 1 || s.store.Marks() == 1 && (s.trees.self == nil || s.trees.self.Covered == 0)
	if why != wire.Join {
		l.sync.since = map[int32]uint64{}
	}
}

// accepted x
func (s *antiEntropy) accepted(l *link, same bool) {
	if l.Reason == wire.Join {
		l.sync.bulk = true
	} else if same {
		s.equal(l)
	}
}

// dialed x
func (s *antiEntropy) dialed(l *link, digest uint64) {
	since := l.sync.since
	l.sync.since = nil
	switch {
	case l.Reason == wire.Join:
		if l.sync.bulk = l.sync.foreign; !l.sync.bulk {
			s.pushAll(l) // x
		}
		s.trees.graftOrphans(l)
	case digest == l.sync.helloDigest:
		s.equalSince(l, since)
	case l.Reason == wire.Heal:
		l.out.queueMarks() // x
	default:
		s.compareSoon(l)
	}
}

// compareSoon x
func (s *antiEntropy) compareSoon(l *link) { l.sync.compareAt = s.now.Mono + 4*s.cfg.Timers.Graft }

// due x
func (s *antiEntropy) due(l *link) {
	if s.now.Mono >= l.sync.compareAt {
		l.sync.compareAt = never
		s.compare(l)
	}
	if s.now.Mono >= l.sync.agreeBy {
		s.disagree(l)
	}
}

// pingIn x
func (s *antiEntropy) pingIn(l *link, p *wire.Ping, same bool) {
	if same {
		l.sync.commonDigest = p.Digest
	}
	switch {
	case p.Ask:
		if !p.Measure {
			l.sync.askedAt = s.now.Mono
		}
		if same {
			s.equal(l)
		}
	case p.ID == 0:
		s.compareIdle(l, p, same)
	case p.ID == l.sync.compareID:
		s.answered(l, p.Same)
	}
}

// resendMarks x
func (s *antiEntropy) resendMarks(l *link) {
	if s.now.Mono >= l.sync.resendMarksAt {
		l.sync.resendMarksAt = s.now.Mono + s.cfg.Timers.Ping
		l.out.queueMarks()
		s.links.wake(l)
	}
}

// marksIn handles marks: up to where the peer covers each origin. The node asks for what it lacks.
// Once it has all marks, it offers what the peer lacks. It returns the reason to refuse the peer,
// if there is one.
func (s *antiEntropy) marksIn(l *link, marks []wire.Mark, end bool) wire.Refusal {
	moving := s.isBusy(l)
	for _, m := range marks {
		if why := s.markIn(l, m, moving); why != 0 {
			return why
		}
	}
	if end {
		l.catchUp.targetComplete(s.now.Mono)
		if s.mayCompareMarks(l) {
			s.allMarksIn(l, moving)
		}
		l.sync.peerMarks, l.sync.diverged, l.sync.uneven = nil, nil, false
	}
	s.links.wake(l)
	return 0
}

// markIn handles one mark.
func (s *antiEntropy) markIn(l *link, m wire.Mark, moving bool) wire.Refusal {
	l.sync.foreign = l.sync.foreign || m.NodeID != l.Node || m.Incarnation != l.hs.inc
	b := s.store.OnlyInBase(m.NodeID, m.Incarnation)
	if b != nil && m.Seq <= b.Covered && (b.Sponsor != 0 || m.Sponsor == 0) && !s.hasDiverged(b.Index, m) {
		l.sync.recordMark(b.Index, m.Seq)
		return 0
	}
	o := s.trees.origin(m.NodeID, m.Incarnation)
	switch {
	case o == nil:
		return 0
	case o == s.trees.self && m.Seq > o.Covered:
		return wire.DuplicateNode
	case o.Sponsor == 0 && o != s.trees.self:
		o.Sponsor = m.Sponsor
	}
	p := l.of(o)
	p.set(declared, false) // the peer may have missed the declaration
	l.sync.recordMark(o.Index, m.Seq)
	p.raiseKnown(m.Seq)
	l.sync.uneven = l.sync.uneven || m.Seq != o.Covered
	if m.Seq <= o.Covered {
		if m.Seq == o.Covered && !moving && s.isQuiet(o) && s.hasDiverged(o.Index, m) {
			l.sync.diverged = append(l.sync.diverged, o)
		}
		return 0
	}
	l.catchUp.addTarget(o, m.Seq)
	delay := 2 * s.cfg.Timers.Graft
	switch {
	case l.Joined:
		delay *= 4 // the peer pushes it once it has the marks of this node
	case s.trees.isBridge(l):
		delay = 0
	case moving && !s.isQuiet(o): // the update is on its way
		delay = s.cfg.Timers.Ping / 2
	}
	s.trees.missing(l, o, m.Seq, unknownHops, delay, never)
	return 0
}

// holdsOthers reports whether a peer that shows the mark m holds other infos of its origin than this node,
// whose Index it has.
func (s *antiEntropy) hasDiverged(index int32, m wire.Mark) bool {
	return m.Lasting != 0 && !s.store.LacksAny() &&
		(m.Lasting != s.store.Lasting(index)+1 || !s.store.Holds(index))
}

// shows reports whether the peer of l is shown the mark of an origin, given by its Index. A released peer
// collects aged deletions on arrival, so it would request an origin that has nothing else without end. It gets
// them only once, when it joins, so that they remove its stale values.
func (e *env) sendsMark(l *link, index int32) bool {
	return e.store.Counts(index) || l.hs.retains && e.store.Holds(index)
}

// exchangeAll has both ends of l send all that they hold of o, though both cover it. One of them has
// collected a deletion that the other never got. The value then spreads again (see Core.revive), unless some
// node still has the deletion (see Core.defendDeletion).
func (s *antiEntropy) exchangeAll(l *link, o *origin) {
	l.resetKnown(o, 0)
	l.of(o).set(declared, false)
	s.trees.push(l, o, true)
	l.queueRequest(o)
}

// allMarksIn offers what the peer lacks, now that all of its marks are here.
func (s *antiEntropy) allMarksIn(l *link, moving bool) {
	s.queueUncovered(l, moving)
	s.exchanged(l)
	if l.sync.bulk {
		l.sync.bulk = false
		s.pushAll(l)
		// A peer that holds more than its own infos may hold some that nobody on this side has.
		if l.sync.foreign && !l.IsDialed {
			l.out.queueMarks()
			s.trees.graftOrphans(l)
		}
		return
	}
	for i := range s.store.Indexes() {
		if !s.sendsMark(l, i) || s.store.Copied(i) == nil && l.sync.peerMarks[i] >= s.store.At(i).Covered {
			continue
		}
		o := s.trees.copied(i)
		// If the peer shows less than it was sent, frames were lost or are on their way.
		l.sync.uneven = l.sync.uneven || l.sync.peerMarks[i] < o.Covered
		if seq := l.sync.peerMarks[i]; seq < o.Covered && (!moving || s.isQuiet(o)) {
			if moving {
				s.foundGap(l)
			}
			s.offer(l, o, seq)
		}
	}
	l.sync.wasUneven = l.sync.uneven && !l.sync.wasUneven
	if !l.sync.wasUneven { // else one end may only lack a deletion, which comes now
		for _, o := range l.sync.diverged {
			s.exchangeAll(l, o)
		}
	}
	l.sync.hasBase = s.store.HasBase()
}

// compared reports whether to compare all marks of the peer, which costs a look at all origins. A
// peer sends them when a link comes up and when two pings in a row differ, so twice in half a ping
// period is too often.
func (s *antiEntropy) mayCompareMarks(l *link) bool {
	if s.now.Mono < l.sync.nextMarksAt {
		return false
	}
	l.sync.nextMarksAt = s.now.Mono + s.cfg.Timers.Ping/2
	return true
}

// offer pushes or advertises again what o wrote behind seq.
func (s *antiEntropy) offer(l *link, o *origin, seq uint64) {
	p := l.of(o)
	if o.Lacks(seq) && p.known >= o.Covered {
		return // the peer has got what there is
	}
	l.resetKnown(o, min(p.known, seq))
	p.setAdvertised(min(p.advertised(), seq))
	p.set(declared, false) // perhaps the peer has missed that
	switch p.mode() {
	case wire.Eager:
		s.trees.push(l, o, true)
	case wire.Mute:
		p.setMode(wire.Lazy)
		s.trees.prune(l, o, wire.Lazy) // both ends agree on what is open
		fallthrough
	default:
		s.trees.advertise(l, o, 0)
	}
}

// pushAll pushes all that the peer lacks. Origins that it does not know are pushed to it from then
// on.
func (s *antiEntropy) pushAll(l *link) {
	for i := range s.store.Indexes() {
		if !s.store.Holds(i) || s.store.Copied(i) == nil && l.sync.baseMark(s.store.At(i)) >= s.store.At(i).Covered {
			continue
		}
		o := s.trees.copied(i)
		p := l.of(o)
		if p.known >= o.Covered || o.ID.Node == l.Node && o.ID.Incarnation == l.hs.inc {
			continue
		}
		if p.known == 0 {
			s.trees.noParent(l, o) // it was grafted before its marks were here
			p.choose(wire.Eager)
		}
		s.trees.push(l, o, true)
	}
	l.sync.hasBase = s.store.HasBase()
}

// queueUncovered queues the uncovered records for the peer, by origin, in order, but those that the peer has
// sent. If moving is true, it also leaves out those that the peer has got, and those that may be on their
// way.
func (s *antiEntropy) queueUncovered(l *link, moving bool) {
	if len(l.out.uncovered) > 0 {
		return
	}
	from, to := int64(0), int64(never)
	if moving {
		from, to = l.sync.uncoveredTo, s.now.Mono-s.cfg.Timers.Ping/2
	}
	for _, o := range s.store.Origins() {
		if !o.HasUncovered() {
			continue
		}
		for _, w := range o.After(o.Covered) {
			k := w.Key
			if !w.IsLast(o) || k.Uncovered() != o || k.Record.From == l.id {
				continue
			}
			if !moving || k.Record.Taken >= from && k.Record.Taken < to {
				l.out.queueUncovered(k)
			}
		}
	}
	l.sync.uncoveredTo = min(to, s.now.Mono)
}
