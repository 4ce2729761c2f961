package gossip

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// zoneOf returns the zone that rec names, or "" if rec is not a descriptor that the node with the given ID wrote.
// The record may be nil.
func zoneOf(rec *core.Record, id NodeID) string {
	if rec == nil || NodeID(rec.Node) != id {
		return ""
	}
	return syskeys.Zone(syskeys.DecodeDescriptor([]byte(rec.Value())).GetLocality())
}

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
