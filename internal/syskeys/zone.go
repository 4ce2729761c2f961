package syskeys

import (
	"strings"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// ZoneTier is the key of the tier of a Locality that names a node's zone.
const ZoneTier = "zone"

// Zone returns the zone that a locality names, or "" if it has no tier with the key [ZoneTier] and a value. The
// result joins the values of that tier and of the tiers before it with slashes, because zone names such as "a" are
// unique only within a region. Later tiers, such as a rack or a host, are ignored.
func Zone(l *gossippb.Locality) string {
	var path []string
	for _, t := range l.GetTiers() {
		path = append(path, t.GetValue())
		if t.GetKey() == ZoneTier && t.GetValue() != "" {
			return strings.Join(path, "/")
		}
	}
	return ""
}
