package gossip

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// Gossip answers a request from a caller that holds no link. The node takes in the infos of the
// request; the response has the infos that the node holds and the caller does not. This is what the
// RPC of the same name does, for programs that receive requests in their own way, such as by an
// HTTP handler. Package gossipgrpc says what a request has to contain.
//
// On first contact, the response has all infos, or as many as fit. That is when MaxSeq is -1 or 0, or when
// the Cursor is from before this start of the node. Later responses have the infos that arrived since the one
// before. If there are none, Gossip waits for some, though no longer than about an Interval. A node that has
// no place for the caller answers with an Alternate and no infos.
//
// Gossip waits for the node, before Run for that too. It reads req until it returns, and never
// changes it. The response belongs to the caller. The error wraps
//
//   - context.Cause(ctx) if ctx has ended;
//   - ErrStopped if Run has ended, or the node has left;
//   - ErrLimit if too many requests wait, or if the node has no place and knows no alternate;
//   - ErrOtherCluster, ErrDuplicateNodeID, ErrCorrupt or ErrMisbehaved if the node refuses the
//     request. A request over Limits.Frame is ErrMisbehaved.
func (g *Gossip) Gossip(ctx context.Context, req *gossippb.Request) (*gossippb.Response, error) {
	resp, err := g.exchange(ctx, req)
	g.gate("gossip")
	if err != nil {
		return nil, fmt.Errorf("request from node %d: %w", req.GetNodeId(), err)
	}
	return resp, nil
}

func (g *Gossip) exchange(ctx context.Context, req *gossippb.Request) (*gossippb.Response, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	request, err := req.MarshalVT()
	if req.GetHello() != nil {
		err = errors.New("the request contains a Hello, which is only valid on a link")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrMisbehaved, err)
	}
	if req.GetMaxSeq() == 0 {
		const maxSeq = 4
		request = protowire.AppendTag(request, maxSeq, protowire.VarintType)
		request = protowire.AppendVarint(request, ^uint64(0))
	}
	c := &call{request: request, response: make(chan []byte, 1), closed: make(chan struct{})}
	if g.accepted.Add(1) > int64(g.cfg.maxOpenLinks()) {
		g.accepted.Add(-1)
		g.stats.acceptsDropped.Add(1)
		return nil, fmt.Errorf("%w: the node already has %d inbound links", ErrLimit, g.cfg.maxOpenLinks())
	}
	g.post("gossip", "", "", func() {
		if !g.inbox.put(message{kind: inLinked, link: newLink(c, c.Peer().Addr, false)}) {
			g.accepted.Add(-1)
			_ = c.Close()
		}
	})
	select {
	case <-c.closed:
	case <-ctx.Done():
		_ = c.Close()
	}
	select {
	case response := <-c.response:
		return decodeResponse(response)
	default:
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case g.stopping.Load():
		return nil, ErrStopped
	}
	if err := g.limits.decode(new(wire.Frame), request); errors.Is(err, wire.ErrTooLarge) {
		return nil, fmt.Errorf("%w: %v", ErrMisbehaved, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	return nil, ErrMisbehaved
}

// decodeResponse returns the response in b, or the error for its refusal.
func decodeResponse(b []byte) (*gossippb.Response, error) {
	resp := new(gossippb.Response)
	if err := resp.UnmarshalVT(b); err != nil {
		return nil, err
	}
	bye := resp.GetBye()
	if bye == nil || len(bye.GetAlternates()) > 0 {
		return resp, nil
	}
	switch why := wire.Refusal(bye.GetReason()); why {
	case wire.Busy:
		return nil, ErrLimit
	case wire.Leaving:
		return nil, fmt.Errorf("%w: the node has left the cluster", ErrStopped)
	case wire.DuplicateNode:
		return nil, ErrDuplicateNodeID
	default:
		return nil, refusalErrors[why]
	}
}

// call is the link of one request. It delivers the request as its only frame. The first frame sent
// over it is the response, and ends it.
type call struct {
	request  []byte // used by the goroutine in Recv only, as is taken
	taken    bool
	response chan []byte
	closed   chan struct{}
	once     sync.Once
}

var _ transport.Link = (*call)(nil)

// Recv returns the request. The next call blocks until the link ends.
func (c *call) Recv() ([]byte, error) {
	if !c.taken {
		c.taken = true
		return c.request, nil
	}
	<-c.closed
	return nil, transport.ErrClosed
}

// Send delivers the response and ends the link.
func (c *call) Send(frame []byte) error {
	select {
	case <-c.closed:
		return transport.ErrClosed
	case c.response <- frame:
		return c.Close()
	}
}

// Peer returns an address that stands for a caller in this process.
func (c *call) Peer() transport.Peer {
	return transport.Peer{Addr: transport.MakeAddr("local", "caller")}
}

// Close ends the link.
func (c *call) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}
