package nodeview

import (
	"context"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// The modules gossip/metrics and examples/gossipd call these functions, so they are as permanent as public names.

// IsConnected reports whether g is running, has persisted its incarnation, is not partitioned, and has not left.
func IsConnected(g *gossip.Gossip) bool { return hook.Of(g).IsConnected() }

// IsCaughtUp reports whether g has the entries that the cluster had when g joined, or assumes that no node has more.
func IsCaughtUp(g *gossip.Gossip) bool { return hook.Of(g).IsCaughtUp() }

// WaitCaughtUp blocks until [IsCaughtUp] is true. It fails if ctx is done or g stops first.
func WaitCaughtUp(ctx context.Context, g *gossip.Gossip) error { return hook.Of(g).WaitCaughtUp(ctx) }

// WaitReadyDespiteRefusals is like [gossip.Gossip.WaitReady], but keeps waiting while other nodes refuse g.
func WaitReadyDespiteRefusals(ctx context.Context, g *gossip.Gossip) error {
	return hook.Of(g).WaitReadyDespiteRefusals(ctx)
}
