package core

import (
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
	leastPause = 4
	mostPause  = 32
	markShare  = 8
)

// postponeComparison postpones the next comparison of l. Its caller has found that both ends hold the same,
// or that what one end lacks is on its way. The end that dialled compares first.
func (s *antiEntropy) postponeComparison(l *link) {
	marks := min(int64(s.store.Marks()), 1<<16) // so that a day for each fits
	l.pause = max(l.pause, leastPause*s.cfg.Timers.Ping, marks*s.cfg.Timers.Ping/markShare)
	l.agreeBy = s.now.Mono + l.pause
	if !l.IsDialed {
		l.agreeBy += l.pause // a peer of an earlier release leaves it to this end
	}
}

// disagree starts a comparison of l, whose ends have not shown equal digests for a while.
func (s *antiEntropy) disagree(l *link) {
	s.postponeComparison(l)
	if len(l.dirty) == 0 && len(l.uncovered) == 0 && l.compareAt == never { // else there is more to come already
		l.compares = 0
		s.compare(l)
	}
}

// exchanged notes that marks were exchanged over l.
func (s *antiEntropy) exchanged(l *link) {
	if !l.Up {
		return // a joiner's Hello has them, and all else follows from that
	}
	if l.marked {
		l.pause = min(2*l.pause, mostPause*s.cfg.Timers.Ping)
	}
	l.marked = true
	s.postponeComparison(l)
}

// lacked notes that one end of l lacked something that is not new: there may be more, so the next
// comparison comes soon.
func (s *antiEntropy) lacked(l *link) {
	l.pause = 0
	s.postponeComparison(l)
}

// rests reports whether coverage of o has not moved for half a ping period: its last updates have
// arrived by now.
func (e *env) rests(o *origin) bool { return e.now.Mono-o.MovedAt >= e.cfg.Timers.Ping/2 }

// moving reports whether the peer of l sends marks because the digests never agree, since everybody
// writes. New updates that it lacks are then on their way, not lost.
func (s *antiEntropy) moving(l *link) bool {
	return l.marked && l.askedAt != 0 && s.now.Mono-l.askedAt < s.cfg.Timers.Ping
}

// equal notes that both ends of l hold the same. It does so once, as long as nothing changes.
func (s *antiEntropy) equal(l *link) {
	s.postponeComparison(l)
	if digest := s.store.Digest(); l.equalDoneFor != digest {
		s.equalSince(l, nil)
		l.equalDoneFor = digest
	}
}

// equalSince notes that both ends held the same before coverage moved from the numbers in since.
func (s *antiEntropy) equalSince(l *link, since map[int32]uint64) {
	s.postponeComparison(l)
	l.based = s.store.HasBase()
	for o := range s.trees.allOrigins() {
		covered := o.Covered
		if was, ok := since[o.Index]; ok {
			covered = was
		}
		p := l.of(o)
		if p.known = max(p.known, covered); max(p.known, p.told()) < o.Covered {
			s.trees.advertise(l, o, s.trees.advertDelay(l, o)) // it came before the link was up
		}
	}
}

// compare asks the peer whether it holds the same.
func (s *antiEntropy) compare(l *link) {
	l.compareID = s.pings.ask(l)
	l.since = map[int32]uint64{}
	s.links.wake(l)
}

// answered handles the answer to compare.
func (s *antiEntropy) answered(l *link, same bool) {
	since := l.since
	l.compareID, l.since = 0, nil
	l.compares++
	switch {
	case same:
		s.equalSince(l, since)
	case l.compares < maxCompares && s.now.Mono-s.trees.lastLearned < 4*s.cfg.Timers.Graft:
		l.compareAt = s.now.Mono + 4*s.cfg.Timers.Graft
	default:
		l.marks.pending, l.marks.moving = true, l.marked
		s.links.wake(l)
	}
}

