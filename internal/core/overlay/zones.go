package overlay

import (
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file chooses the links of a node that has a zone label. Such a node keeps its links on the ring of all
// members, most of which cross between zones, and makes all its other links within its zone. The file gateways.go
// decides what the links between zones carry.

// zoning is the part of an Overlay that concerns zone labels.
type zoning struct {
	zone string // this node's zone, or "" if it has no label

	// ringVersion changes whenever a member is added, removed, suspected or relabeled. Values that are derived from
	// the member list are cached along with the version. It starts at 1, so that a zero value is never current.
	ringVersion uint64
	own         standing // this node's place among the members of its zone
	mates       int      // number of other live members in the zone
	matesAt     uint64   // the ringVersion for which mates was counted

	relabelUntil int64            // until this time, nodes may disagree about a label that has changed
	zoneLatency  map[string]int64 // lowest one-way latency measured to any member of each other zone
	redirectedAt int64            // time of the first redirect since the node last joined, or 0
}

// SetZone sets this node's zone. An empty string means that the node has no label.
func (o *Overlay) SetZone(zone string) {
	if zone != o.zone {
		o.zone = zone
		o.relabeled()
		o.maintainIn(o.quietPeriod())
	}
}

// relabeled records that the label of this node or of a known member has changed.
func (o *Overlay) relabeled() {
	o.ringVersion++
	o.relabelUntil = o.now + settleTime
}

// zoneOf returns the zone of the peer p, or "" if p has no label or its descriptor has not arrived.
func (o *Overlay) zoneOf(p *Peer) string { return o.standingOf(p).zone }

// isOtherZone reports whether this node and the peer p both have labels, and the labels differ.
func (o *Overlay) isOtherZone(p *Peer) bool {
	return o.zone != "" && o.zoneOf(p) != "" && o.zoneOf(p) != o.zone
}

// IsSameZone reports whether this node and the peer p have the same label.
func (o *Overlay) IsSameZone(p *Peer) bool { return o.zone != "" && o.zoneOf(p) == o.zone }

func (o *Overlay) isMate(m *member) bool { return m.Zone == o.zone }

// countMates returns the number of other live members in this node's zone, which must not be "".
func (o *Overlay) countMates() int {
	if o.matesAt != o.ringVersion {
		o.mates, o.matesAt = 0, o.ringVersion
		for m := range o.members.all() {
			if o.isMate(m) && !m.IsLost {
				o.mates++
			}
		}
	}
	return o.mates
}

// linksWithinZone reports whether the node chooses its random links within its zone. A node in a very small zone
// chooses them as if it had no label, because it would otherwise have too few links to survive failures.
func (o *Overlay) linksWithinZone() bool { return o.zone != "" && o.countMates() >= minDegree }

// unlinkedMates returns the number of live members in this node's zone to which it has no link.
func (o *Overlay) unlinkedMates() int {
	n := o.countMates()
	for _, p := range o.peers {
		if p.Up && o.IsSameZone(p) {
			n--
		}
	}
	return n
}

// dialMates dials up to n random members of this node's zone.
func (o *Overlay) dialMates(n int, why wire.Reason) {
	for ; n > 0; n-- {
		m := o.randomMember(func(m *member) bool { return o.isMate(m) && o.mayDialChord(m) })
		if m == nil || !o.Dial(m.dial(why)) {
			return
		}
	}
}

// randomMember returns the first member after a random place on the ring for which ok is true, or nil.
func (o *Overlay) randomMember(ok func(*member) bool) *member {
	for m := range o.members.from(o.rng.IntN(o.members.n)) {
		if ok(m) {
			return m
		}
	}
	return nil
}

// rings returns a filter for each ring that this node is part of. A filter accepts the members of its ring.
//
// The ring of all members keeps the cluster connected. The ring of a zone keeps the zone connected, so that one copy
// of a write is enough for it. In a cluster that spans several regions, the ring of the nearby zones connects those
// zones directly. Without it, a write might reach the zone next door only by way of another continent.
func (o *Overlay) rings() []func(*member) bool {
	rings := []func(*member) bool{func(*member) bool { return true }}
	// Each ring needs one link in each direction, and the further rings must never displace the first.
	if o.zone == "" || o.cfg.MaxPeers < 3 {
		return rings
	}
	rings = append(rings, o.isMate)
	if o.scale.multiZone {
		rings = append(rings, o.isInRegion)
	}
	return rings
}

// isInRegion reports whether m is in this node's zone, or in a zone that is known to be near.
func (o *Overlay) isInRegion(m *member) bool {
	latency := o.zoneLatency[m.Zone]
	return o.isMate(m) || latency != 0 && !isMuchFarther(latency, o.scale.near)
}

// probeZones measures the latency to the first zone after this node on the ring that has not been measured, unless
// a member of the node's region comes earlier. Only a node with far peers needs to know.
func (o *Overlay) probeZones() {
	if o.zone == "" || !o.scale.multiZone || o.isPending(wire.Probe) {
		return
	}
	for m := range o.members.from(o.members.after(o.self)) {
		switch {
		case m.IsLost:
		case o.isInRegion(m):
			return
		case m.Zone != "" && o.zoneLatency[m.Zone] == 0 && o.mayDialChord(m):
			o.Dial(m.dial(wire.Probe))
			return
		}
	}
}

// measureZone records the latency to p as a measurement of the zone of p.
func (o *Overlay) measureZone(p *Peer) {
	if p.Latency == 0 || !o.isOtherZone(p) {
		return
	}
	if o.zoneLatency == nil || len(o.zoneLatency) >= maxZones {
		o.zoneLatency = map[string]int64{}
	}
	if zone := o.zoneOf(p); o.zoneLatency[zone] == 0 || p.Latency < o.zoneLatency[zone] {
		o.zoneLatency[zone] = p.Latency
	}
}

// JoinZone returns the zone that this node asks for when it dials in order to join, or "". A joining node downloads
// every entry, so it is worth a redirect to do that within the zone. A redirect can lead to a member that has
// just stopped, so the node keeps asking. It gives up seedTimeout after the first redirect, because all members of its
// zone may be down or unreachable.
func (o *Overlay) JoinZone() string {
	if o.redirectedAt != 0 && o.now-o.redirectedAt >= seedTimeout {
		return ""
	}
	return o.zone
}

// ContactsIn reports whether the peer p, which asks to join in the given zone, should be redirected, and returns
// members of that zone through which p could join. The peer is treated like any other joining node if this node is in
// that zone or has no label, or if it knows no live member there.
//
// A node that is still joining cannot tell whether the zone has members. It redirects p without naming any, so that p
// tries another seed. Otherwise p would download every entry from this node, as soon as this node has them.
func (o *Overlay) ContactsIn(zone string, p *Peer) (contacts []wire.Member, redirect bool) {
	if zone == "" || o.zone == "" || zone == o.zone {
		return nil, false
	}
	if o.members.n == 0 {
		return nil, o.resolving || o.isPending(wire.Join) || o.Degree() > 0
	}
	for m := range o.members.from(o.rng.IntN(o.members.n)) {
		if m.Zone != zone || m.IsLost || m.Node == p.Node || m.Addr == p.Addr {
			continue
		}
		if contacts = append(contacts, wire.Member{NodeID: m.Node, Addr: m.Addr}); len(contacts) == maxAlternates {
			break
		}
	}
	return contacts, contacts != nil
}
