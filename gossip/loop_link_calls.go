package gossip

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/callport"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// maxQueuedRoutes is the maximum number of tickets and other routes that may wait for the writer of a link.
const maxQueuedRoutes = 63

// callLoop implements callport.Loop.
type callLoop struct {
	*seeds.Finder
	links        *links
	reachability *reachability
	nodeName     func(NodeID) string
}

// DialRefused logs the refusal. If the peer has closed the connection without a reason, it may only be stopping, so a second
// dial decides.
func (c callLoop) DialRefused(id uint64, addr transport.Addr, err error) {
	peer := Peer{NodeID: NodeID(id), Name: c.nodeName(NodeID(id)), Addr: addr.WithServerName("")}
	if refusedByTransport(err) {
		c.links.log.Report(dialWarning(peer, "call", err))
	} else {
		c.reachability.check(peer, addr)
	}
}

func (c callLoop) After(d time.Duration, f func()) { c.links.jobs.After(d, f) }

func (c callLoop) LinkTo(id uint64) (callport.GossipLink, bool) {
	k := c.links.to(NodeID(id))
	if k == nil {
		return callport.GossipLink{}, false
	}
	return callport.GossipLink{Router: k, Node: uint64(k.node), Dialed: k.dialed, Addr: k.addr, Names: k.names}, true
}

func (c callLoop) Peers() (ids []uint64) {
	for _, k := range c.links.state.links {
		if k.Admitted {
			ids = append(ids, k.Node)
		}
	}
	return ids
}

func (c callLoop) AllLinksSilent(since int64) bool {
	for _, k := range c.links.open {
		if k.heardAt > since && k.openedAt <= since {
			return false
		}
	}
	return true
}

// SendRoute implements callport.Router. It leaves room for a frame of the core, so that links.send never blocks.
func (k *link) SendRoute(route wire.Route) error {
	switch {
	case k.closing:
		return callport.ErrLinkClosed
	case k.out.len() >= maxQueuedRoutes:
		return callport.ErrCongested
	}
	k.sentRoute = true
	k.out.put(wire.AppendRoute(nil, route))
	return nil
}

// Context implements callport.Router.
func (k *link) Context(parent context.Context) context.Context {
	if k.ctx == nil {
		k.ctx, k.cancel = context.WithCancel(parent)
	}
	return k.ctx
}
