package core

import "github.com/grapevine-go/grapevine/internal/wire"

// perOrigin is the state of one origin on one link, in 16 bytes. With ten links and a thousand
// origins, it is most of the memory of a node.
type perOrigin struct {
	known          uint64 // the peer covers the origin up to here: it has said so, or was sent it
	advertisedLow  uint32 // see told
	advertisedHigh uint16
	bits           flags // and above them the mode, what is in link.prunes, and hops
}

// flags are the booleans of a perOrigin.
type flags uint16

const (
	chosen     flags = 1 << iota // mode was chosen
	inPushes                     // in link.dirty
	asRepair                     // what is dirty was asked for
	inAdverts                    // in link.adverts
	needed                       // the peer has asked for adverts
	declared                     // the peer knows which incarnation the node ID stands for
	inGrafts                     // in link.grafts
	wantsGraft                   // in link.grafts, and still wanted

	modeShift  = 8  // what this end sends, in two bits
	pruneShift = 10 // 0: no prune, 1: one for mode Lazy is queued, 2: the peer was pruned, 3: one for mode Mute is queued
	hopsShift  = 12 // see hops
)

// raiseKnown x
func (p *perOrigin) raiseKnown(seq uint64) { p.known = max(p.known, seq) }

func (p *perOrigin) is(f flags) bool { return p.bits&f != 0 }

func (p *perOrigin) set(f flags, on bool) {
	if p.bits &^= f; on {
		p.bits |= f
	}
}

// mode returns what this end sends of the origin: infos, adverts or nothing.
func (p *perOrigin) mode() wire.Mode { return wire.Mode(p.bits >> modeShift & 3) }

func (p *perOrigin) setMode(m wire.Mode) { p.bits = p.bits&^(3<<modeShift) | flags(m)<<modeShift }

// choose sets the mode, so that learn leaves it alone.
func (p *perOrigin) choose(m wire.Mode) {
	p.setMode(m)
	p.bits |= chosen
}

// pruning returns the mode of a queued prune, if there is one.
func (p *perOrigin) pruning() (m wire.Mode, ok bool) {
	m = wire.Mode(p.bits>>pruneShift&3) - 1
	return m, m >= 0 && m != wire.Eager
}

// setPruning sets the mode of a queued prune; a negative one means that there is none.
func (p *perOrigin) setPruning(m wire.Mode) {
	p.bits = p.bits&^(3<<pruneShift) | flags(m+1)<<pruneShift
}

// pruned reports whether the peer was pruned, and not grafted since.
func (p *perOrigin) pruned() bool { return p.bits>>pruneShift&3 == flags(wire.Eager+1) }

// setPruned notes that the peer was pruned.
func (p *perOrigin) setPruned() { p.setPruning(wire.Eager) }

// hops returns the hops that were last advertised over the link, 0 if none were.
func (p *perOrigin) hops() uint32 { return uint32(p.bits >> hopsShift) }

// setHops sets them, up to 15.
func (p *perOrigin) setHops(n uint32) {
	p.bits = p.bits&(1<<hopsShift-1) | flags(min(n, 15))<<hopsShift
}

// told returns up to where this end has advertised the origin.
func (p *perOrigin) advertised() uint64 {
	if to := uint64(p.advertisedHigh)<<32 | uint64(p.advertisedLow); to != wire.MaxSeq-1 {
		return to
	}
	return wire.MaxSeq // it needs 49 bits
}

func (p *perOrigin) setAdvertised(to uint64) {
	to = min(to, wire.MaxSeq-1)
	p.advertisedHigh, p.advertisedLow = uint16(to>>32), uint32(to)
}

// of returns the link's state of o.
func (l *link) of(o *origin) *perOrigin { return l.at(o.Slot) }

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
