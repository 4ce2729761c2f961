package gossip

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// applyZone makes desc name the given zone, which is Config.Zone. It returns an error if desc names another zone,
// and does nothing if zone is empty.
//
// The new tier comes first, because the tiers before the zone are part of its name (see syskeys.Zone). Appended to a
// locality that names a rack or a host, it would put every rack or host into a zone of its own.
func applyZone(desc *NodeDescriptor, zone string) error {
	switch named := syskeys.Zone(desc.GetLocality()); {
	case zone == "" || named == zone:
	case named != "":
		return fmt.Errorf("%w: the locality names zone %s, which differs from Config.Zone %q", ErrConfig,
			quoted(named), zone)
	default:
		tier := &gossippb.Tier{Key: syskeys.ZoneTier, Value: zone}
		desc.Locality = &gossippb.Locality{Tiers: slices.Insert(desc.GetLocality().GetTiers(), 0, tier)}
	}
	return nil
}

// zoneOf returns the zone that rec names, or "" if rec is not a descriptor that the node with the given ID wrote.
// The record may be nil.
func zoneOf(rec *core.Record, id NodeID) string {
	if rec == nil || NodeID(rec.Node) != id {
		return ""
	}
	return syskeys.Zone(syskeys.DecodeDescriptor([]byte(rec.Value())).GetLocality())
}

// A zoneRelation says whether the two ends of a link are in the same zone.
type zoneRelation uint8

const (
	unknownZone zoneRelation = iota // at least one end has no zone, or the peer's descriptor has not arrived
	sameZone
	otherZone
	zoneRelations // the number of relations
)

func relateZones(a, b string) zoneRelation {
	switch {
	case a == "" || b == "":
		return unknownZone
	case a == b:
		return sameZone
	}
	return otherZone
}

// identify records which node is at the other end of k, after a handshake, and looks up its zone. If the node's
// descriptor has not arrived yet, noteZone sets the zone later.
func (l *links) identify(k *link, id NodeID) {
	if k.node != id {
		k.node = id
		k.zone = zoneOf(l.records.Get(MakeNodeIDKey(id)), id)
	}
}

// noteZone updates the zone of this node or of a link after the descriptor of the given node has changed. A link
// keeps its zone if the descriptor is deleted or expires, because the peer has not moved.
func (l *links) noteZone(id NodeID, c core.Change) {
	if c.Kind == core.Deleted || c.Kind == core.Expired {
		return
	}

	changed := false
	set := func(zone *string, to string) {
		changed = changed || *zone != to
		*zone = to
	}
	if id == l.self() {
		set(&l.state.zone, cmp.Or(l.cfg.Zone, zoneOf(c.Record, id)))
	}
	for _, k := range l.open {
		if k.node == id {
			set(&k.zone, zoneOf(c.Record, id))
		}
	}

	if changed {
		l.state.publish()
	}
}

// zones returns the peer's zone for each element of state.links.
func (l *links) zones() []string {
	zones := make([]string, len(l.state.links))
	for i, k := range l.state.links {
		if open := l.open[k.Link]; open != nil {
			zones[i] = open.zone
		}
	}
	return zones
}
