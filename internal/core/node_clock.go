package core

import (
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node whose wall clock is wrong corrects its stamps. It believes the lower median of its peers'
// clocks and its own, so of two nodes that differ, the one ahead gives in. Only stamps depend on
// this: lifetimes are counted on the monotonic clock.
//
// Each Hello and Ping shows the wall clock of the peer, as it was when the peer wrote the frame. The frame
// may have taken any time since, so that clock is ahead of this node's by what it shows, or by more. Only
// an answer shows by how much at most, since the peer wrote it after the question. So the node asks peers
// whose clocks seem to be behind.

// wallClock gives the stamps of this node.
type wallClock struct {
	*env
	pings      *pings
	newest     wire.Stamp // given or seen
	correction int64      // of the wall clock, for stamps, in nanoseconds
	correctAt  int64      // Mono at which to correct the wall clock; 0: not
	jumpedAt   int64      // Mono at which the wall clock last jumped; 0: it has not
}

// wall returns the time for stamps, in nanoseconds since 1970.
func (k *wallClock) wall() int64 { return k.now.Wall + k.correction }

// maxWall is the latest time, in milliseconds since 1970, that a peer may show: the year 2262, as
// far as nanoseconds reach.
const maxWall = (1 << 63) / 1_000_000

// FirstTime is the earliest time that a clock shows once it was set: the begin of the year 1990, in
// nanoseconds since 1970. Simulations begin in 2000, and some of their clocks are behind.
const FirstTime = 631_152_000e9

// record records a clock sample of a peer, in milliseconds since 1970. If it answers a question, asked is
// the Mono at which this node sent that, else 0.
func (k *wallClock) record(l *link, millis, asked int64) {
	if millis <= 0 || millis >= maxWall {
		return // the peer does not say
	}
	if millis*1e6 < FirstTime && k.now.Wall >= FirstTime {
		return // nobody has set the clock of the peer, and somebody has set this one
	}
	offset, slack := millis*1e6-k.now.Wall, k.cfg.Timers.MaxSkew/2
	l.clock.offsets[l.clock.count%keptOffsets] = offset
	l.clock.count++
	least := l.clock.minOffset()
	if abs(least-l.clock.steady) > slack { // a clock was set, or the latency of the link has changed
		l.clock = clockSamples{offsets: [keptOffsets]int64{least}, maxOffset: never, count: 1, steady: least}
	}
	if asked != 0 && asked >= k.jumpedAt { // else the process may have been suspended meanwhile
		l.clock.maxOffset = offset + k.now.Mono - asked
		l.clock.askFrom = 4 * l.clock.count // the answer may have been slow by chance, but the link may also be slow
	}
	if l.clock.maxOffset > least+slack && l.clock.count >= l.clock.askFrom {
		k.ask(l)
	}
	if k.correctAt == 0 && (k.correction != 0 || abs(least) > slack) {
		// By then, a node that has just joined knows all the peers that it is going to have.
		k.correctAt = k.now.Mono + k.cfg.Timers.Ping
	}
}

// ask asks the peer of l for its clock, unless an answer is on its way.
func (k *wallClock) ask(l *link) {
	if len(l.out.pings) == 0 && (l.ping.askID == 0 || k.now.Mono-l.ping.askAt >= silentPings*k.cfg.Timers.Ping) {
		k.pings.ask(l)
		k.links.wake(l)
	}
}

// offset returns how far the peer's wall clock is ahead of this node's. If the samples allow several offsets,
// it prefers the correction or 0, whichever is lower: stamps that are ahead do more harm than those behind.
//
// Errors of up to half of MaxSkew are left alone, since stamps differ by as much in any case. A correction
// ends only below half of that, so that a clock at the limit does not waver.
func (k *wallClock) offset(l *link) int64 {
	slack := k.cfg.Timers.MaxSkew / 2
	switch {
	case k.correction < 0 && l.clock.allows(k.correction, slack/2):
		return k.correction
	case k.correction == 0 && l.clock.allows(0, slack), l.clock.allows(0, slack/2):
		return 0
	case l.clock.allows(k.correction, slack):
		return k.correction
	}
	return l.clock.minOffset()
}

// jumped handles a jump of the wall clock, as the monotonic one shows it: the clock was set, or the
// process suspended. The samples are worthless now, and the node pings its peers for new ones.
func (k *wallClock) jumped() {
	k.jumpedAt, k.correctAt = k.now.Mono, k.now.Mono+k.cfg.Timers.Ping
	if k.correction > 0 { // the clock may have been set right, and stamps that are ahead do more harm than those behind
		k.correction = 0
		k.event(Event{Kind: ClockCorrected, Node: k.node})
	}
	for _, l := range k.links.all {
		l.clock.count = 0
		if l.Up {
			k.pings.ask(l)
			k.links.wake(l)
		}
	}
}

// next returns when due has something to do.
func (k *wallClock) next() int64 {
	if k.correctAt == 0 {
		return never
	}
	return k.correctAt
}

// due sets the correction of the wall clock.
func (k *wallClock) due() {
	if k.now.Mono < k.next() {
		return
	}
	lost := k.correctAt == k.jumpedAt+k.cfg.Timers.Ping // the samples from before are worthless
	k.correctAt = 0
	var room [64]int64
	offsets := append(room[:0], 0)
	for _, l := range k.links.all {
		if l.Up && l.clock.count > 0 {
			offsets = append(offsets, k.offset(l))
		}
	}
	if len(offsets) == 1 && !lost {
		return // there is no peer to ask: the correction stays
	}
	slices.Sort(offsets)
	wrong := offsets[(len(offsets)-1)/2]
	if wrong == k.correction {
		return
	}
	k.correction = wrong
	k.newest.Wall = min(k.newest.Wall, k.wall()) // if the clock was ahead, its next stamps are lower; those of a key still rise
	k.event(Event{Kind: ClockCorrected, Node: k.node, Offset: wrong})
}

// follow has the stamps of this node follow one that it has seen, unless that is too far ahead of its
// clock: then follow returns true.
func (k *wallClock) follow(s wire.Stamp) (ahead bool) {
	if store.CompareStamp(s, k.newest) <= 0 {
		return false
	}
	if s.Wall-k.wall() > k.cfg.Timers.MaxSkew {
		return true
	}
	k.newest = wire.Stamp{Wall: s.Wall}
	return false
}

// stamp returns the stamp for a write that replaces old, which may be nil. If the stamp of old is
// ahead of the hybrid clock, the new one follows it, but the clock does not.
func (k *wallClock) stamp(old *Record) wire.Stamp {
	k.newest = wire.Stamp{Wall: max(k.wall(), k.newest.Wall+1)}
	s := k.newest
	if old != nil && store.CompareStamp(s, old.Stamp) <= 0 {
		// The wall time has to be a new one, since suspicions name a descriptor by it.
		if s = (wire.Stamp{Wall: old.Stamp.Wall + 1}); old.Stamp.Wall == math.MaxInt64 {
			s = wire.Stamp{Wall: old.Stamp.Wall, Logical: old.Stamp.Logical + 1}
		}
	}
	return s
}

// clockSamples are what a link knows of the peer's wall clock: how far it is ahead of this node's, in
// nanoseconds. The zero value stands for a clock that is right.
type clockSamples struct {
	offsets   [keptOffsets]int64 // by the last few frames, as if they had taken no time
	maxOffset int64              // by the last answer, as if it had taken the whole round trip; never: unknown

	count   int   // how many frames have shown about the same offset
	steady  int64 // that offset
	askFrom int   // value of timed from which the node asks
}

// keptOffsets is how many clock samples of a peer are kept: now and then, one comes late.
const keptOffsets = 3

// minOffset returns how far the peer's wall clock is ahead at least, by the frame that was fastest.
func (s *clockSamples) minOffset() int64 {
	return slices.Max(s.offsets[:min(s.count, keptOffsets)])
}

// allows reports whether the peer's wall clock may be ahead by offset, give or take slack.
func (s *clockSamples) allows(offset, slack int64) bool {
	least := s.minOffset()
	return least <= offset+slack && offset-slack <= max(least, s.maxOffset)
}
