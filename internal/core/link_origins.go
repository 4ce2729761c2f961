package core

import (
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// perOrigin is the state of one origin on one link. It is packed into 16 bytes, because with ten links and a
// thousand origins these values make up most of a node's memory.
type perOrigin struct {
	// known is the peer's high-water mark for the origin, as far as this node knows. The peer either reported it or
	// was sent the writes up to it.
	known          uint64
	advertisedLow  uint32 // the low 32 bits of the result of perOrigin.advertised
	advertisedHigh uint16
	bits           flags // the flags, followed by the mode, the prune state and the hop count
}

// flags holds the boolean state of a perOrigin in its low byte, and three small numbers in its high byte.
type flags uint16

const (
	chosen     flags = 1 << iota // the mode was set explicitly and is not the default
	inPushes                     // the origin is queued in outbox.pushes
	asRepair                     // the queued push repairs a gap and is not a new update
	inAdverts                    // the origin is queued in outbox.adverts
	needed                       // the peer asked for adverts, so the link must not be muted
	declared                     // the peer was told which incarnation the origin's node ID refers to
	inGrafts                     // the origin is queued in outbox.grafts
	wantsGraft                   // the queued graft has not been canceled

	modeShift  = 8  // two bits hold the wire.Mode in which this node sends the origin
	pruneShift = 10 // two bits: 0 no prune, 1 Lazy prune queued, 2 prune sent, 3 Mute prune queued
	hopsShift  = 12 // four bits hold the hop count of the last advert
)

// raiseKnown records that the peer has every write of the origin up to seq.
func (p *perOrigin) raiseKnown(seq uint64) { p.known = max(p.known, seq) }

func (p *perOrigin) is(f flags) bool { return p.bits&f != 0 }

func (p *perOrigin) set(f flags, on bool) {
	p.bits &^= f
	if on {
		p.bits |= f
	}
}

// mode returns what this node sends the peer about the origin: the writes (Eager), adverts (Lazy) or nothing
// (Mute).
func (p *perOrigin) mode() wire.Mode { return wire.Mode(p.bits >> modeShift & 3) }

func (p *perOrigin) setMode(m wire.Mode) { p.bits = p.bits&^(3<<modeShift) | flags(m)<<modeShift }

// choose sets the mode and records that it was set explicitly, so that trees.initTree does not override an Eager
// mode.
func (p *perOrigin) choose(m wire.Mode) {
	p.setMode(m)
	p.bits |= chosen
}

// pruning returns the mode that a queued prune requests. ok is false if no prune is queued.
func (p *perOrigin) pruning() (m wire.Mode, ok bool) {
	m = wire.Mode(p.bits>>pruneShift&3) - 1
	return m, m >= 0 && m != wire.Eager
}

// setPruning records the mode that a queued prune requests. A negative mode clears the prune state.
func (p *perOrigin) setPruning(m wire.Mode) {
	p.bits = p.bits&^(3<<pruneShift) | flags(m+1)<<pruneShift
}

// pruned reports whether a prune was sent to the peer and no graft has followed it.
func (p *perOrigin) pruned() bool { return p.bits>>pruneShift&3 == flags(wire.Eager+1) }

// setPruned records that a prune was sent. It stores the mode Eager to mean "sent", which is unambiguous because a
// prune never requests that mode.
func (p *perOrigin) setPruned() { p.setPruning(wire.Eager) }

// hops returns the hop count in the last advert on this link, or 0 if there was no advert.
func (p *perOrigin) hops() uint32 { return uint32(p.bits >> hopsShift) }

// setHops records the hop count of an advert, capped at 15 to fit in four bits.
func (p *perOrigin) setHops(n uint32) {
	p.bits = p.bits&(1<<hopsShift-1) | flags(min(n, 15))<<hopsShift
}

// advertised returns the highest sequence number of the origin that this node has advertised to the peer.
func (p *perOrigin) advertised() uint64 {
	if to := uint64(p.advertisedHigh)<<32 | uint64(p.advertisedLow); to != wire.MaxSeq-1 {
		return to
	}
	return wire.MaxSeq // MaxSeq does not fit in 48 bits, so it is stored as MaxSeq-1
}

func (p *perOrigin) setAdvertised(to uint64) {
	to = min(to, wire.MaxSeq-1)
	p.advertisedHigh, p.advertisedLow = uint16(to>>32), uint32(to)
}

// of returns the state of origin o on this link.
func (l *link) of(o *origin) *perOrigin { return l.at(o.Slot) }

// at returns the state of the origin with the given slot number, allocating its page on first use.
func (l *link) at(slot int32) *perOrigin {
	if slot < perPage {
		if l.page == nil {
			l.page = new([perPage]perOrigin)
		}
		return &l.page[slot]
	}
	page := int(slot)/perPage - 1
	for len(l.pages) <= page {
		l.pages = append(l.pages, nil)
	}
	if l.pages[page] == nil {
		l.pages[page] = new([perPage]perOrigin)
	}
	return &l.pages[page][slot%perPage]
}

const perPage = 32

// freeUnusedPages frees the pages whose origins have no state, for example after garbage collection. It invalidates the
// results of earlier calls to link.at.
func (l *link) freeUnusedPages() {
	used := 0
	for i, page := range l.pages {
		if page == nil || *page == [perPage]perOrigin{} {
			l.pages[i] = nil
		} else {
			used = i + 1
		}
	}
	l.pages = shrink.Slice(l.pages[:used])
}
