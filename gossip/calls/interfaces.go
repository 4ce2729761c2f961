package calls

import (
	"context"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// A Client makes calls. The methods of [Method] accept a Client, a [Querier] or a [Server] instead of an [*Endpoint],
// and use nothing but that interface, so a mock or a wrapper sees every call.
type Client interface {
	// Call sends a request to a member and returns the response. See [Endpoint.Call].
	Call(ctx context.Context, to gossip.NodeID, method string, request []byte) ([]byte, error)
}

// A Querier makes calls and knows the members to ask. Its Call method must be safe for concurrent use, and must return
// when its context is done.
type Querier interface {
	Client
	members.Lister
}

// A Server registers handlers.
type Server interface {
	// Handle registers the handler of a method. See [Endpoint.Handle].
	Handle(method string, h Handler, opts *Options) error
}

var (
	_ Querier = (*Endpoint)(nil)
	_ Server  = (*Endpoint)(nil)
)
