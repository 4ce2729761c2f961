package gossip

import (
	"context"
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

func barKey(id NodeID) string { return syskeys.Ban(uint64(id)) }

// Bar bans a node from the cluster, for example because its machine was stolen or decommissioned. All other nodes
// close their links to the banned node and refuse new ones. The banned node's Run returns an error that wraps
// [ErrBarred] and includes why, a human-readable reason.
//
// The ban is an entry under [KeyBarredPrefix]. It lasts until [Gossip.Unbar] is called, provided that some node
// still holds the entry. A node that has a [Config.Store] persists it.
//
// Bar bans a node ID, not a certificate. Set [Admission.NodeID] as well, or an attacker who has the banned node's
// certificate can rejoin under a different ID.
//
// Bar never blocks. It returns an error wrapping [ErrConfig] if id is 0, and otherwise the same errors as
// [Gossip.Put] with [WriteOptions.NoWait].
func (g *Gossip) Bar(id NodeID, why string) error {
	if id == 0 {
		return fmt.Errorf("bar node: %w: 0 is not a valid node ID", ErrConfig)
	}
	c := newWrite(barKey(id), []byte(why), 0)
	c.mayUseReserved = true
	c.Reserve = true // a node at Limits.Infos would otherwise drop the ban after Bar has returned
	return g.add(c)
}

// Unbar lifts a ban imposed by [Gossip.Bar]. The node can rejoin once it is restarted. Unbar returns the same
// errors as [Gossip.Delete] with [WriteOptions.NoWait].
func (g *Gossip) Unbar(id NodeID) error {
	c := newDeletion(barKey(id))
	c.mayUseReserved = true
	return g.delete(context.Background(), c, &WriteOptions{NoWait: true})
}

func (v *env) barsSelf(key string) bool {
	return strings.HasPrefix(key, KeyBarredPrefix+separator) && key == barKey(v.self())
}
