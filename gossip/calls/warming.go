package calls

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

// A node with gossip.Config.DrainUntilReady is warming up until it is ready, and its descriptor says that it is draining.
// After a crash and a quick restart, however, the other members still hold the descriptor of its previous run, and choose it
// for work. The handshake therefore says that the node is warming up, and a caller that took it for ready sends no request.
// A caller that knows it to be draining has chosen it deliberately. This is rule K16.

var errWarming = fmt.Errorf("%.0w%v: it has restarted, and is not ready yet", ErrDraining, ErrUnreachable)

// takesForReady reports whether the application may believe that the given member is not draining. The member list of
// a grapevine.Node counts too, because it follows the descriptors with a short delay.
func (e *Endpoint) takesForReady(id gossip.NodeID) bool {
	if desc, err := e.g.GetNodeDescriptor(id); err == nil && !desc.GetDraining() {
		return true
	}
	view := nodeview.Of(e.g)
	if view == nil {
		return false
	}
	m, ok := view.Member(id)
	return ok && !m.Draining
}

// warmingCallerKey is the key under which the context of a handler holds the ID of a caller that was warming up.
type warmingCallerKey struct{}

// isCallBack reports whether ctx belongs to a handler that the given member has called while it was warming up. A call to
// that member is deliberate, whatever its descriptor says.
func isCallBack(ctx context.Context, to gossip.NodeID) bool {
	from, ok := ctx.Value(warmingCallerKey{}).(gossip.NodeID)
	return ok && from == to
}

// refuseIfWarming follows the dial of c. If the member is warming up, it fails the calls that took the member for ready. If
// further calls would do so too, it retires c, because only another handshake can show that the member has become ready.
func (c *conn) refuseIfWarming() {
	if !c.link.IsWarming || c.closed {
		return
	}
	for k := range c.calls {
		if k.expectsReady {
			k.finish(nil, false, errWarming)
			c.forget(k)
		}
	}
	if c.e.takesForReady(c.peer) {
		c.retire()
		c.closeIfDone()
	}
}
