package core

import "github.com/grapevine-go/grapevine/internal/wire"

// This file keeps dial-only nodes at the leaves of the broadcast trees. Such a node often has a slow or unreliable
// connection, so no hub should wait for it to relay the writes of other nodes.

// fallbackAdverts is how long a dial-only node waits before it announces another node's writes to a hub, in multiples
// of Timers.Advert. By then the hub has normally announced them itself, and nothing is sent.
const fallbackAdverts = 10

// publishToHub is the counterpart of trees.published for another node's writes on a dial-only node. It never pushes
// them. It does announce them late, because this node may be their only way to the hub: for example, if the writer
// has crashed, or if the hubs cannot reach each other.
func (t *trees) publishToHub(l *link, o *origin) {
	l.of(o).choose(wire.Lazy)
	t.advertise(l, o, fallbackAdverts*t.advertDelay(l, o))
}

// isDeadEnd reports whether the peer of l is a dial-only node that will not push o.
func (l *link) isDeadEnd(o *origin) bool { return l.IsDialOnly && l.Node != o.ID.Node }

// chooseHubByZone handles an announcement of the latest write of o on a dial-only node that has one hub in its zone
// and one elsewhere. It makes the hub in the zone the parent, and reports whether the announcement needs no further
// handling. Hop counts do not matter here, because a leaf cannot be part of a cycle.
func (t *trees) chooseHubByZone(l *link, o *origin) bool {
	if !t.cfg.DialOnly || t.cfg.Parents > 1 || !t.links.isUp(o.parent) {
		return false
	}
	switch isNear := t.overlay.IsSameZone(l.Peer); {
	case isNear == t.overlay.IsSameZone(t.links.find(o.parent).Peer):
		return false
	case isNear:
		t.adopt(l, o, o.dueAt)
	default:
		o.prefer(l.id)
	}
	return true
}