// compareIdle compares digests on an idle link, as a last resort where trees have lost something. If two
// pings in a row show different digests, and neither end has changed in between, the end that dialled sends
// its marks. If that does not help, as where one end is full, it does so less and less often.
func (s *antiEntropy) compareIdle(l *link, p *wire.Ping, same bool) {
	if same {
		s.postponeComparison(l)
		l.idlePause = 0
	}
	if same || !l.IsDialed {
		l.unequal = 0
		return
	}
	if pair := [2]uint64{p.Digest, s.store.Digest()}; pair == [2]uint64{l.unequal, l.unequalTo} {
		if pair != l.idlePair {
			l.idlePause = min(l.idlePause, leastPause*s.cfg.Timers.Ping)
		}
		if s.now.Mono < l.idleAt+l.idlePause {
			return
		}
		l.idlePause = min(max(2*l.idlePause, s.cfg.Timers.Ping), mostPause*s.cfg.Timers.Ping)
		l.idleAt, l.idlePair = s.now.Mono, pair
		l.marks.pending = true
		s.links.wake(l)
		l.unequal = 0
		return
	}
	l.unequal, l.unequalTo = p.Digest, s.store.Digest()
}

// maxCompares is how often a new link compares digests, while infos are still coming, before it
// sends marks. By then the trees have brought what was on its way.
const maxCompares = 3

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

// recordMark notes up to where a peer covers an origin, by its Index.
func (l *link) recordMark(index int32, seq uint64) {
	if l.peerMarks == nil {
		l.peerMarks = map[int32]uint64{}
	}
	l.peerMarks[index] = seq
}

// covers reports whether the peer covers an origin of the base as far as the base does.
func (l *link) covers(b *store.Origin) bool { return l.based || l.peerMarks[b.Index] >= b.Covered }

// sendMarks sends the peer all marks, at most once in a ping period. From them the peer learns what
// was lost, and it declares anew what it names.
func (c *Core) sendMarks(l *link) {
	if c.now.Mono >= l.inquireAt {
		l.inquireAt = c.now.Mono + c.cfg.Timers.Ping
		l.marks.pending = true
		c.links.wake(l)
	}
}

// marksIn handles marks: up to where the peer covers each origin. The node asks for what it lacks.
// Once it has all marks, it offers what the peer lacks. It returns the reason to refuse the peer,
// if there is one.
func (s *antiEntropy) marksIn(l *link, marks []wire.Mark, end bool) wire.Refusal {
	moving := s.moving(l)
	for _, m := range marks {
		if why := s.markIn(l, m, moving); why != 0 {
			return why
		}
	}
	if end {
		if l.lacks != nil {
			l.shownAt = s.now.Mono
		}
		if s.compared(l) {
			s.allMarksIn(l, moving)
		}
		l.peerMarks, l.others, l.uneven = nil, nil, false
	}
	s.links.wake(l)
	return 0
}

