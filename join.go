package grapevine

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Join dials address immediately, and returns the node there once both nodes are in one cluster and
// [Node.Members] lists it. The address has the syntax of an element of [Config.Seeds]. If it stands for several
// addresses, as a DNS name may, Join tries them in turn until one succeeds. On a [Config.Host], it is the result of
// [Node.Addr] on another host.
//
// The error wraps [gossip.ErrConfig] if the address is malformed, and [gossip.ErrUnreachable] if it does not
// resolve. See [gossip.Gossip.Join] for the other errors, and for what the node remembers.
func (n *Node) Join(ctx context.Context, address string) (gossip.Peer, error) {
	addrs, err := n.resolve(ctx, strings.TrimSpace(address))
	if err != nil {
		return gossip.Peer{}, fmt.Errorf("join %q: %w", address, err)
	}
	peer, err := n.Gossip.Join(ctx, addrs...)
	if err != nil {
		return peer, fmt.Errorf("%w%s", err, hint(err))
	}
	return peer, n.Sync(ctx) // lets the member list catch up with the descriptors
}

// resolve returns the addresses that the seed spec stands for, of which there is at least one.
func (n *Node) resolve(ctx context.Context, spec string) ([]transport.Addr, error) {
	if n.simulated {
		return []transport.Addr{transport.MakeAddr(n.transport.Addr().Network(), spec)}, nil
	}
	r, err := resolver.ParseWith(spec, &n.seedOptions)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", gossip.ErrConfig, err)
	}
	addrs, err := r.Resolve(ctx)
	var failed *resolver.LookupError
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.As(err, &failed) && len(failed.Addrs) > 0:
		return failed.Addrs, nil // as for a seed, because the transport's dialer may know names that DNS does not
	case err != nil:
		return nil, fmt.Errorf("%w: %w", gossip.ErrUnreachable, err)
	case len(addrs) == 0:
		return nil, fmt.Errorf("%w: it resolves to no address", gossip.ErrUnreachable)
	}
	return addrs, nil
}
