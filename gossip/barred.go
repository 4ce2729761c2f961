package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func barKey(id NodeID) string { return syskeys.Ban(uint64(id)) }

// Bar bans a node from the cluster, for example because its machine was stolen or decommissioned. All other nodes
// close their links to the banned node and refuse new ones. The banned node's Run returns an error that wraps
// [ErrBarred] and includes why, a human-readable reason.
//
// The ban is an entry under [KeyBarredPrefix]. It lasts until [Gossip.Unbar] is called, provided that some node
// still holds the entry. To make bans survive a restart of the whole cluster, add KeyBarredPrefix to
// [Config.KeepInfos].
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
	return g.AddInfo(barKey(id), []byte(why), 0)
}

// Unbar lifts a ban imposed by [Gossip.Bar]. The node can rejoin once it is restarted. Unbar returns the same
// errors as [Gossip.Delete] with [WriteOptions.NoWait].
func (g *Gossip) Unbar(id NodeID) error {
	c := newDeletion(barKey(id))
	c.isUnbar = true
	return g.delete(context.Background(), c, &WriteOptions{NoWait: true})
}

// refusalOf returns the reason to refuse the peer that sent frame f over link k, or 0 to admit it. Only frames that
// identify the peer, a handshake or a unary request, are checked.
func (g *Gossip) refusalOf(k *link, f *wire.Frame) wire.Refusal {
	if f.Hello == nil && f.Exchange == nil {
		return 0
	}
	if g.liveness.IsBarred(f.NodeID) {
		return wire.Barred
	}
	if _, isLocal := k.conn.(*call); isLocal {
		return 0 // admit: the application passed this request to Gossip.Gossip, and must authenticate it itself
	}
	if k.isPlaintext && g.allowsPlaintext {
		return 0 // admit: a node that has no certificate yet would otherwise be cut off from the nodes that have one
	}
	refusal := wire.NotMember // the result if Admission.NodeID panics
	if err := tasks.Guard(func() error {
		refusal = g.cfg.Admission.refusal(k.names, NodeID(f.NodeID))
		return nil
	}); err != nil {
		peer := k.peer()
		peer.NodeID = NodeID(f.NodeID)
		if f.Hello != nil {
			peer.Name = remote.SanitizeName(f.Hello.Name)
		}
		g.report(nodelog.Event{Level: slog.LevelError, Text: "Admission.NodeID panicked", Peer: peer.logged(), Err: err})
	}
	return refusal
}

func (v *env) barsSelf(key string) bool {
	return strings.HasPrefix(key, KeyBarredPrefix+separator) && key == barKey(v.self())
}
