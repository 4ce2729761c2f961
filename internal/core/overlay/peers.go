package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// DialAddr returns where the peer can be dialled, as far as is known.
func (p *Peer) DialAddr() wire.Addr {
	if p.Addr.Address == "" {
		return p.To
	}
	return p.Addr
}

// IsSame reports whether two links lead to one node or process.
func (p *Peer) IsSame(q *Peer) bool {
	return p.Node != 0 && p.Node == q.Node || p.Instance == q.Instance
}

// Add adds the peer of a new link.
func (o *Overlay) Add(p *Peer) { o.peers = append(o.peers, p) }

// Drop drops the peer of a link that is gone.
func (o *Overlay) Drop(p *Peer) {
	i := slices.Index(o.peers, p)
	o.peers = slices.Delete(o.peers, i, i+1)
}

// Degree returns how many links are up, without those of leaves.
func (o *Overlay) Degree() (n int) {
	for _, p := range o.peers {
		if p.Up && !p.IsLeaf {
			n++
		}
	}
	return n
}

// leaves returns how many links of leaves are up.
func (o *Overlay) leaves() (n int) {
	for _, p := range o.peers {
		if p.Up && p.IsLeaf {
			n++
		}
	}
	return n
}

// counts returns how many of the links that are up were dialled by peers, and how many by this
// node.
func (o *Overlay) counts() (in, out int) {
	for _, p := range o.peers {
		switch {
		case !p.Up:
		case p.IsDialed:
			out++
		default:
			in++
		}
	}
	return in, out
}

// Linked returns the peer of a link to a node that is up, nil if there is none.
func (o *Overlay) Linked(node uint64) *Peer {
	for _, p := range o.peers {
		if p.Up && p.Node == node {
			return p
		}
	}
	return nil
}

// isLinked reports whether an address is that of a linked peer: the peer says so, or has answered
// there.
func (o *Overlay) isLinked(addr wire.Addr) bool {
	h := o.history[addr]
	return slices.ContainsFunc(o.peers, func(p *Peer) bool {
		return p.Up && (p.Addr == addr || p.To == addr || h != nil && h.node != 0 && h.node == p.Node)
	})
}

// A peer is far if its latency is farTimes that of another one, and farMore longer.
const (
	farFactor = 4
	farMargin = 5e6
)

// sureTrips is how many round trips of pings it takes to know how far a peer is: one that was held
// up makes nobody near, and nobody far.
const minTrips = 3

// isMuchFarther reports whether a latency is that of a far peer, if near is that of another one.
func isMuchFarther(latency, near int64) bool {
	return near > 0 && latency >= farFactor*near && latency >= near+farMargin
}

// IsFar reports whether a peer is known to be far, while others are not.
func (o *Overlay) IsFar(p *Peer) bool {
	return p.Trips >= minTrips && isMuchFarther(p.Latency, o.scale.near)
}

// IsSure reports whether the distance of a peer is known for certain.
func (p *Peer) IsSure() bool { return p.Trips >= minTrips }

// IsApart reports whether some peers are far, and some are not. Then distances matter.
func (o *Overlay) IsApart() bool { return o.scale.multiZone }

// MayBeApart reports whether some peers may be far, or have reason to measure.
func (o *Overlay) MayBeApart() bool { return o.scale.maybeMultiZone || o.scale.peerMeasures }

// IsMeasured reports whether some peer measures how far this node is, or has.
func (o *Overlay) IsMeasured() bool { return o.scale.peerMeasures }

// SetMeasured notes that a peer measures distances.
func (o *Overlay) SetMeasured() { o.scale.peerMeasures = true }

// Measured notes a round trip over the link of a peer.
func (p *Peer) Measured(trip int64) {
	if latency := max(trip/2, 1); p.Latency == 0 || latency < p.Latency {
		p.Latency = latency
	}
}

// Rescale finds out anew whether some peers are far. It is to be called when a link comes, goes or
// is measured.
func (o *Overlay) Rescale() {
	s := &o.scale
	s.minLatency, s.near = 0, 0
	longest := int64(0)
	for _, p := range o.peers {
		if !p.Up || p.Latency == 0 {
			continue
		}
		longest = max(longest, p.Latency)
		if s.minLatency == 0 || p.Latency < s.minLatency {
			s.minLatency = p.Latency
		}
		if p.IsSure() && (s.near == 0 || p.Longest < s.near) {
			s.near = p.Longest
		}
	}
	s.maybeMultiZone = isMuchFarther(longest, s.minLatency)
	s.multiZone = s.maybeMultiZone && slices.ContainsFunc(o.peers, func(p *Peer) bool { return p.Up && o.IsFar(p) })
}
