package gossip

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// exchange presents req to the loop as an incoming link that carries a single frame, so that it takes the same path
// as a request that arrives over the transport.
func (g *Gossip) exchange(ctx context.Context, req *gossippb.Request) (*gossippb.Response, error) {
	if contexts.Err(ctx) != nil {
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

	c := &call{env: &g.env, ticket: g.ticket(), request: request, response: make(chan []byte, 1), closed: make(chan struct{})}
	if limit := g.maxAccepted(); g.accepted.Add(1) > limit {
		g.accepted.Add(-1)
		g.stats.acceptsDropped.Add(1)
		return nil, fmt.Errorf("%w: the node already has %d inbound links", ErrLimit, limit)
	}
	conn := remote.NewLink(c, nil) // a call makes no mistakes
	g.post("gossip", "", "", func() {
		if !g.inbox.put(message{kind: inLinked, link: g.newLink(conn, c.Peer().Addr, false)}) {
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
	case contexts.Err(ctx) != nil:
		return nil, g.waitError(ctx)
	case g.stopping.Load():
		return nil, ErrStopped
	}

	// The link was closed without a response. Decode the request again to find the reason.
	if err := g.limits.decode(new(wire.Assembler), new(wire.Frame), request); errors.Is(err, wire.ErrTooLarge) {
		return nil, fmt.Errorf("%w: %v", ErrMisbehaved, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	return nil, ErrMisbehaved
}

// decodeResponse decodes a response frame. If the frame is a refusal without a redirect target, it returns the
// corresponding error.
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

// A call is an in-process transport.Link for one request. It delivers the request as its only frame. The first
// frame sent on it is the response, which also closes it.
type call struct {
	env      *env
	ticket   string // orders the requests of a node in a simulation
	request  []byte // the encoded request; only the goroutine that calls Recv uses this field and the next
	taken    bool
	response chan []byte
	closed   chan struct{}
	once     sync.Once
}

var _ transport.Link = (*call)(nil)

// Recv returns the request. Later calls block until the link is closed.
func (c *call) Recv() ([]byte, error) {
	if !c.taken {
		c.taken = true
		return c.request, nil
	}
	defer c.env.gate("end of a request" + c.ticket) // or this would race with the return of Send
	<-c.closed
	return nil, transport.ErrClosed
}

// Send delivers the response and closes the link.
func (c *call) Send(frame []byte) error {
	c.env.gate("response to a request" + c.ticket) // one step of the loop may answer several requests
	if isClosed(c.closed) {
		return transport.ErrClosed
	}
	c.response <- frame // does not block, because the link is closed before a second frame
	return c.Close()
}

// Peer returns a placeholder address, because the caller is in this process.
func (c *call) Peer() transport.Peer {
	return transport.Peer{Addr: transport.MakeAddr("local", "caller")}
}

// Close closes the link. It may be called more than once.
func (c *call) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}
