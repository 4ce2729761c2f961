package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// chordReserve is the part of the places for links that peers dial which is kept from chords, so that a
// node that joins finds one.
const chordReserve = 8

// joinDegree returns up to how many links a node that wants d admits nodes that join.
func joinDegree(d int) int { return max(6, d+3) }

// HasRoom decides whether there is room for a new link, for which the peer gives a reason. If spare
// is not empty, the link to one of these peers has to end for that.
func (o *Overlay) HasRoom(p *Peer, why wire.Reason) (verdict wire.Verdict, refusal wire.Refusal, spare []*Peer) {
	degree, d := o.Degree(), degreeOf(o.Size())
	hasRoom := o.Incoming() < o.cfg.MaxPeers
	switch why {
	case wire.Join:
		counted := degree
		if !o.IsSettled() {
			counted += o.leaves() // a node without an ID gets one soon
		}
		// Seeds are to be near each other: all others join through them.
		if hasRoom && (counted < joinDegree(d) || slices.Contains(o.seeds, p.Addr)) {
			return wire.Admitted, 0, nil
		}
		// In a settled network a node that joins is let in at once: in the place of another link,
		// so that the degree stays, or else in addition, as far as MaxPeers goes. A peer that joins
		// again and again can so replace chords, which are dialled anew, but neither links that
		// this node has dialled nor those of the ring. A leaf replaces no link.
		if o.IsSettled() {
			if spare, ok := o.makeRoom(p); ok || hasRoom || o.evictCaller() {
				return wire.Admitted, 0, spare
			}
		}
		if len(o.alternatesFor(p.Node)) > 0 {
			return wire.Redirected, 0, nil
		}
		if o.evictCaller() { // nobody else can take it in
			return wire.Admitted, 0, nil
		}
	case wire.Ring, wire.Heal:
		if hasRoom {
			return wire.Admitted, 0, nil
		}
		if spare, ok := o.makeRoom(p); ok {
			return wire.Admitted, 0, spare
		}
	case wire.Chord, wire.Near:
		_, hopeful := o.countDials()
		most := d + 2
		if o.IsSettled() {
			most = min(most, maxKeptDegree(d)) // one more would end again
		}
		if o.Incoming() < o.cfg.MaxPeers-o.cfg.MaxPeers/chordReserve && degree+hopeful < most {
			return wire.Admitted, 0, nil
		}
		if far := o.tooFar(); why == wire.Near && far != nil && !(far.IsDialed && o.Incoming() >= o.cfg.MaxPeers) {
			return wire.Admitted, 0, []*Peer{far}
		}
	default:
		return wire.Refused, wire.Misbehaved, nil
	}
	return wire.Refused, wire.Busy, nil
}

// makeRoom makes room for p, and reports whether it can. Where no place is left, the place is that
// of a caller, which loses nothing by it. Otherwise one of spare has to go; a leaf replaces no
// link.
func (o *Overlay) makeRoom(p *Peer) (spare []*Peer, ok bool) {
	if o.Incoming() >= o.cfg.MaxPeers && o.evictCaller() {
		return nil, true
	}
	if !p.IsLeaf {
		spare = o.replaceableFor(nil)
	}
	return spare, len(spare) > 0
}

// Grown is called when a leaf has got an ID. From now on its link is one of the overlay, as if the
// node had just joined. It returns the peers of which one has to go for that, none if there is
// room.
func (o *Overlay) Grown(p *Peer) (spare []*Peer) {
	p.NodeAt = o.now
	if o.IsSettled() && o.Degree() > joinDegree(degreeOf(o.Size())) {
		return o.replaceableFor(p)
	}
	return nil
}

// alternatesFor returns the peers that a node may be sent to.
func (o *Overlay) alternatesFor(node uint64) (all []*Peer) {
	for _, p := range o.peers {
		if p.Up && p.Node != node && p.Node != 0 && p.Addr.Address != "" {
			all = append(all, p)
		}
	}
	return all
}

const maxAlternates = 4

// Alternates names peers that a node can go to instead, those first that were named least often.
// While the network assembles, peers that joined through this node come first: the one that this
// node joined through is full as well.
func (o *Overlay) Alternates(node uint64) []wire.Member {
	all := o.alternatesFor(node)
	if len(all) == 0 {
		return nil
	}
	rank := func(p *Peer) int {
		if o.bootstrapping && !(p.Joined && !p.IsDialed) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b *Peer) int { return cmp.Or(rank(a)-rank(b), a.redirectCount-b.redirectCount) })
	var ms []wire.Member
	for _, p := range all[:min(len(all), maxAlternates)] {
		ms = append(ms, wire.Member{NodeID: p.Node, Addr: p.Addr})
	}
	all[0].redirectCount++
	return ms
}
