package overlay

import (
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// joinLasts is for how long a link lasts at least that a node has joined through.
	minJoinLinkAge = 5 * tick

	// settleTime is for how long a closer successor is known before a node moves its ring link there.
	settleTime = 1e9

	// shedAfter is how long a link lasts at least, and for how long no member may have come or gone,
	// before a needless link ends.
	shedAfter = 5 * tick

	// joinsShed is about how many of the links that nodes joined through all nodes together end in
	// a tick, if all have too many.
	joinsShed = 4
)

// leastDegree is the degree in networks of up to 16 nodes.
const minDegree = 4

// degreeOf returns how many links a node wants in a network of n. With a ring and random chords,
// that many keep all nodes within 4 hops, up to ten thousand nodes (measured).
func degreeOf(n int) int { return max(minDegree, int(math.Ceil(2*math.Pow(float64(n), 0.25)-1e-9))) }

// Degree returns how many links a node has in a settled network of n.
func Degree(n int) int { return min(degreeOf(n), n-1) }

// keptDegree returns how many links a node keeps that wants d. Chords make it up to two more. With
// one more than d, small networks have the evenest load, and with three, large ones the shortest
// paths.
func maxKeptDegree(d int) int { return d + min(3, d/3) }

// needless returns the peers of which this node could do without one, if may is true of them and
// they have been up for long. The links of the ring and of leaves stay.
func (o *Overlay) evictable(may func(*Peer) bool) (spare []*Peer) {
	next, previous := o.neighbors()
	for _, p := range o.peers {
		if p.Up && !p.IsLeaf && may(p) && p.Node != next && p.Node != previous && o.now-p.NodeAt >= shedAfter && !o.skipsOnlyUnreachable(p) {
			spare = append(spare, p)
		}
	}
	return spare
}

// tooMany returns candidates if a node has more links than it keeps: the caller closes the link of one. Many
// nodes have joined through this one, or two parts of the network have met. tooMany waits until nothing has
// changed for long.
//
// The links that nodes joined through carry the trees of all origins that have written little. Of
// these, all nodes together end a few in a tick, so that each tree is mended before the next link
// goes. In larger networks no node has most of them, and they stay.
func (o *Overlay) tooMany() []*Peer {
	d := degreeOf(o.Size())
	if o.Degree() <= maxKeptDegree(d) || o.now-o.changedAt < shedAfter || o.lagging {
		return nil
	}
	joins := d == minDegree && o.rng.IntN(o.Size()) < joinsShed
	return o.evictable(func(p *Peer) bool { return p.Reason != wire.Join || joins })
}

// Shed is called when one of the peers that Due has returned goes: the next one goes a tick later.
func (o *Overlay) Shed() { o.changedAt = o.now - shedAfter + tick }

// replaceableFor returns the peers of which one can go for another link. They have dialled this
// node, for a chord, or so long ago that they have other links, as no leaf has.
func (o *Overlay) replaceableFor(but *Peer) (spare []*Peer) {
	next, previous := o.neighbors()
	for _, p := range slices.Backward(o.peers) {
		if p == but || !p.Up || p.IsDialed || p.IsLeaf {
			continue
		}
		isOld := o.now-p.NodeAt >= minJoinLinkAge && (p.Reason == wire.Join || p.Node != next && p.Node != previous && !o.skipsOnlyUnreachable(p))
		if p.Reason == wire.Chord || p.Reason == wire.Near || isOld {
			spare = append(spare, p)
		}
	}
	return spare
}

// TooManyDialed reports whether this node has dialled more links than MaxPeers, and returns those
// peers of which one may go for that.
func (o *Overlay) TooManyDialed() (spare []*Peer, is bool) {
	if _, out := o.counts(); out <= o.cfg.MaxPeers {
		return nil, false
	}
	return o.evictableDialed(), true
}

func (o *Overlay) evictableDialed() []*Peer {
	return o.evictable(func(p *Peer) bool { return p.IsDialed })
}

// neighbours returns the live members next to this node in the ring, 0 if there are none.
func (o *Overlay) neighbors() (next, previous uint64) {
	for m := range o.members.from(o.members.after(o.self)) {
		if m.IsLost {
			continue
		}
		if next == 0 {
			next = m.Node
		}
		previous = m.Node
	}
	return next, previous
}

// skipsOnlyUnreachable reports whether the link to p is one of the ring although members lie between its
// ends. They were there when it was dialled, so the node that dialled it could not reach them, and would
// dial it again.
func (o *Overlay) skipsOnlyUnreachable(p *Peer) bool {
	if p.Reason != wire.Ring {
		return false
	}
	from, to := p.Node, o.self
	if p.IsDialed {
		from, to = to, from
	}
	start := position(from)
	for m := range o.members.from(o.members.after(from)) {
		if m.pos-start >= position(to)-start {
			break
		}
		isNew := max(m.since, m.lostChangedAt)+settleTime > p.NodeAt
		if m.Node != from && !m.IsLost && (isNew || p.IsDialed && o.Linked(m.Node) != nil) {
			return false
		}
	}
	return true
}

// farKept is how many far links a node keeps where it has found near ones, those of the ring
// included.
const farKept = 2

// farLinks returns how many links go far, and the farthest peer among them that this node can do
// without, nil if there is none.
func (o *Overlay) farLinks() (n int, farthest *Peer) {
	for _, p := range o.peers {
		if !p.Up || !o.IsFar(p) {
			continue
		}
		if n++; p.Reason != wire.Ring && !p.IsLeaf && (farthest == nil || p.Latency > farthest.Latency) {
			farthest = p
		}
	}
	return n, farthest
}

// tooFar returns a far peer that a near one can take the place of, nil if there is none.
func (o *Overlay) tooFar() *Peer {
	if n, far := o.farLinks(); n > farKept {
		return far
	}
	return nil
}

// ReplacedBy returns the far peer that a new link, dialled by this node, takes the place of; nil:
// none.
func (o *Overlay) ReplacedBy(p *Peer) *Peer {
	if p.Reason != wire.Near || !p.Up {
		return nil
	}
	o.failedProbes = 0
	if o.Degree() <= degreeOf(o.Size()) {
		return nil
	}
	return o.tooFar()
}
