package overlay

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file decides where the writes of each origin enter each zone.
//
// Go around the ring, starting at the origin. The first live member of each other zone is that zone's gateway for
// the origin. The member just before a gateway is in the origin's zone, or in a zone whose gateway comes earlier. By
// induction, the ring links into the gateways reach every zone exactly once. Every node computes the gateways from
// its own member list, so no election is needed, and different origins have different gateways.

// A Root is the place on the ring from which the gateways of one origin are found.
type Root struct {
	node uint64
	zone string // the zone that needs no gateway, or ""

	// IsCertain is false if the origin's writes may enter the cluster in some other zone than the root's. The ring
	// links into the gateways may then fail to reach every zone.
	IsCertain bool
}

// RootOf returns the root of the origin with the given node ID, which joined through the node "contact".
//
// The root is normally the origin itself. A node that has only just joined has no ring links yet, and a client never
// has any, so their writes start at the contact node.
func (o *Overlay) RootOf(node, contact uint64) Root {
	if node == o.self {
		return Root{node: node, zone: o.zone, IsCertain: true}
	}
	m := o.members.member(node)
	if m != nil && (o.now-m.since >= settleTime || contact == 0) {
		return Root{node: node, zone: m.Zone, IsCertain: !m.IsLost}
	}
	if c := o.members.member(contact); c != nil && !c.IsLost || contact == o.self {
		return Root{node: contact, IsCertain: m != nil}
	}
	return Root{node: node}
}

// standing is the place of a node among the live members of its zone, as of one version of the member list.
// Distances are measured backward along the ring from the node, and are math.MaxUint64 if there is no such member.
type standing struct {
	version uint64
	node    uint64
	pos     uint64
	zone    string
	behind  [Backups]uint64 // distances to the preceding members of the zone, nearest first
	hears   uint64          // the node is sent adverts of the origins whose roots are less far away than this
	widened bool            // hears has grown since the last call to Widened
}

// rank returns the number of members of the node's zone that lie between r and the node, up to Backups. A gateway
// has rank 0. All members of the root's own zone have rank Backups.
func (s *standing) rank(r Root) (rank int) {
	if s.zone == r.zone {
		return Backups
	}
	for rank < Backups && s.behind[rank] <= s.pos-position(r.node) {
		rank++
	}
	return rank
}

// preceding returns the distances from the position "from" back to the live members of a zone that precede the given
// node on the ring.
func (o *Overlay) preceding(node uint64, zone string, from uint64) (distances [Backups]uint64) {
	for i := range distances {
		distances[i] = math.MaxUint64
	}
	found, at := 0, o.members.after(node)
	for i := 1; i <= o.members.n && found < Backups; i++ {
		if m := o.members.at((at - i + o.members.n) % o.members.n); m.Zone == zone && !m.IsLost && m.pos != from {
			distances[found] = from - m.pos
			found++
		}
	}
	return distances
}

// standingOf returns the current standing of the peer p. Only its zone is set unless p is in another zone.
func (o *Overlay) standingOf(p *Peer) *standing {
	s := &p.standing
	if s.version == o.ringVersion && s.node == p.Node {
		return s
	}
	was := *s
	*s = standing{version: o.ringVersion, node: p.Node, pos: position(p.Node)}
	if m := o.members.member(p.Node); m != nil {
		s.zone = m.Zone
	}
	if o.zone != "" && s.zone != "" && s.zone != o.zone {
		s.behind = o.preceding(p.Node, s.zone, s.pos)
		s.hears = s.behind[Backups-1]
		if p.IsDialed && p.Reason == wire.Ring {
			// This node could not reach any members that the link skips, so they do not count.
			s.hears = max(s.hears, o.preceding(o.self, s.zone, s.pos)[Backups-1])
		}
	} else {
		s.hears = math.MaxUint64
	}
	s.widened = was.widened || was.version != 0 && s.hears > was.hears
	return s
}

// HasGateways reports whether this node routes writes through gateways. It does if it has a label, except while the
// cluster is bootstrapping: the ring links do not exist yet then. A dial-only node never has ring links.
func (o *Overlay) HasGateways() bool {
	return o.zone != "" && !o.cfg.DialOnly && (!o.bootstrapping || o.IsStable())
}

// Crosses reports whether the link to p is subject to gateways, because it leads to a nearby zone other than this
// node's. Links to other regions are exempt. A write passes through the gateways one after another, which would be
// slow over long distances, and choosing parents by latency already keeps most traffic off those links.
func (o *Overlay) Crosses(p *Peer) bool {
	if !o.HasGateways() || !o.isOtherZone(p) {
		return false
	}
	// Both ends must come to the same result, so one end's own estimate counts only until pings have replaced it.
	return !p.SaysFar && !o.IsFar(p) && (p.IsDistanceKnown() || !isMuchFarther(p.Latency, o.scale.minLatency))
}

// Rank returns this node's rank for the origin with root r: 0 if the node is its zone's gateway, and otherwise the
// number of members of the zone that come before it, up to [Backups].
func (o *Overlay) Rank(r Root) int {
	if s := &o.own; s.version != o.ringVersion || s.node != o.self {
		pos := position(o.self)
		*s = standing{version: o.ringVersion, node: o.self, pos: pos, zone: o.zone, behind: o.preceding(o.self, o.zone, pos)}
	}
	return o.own.rank(r)
}

// Source returns the ID of the member from which the writes of the origin with root r spread through this
// node's zone: the origin itself, or the zone's gateway. It returns 0 while labels are changing, because writes may
// then enter the zone anywhere.
func (o *Overlay) Source(r Root) uint64 {
	switch {
	case o.now < o.relabelUntil:
		return 0
	case r.zone == o.zone:
		return r.node
	case o.Rank(r) == 0:
		return o.self
	}
	for m := range o.members.from(o.members.after(r.node)) {
		if o.isMate(m) && !m.IsLost {
			return m.Node
		}
	}
	return 0
}

// GatewayTurn returns how long each backup waits for the member before it, in nanoseconds. A write may have to pass
// through several zones to reach the gateway, so a turn is many link latencies.
func (o *Overlay) GatewayTurn() int64 { return max(4*o.cfg.Graft, 10*o.scale.minLatency) }

// GraftDelay returns how long this node waits before it requests writes of the origin with root r from another zone,
// in nanoseconds. The gateway does not wait. Each other node gives the members before it time to bring the writes in.
func (o *Overlay) GraftDelay(r Root) int64 {
	turn := o.GatewayTurn()
	switch rank := o.Rank(r); rank {
	case 0:
		return 0
	case Backups: // most of the zone has this rank, so spread the requests, in the hope that the first is enough
		return (1+Backups)*turn + int64(position(o.self^r.node)%uint64(2*turn))
	default:
		return int64(1+rank) * turn
	}
}

// IsGateway reports whether p, a peer in another zone, is that zone's gateway for the origin with root r.
func (o *Overlay) IsGateway(p *Peer, r Root) bool { return o.standingOf(p).rank(r) == 0 }

// IsBackup reports whether p, a peer in another zone, is that zone's gateway for the origin with root r, or one of
// the members that take over if the gateway fails.
func (o *Overlay) IsBackup(p *Peer, r Root) bool {
	s := o.standingOf(p)
	return s.zone != r.zone && s.pos-position(r.node) < s.hears
}

// Widened reports whether the peer p has become a backup for more origins since the last call, because members of
// its zone have failed or left.
func (o *Overlay) Widened(p *Peer) bool {
	s := o.standingOf(p)
	widened := s.widened
	s.widened = false
	return widened
}