// markIn handles one mark.
func (s *antiEntropy) markIn(l *link, m wire.Mark, moving bool) wire.Refusal {
	l.foreign = l.foreign || m.NodeID != l.Node || m.Incarnation != l.inc
	b := s.store.OnlyInBase(m.NodeID, m.Incarnation)
	if b != nil && m.Seq <= b.Covered && (b.Sponsor != 0 || m.Sponsor == 0) && !s.holdsOthers(b.Index, m) {
		l.recordMark(b.Index, m.Seq)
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
	p.put(declared, false) // the peer may have missed the declaration
	l.recordMark(o.Index, m.Seq)
	p.known = max(p.known, m.Seq)
	l.uneven = l.uneven || m.Seq != o.Covered
	if m.Seq <= o.Covered {
		if m.Seq == o.Covered && !moving && s.rests(o) && s.holdsOthers(o.Index, m) {
			l.others = append(l.others, o)
		}
		return 0
	}
	l.lacksUpTo(o, m.Seq)
	delay := 2 * s.cfg.Timers.Graft
	switch {
	case l.Joined:
		delay *= 4 // the peer pushes it once it has the marks of this node
	case s.trees.bridge(l):
		delay = 0
	case moving && !s.rests(o): // the update is on its way
		delay = s.cfg.Timers.Ping / 2
	}
	s.trees.missing(l, o, m.Seq, unknownHops, delay, never)
	return 0
}

// holdsOthers reports whether a peer that shows the mark m holds other infos of its origin than this node,
// whose Index it has.
func (s *antiEntropy) holdsOthers(index int32, m wire.Mark) bool {
	return m.Lasting != 0 && !s.store.LacksAny() &&
		(m.Lasting != s.store.Lasting(index)+1 || !s.store.Holds(index))
}

// shows reports whether the peer of l is shown the mark of an origin, given by its Index. A released peer
// collects aged deletions on arrival, so it would request an origin that has nothing else without end. It gets
// them only once, when it joins, so that they remove its stale values.
func (e *env) shows(l *link, index int32) bool {
	return e.store.Counts(index) || l.retains && e.store.Holds(index)
}

// exchangeAll has both ends of l send all that they hold of o, though both cover it. One of them has
// collected a deletion that the other never got. The value then spreads again (see Core.revive), unless some
// node still has the deletion (see Core.defendDeletion).
func (s *antiEntropy) exchangeAll(l *link, o *origin) {
	l.coversOnly(o, 0)
	l.of(o).put(declared, false)
	s.trees.push(l, o, true)
	l.askFor(o)
}

// allMarksIn offers what the peer lacks, now that all of its marks are here.
func (s *antiEntropy) allMarksIn(l *link, moving bool) {
	s.queueUncovered(l, moving)
	s.exchanged(l)
	if l.bulk {
		l.bulk = false
		s.pushAll(l)
		// A peer that holds more than its own infos may hold some that nobody on this side has.
		if l.foreign && !l.IsDialed {
			l.marks.pending = true
			s.trees.graftOrphans(l)
		}
		return
	}
	for i := range s.store.Indexes() {
		if !s.shows(l, i) || s.store.Copied(i) == nil && l.peerMarks[i] >= s.store.At(i).Covered {
			continue
		}
		o := s.trees.copied(i)
		// If the peer shows less than it was sent, frames were lost or are on their way.
		l.uneven = l.uneven || l.peerMarks[i] < o.Covered
		if seq := l.peerMarks[i]; seq < o.Covered && (!moving || s.rests(o)) {
			if moving {
				s.lacked(l)
			}
			s.offer(l, o, seq)
		}
	}
	l.wasUneven = l.uneven && !l.wasUneven
	if !l.wasUneven { // else one end may only lack a deletion, which comes now
		for _, o := range l.others {
			s.exchangeAll(l, o)
		}
	}
	l.based = s.store.HasBase()
}

// compared reports whether to compare all marks of the peer, which costs a look at all origins. A
// peer sends them when a link comes up and when two pings in a row differ, so twice in half a ping
// period is too often.
func (s *antiEntropy) compared(l *link) bool {
	if s.now.Mono < l.marksFrom {
		return false
	}
	l.marksFrom = s.now.Mono + s.cfg.Timers.Ping/2
	return true
}

// offer pushes or advertises again what o wrote behind seq.
func (s *antiEntropy) offer(l *link, o *origin, seq uint64) {
	p := l.of(o)
	if o.Lacks(seq) && p.known >= o.Covered {
		return // the peer has got what there is
	}
	l.coversOnly(o, min(p.known, seq))
	p.tell(min(p.told(), seq))
	p.put(declared, false) // perhaps the peer has missed that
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
		if !s.store.Holds(i) || s.store.Copied(i) == nil && l.covers(s.store.At(i)) {
			continue
		}
		o := s.trees.copied(i)
		p := l.of(o)
		if p.known >= o.Covered || o.ID.Node == l.Node && o.ID.Incarnation == l.inc {
			continue
		}
		if p.known == 0 {
			s.trees.noParent(l, o) // it was grafted before its marks were here
			p.choose(wire.Eager)
		}
		s.trees.push(l, o, true)
	}
	l.based = s.store.HasBase()
}

// queueUncovered queues the uncovered records for the peer, by origin, in order, but those that the peer has
// sent. If moving is true, it also leaves out those that the peer has got, and those that may be on their
// way.
func (s *antiEntropy) queueUncovered(l *link, moving bool) {
	if len(l.uncovered) > 0 {
		return
	}
	from, to := int64(0), int64(never)
	if moving {
		from, to = l.uncoveredTo, s.now.Mono-s.cfg.Timers.Ping/2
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
				l.uncovered = append(l.uncovered, k)
			}
		}
	}
	l.uncoveredTo = min(to, s.now.Mono)
}
