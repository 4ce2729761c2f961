package gossip

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

// Join dials an address immediately, regardless of any backoff, and returns the node there once both nodes are in one
// cluster. If each of them already has peers, their clusters merge. Join tries the addresses in order, and stops at the
// first that succeeds. Give ctx a deadline, because Join has no overall time limit.
//
// When Join returns nil, this node has the descriptor of the returned peer, unless the peer has no ID. The other
// members and entries may still be on their way, in both directions. The two nodes need not have a link: Join opens
// none to a node that is already a member, and if the node at the address has no free connection slot, Join links to a
// peer that it suggests.
//
// The address does not become a seed. The nodes now know each other as members, so they reconnect after a partition of
// up to an hour, and after a restart if they have a [Config.Store].
//
// Join waits for the node to start. Concurrent calls share four dials at a time, and further calls wait.
//
// The error joins one error for each address, which wraps one of the following. The error for an address is a
// [*RefusedError] if the node there has identified itself.
//
//   - [ErrUnreachable]: no node responded within [Timers.Dial], or the node there is leaving.
//   - [ErrSelf]: the address leads to this node.
//   - [ErrOtherCluster] or [ErrVersion]: the nodes are incompatible.
//   - [ErrUnauthorized]: a certificate, a key or an [Admission] check failed, on either node.
//   - [ErrBarred]: one node has banned the other. If this node is the banned one, it also stops.
//   - [ErrDuplicateNodeID]: the other node has this node's ID. Both keep running. Join does not detect a duplicate ID
//     elsewhere in the two clusters; after the merge, the process that started using that ID later stops.
//   - [ErrLimit]: the other node has no connection slot, and no peer to offer in its place.
//   - [ErrDialOnly]: the other node accepts no links, and has no hub.
//   - [ErrCorrupt] or [ErrMisbehaved]: the response violated the protocol.
//   - [ErrConfig]: there is no address, or it is empty.
//   - [ErrStopped]: this node has stopped or left.
//   - context.Cause(ctx): ctx is done. A dial that has already begun may still join the nodes.
func (g *Gossip) Join(ctx context.Context, addrs ...transport.Addr) (Peer, error) {
	if len(addrs) == 0 || slices.ContainsFunc(addrs, func(a transport.Addr) bool { return remote.ToWire(a).Address == "" }) {
		return Peer{}, fmt.Errorf("join: %w: an address is required", ErrConfig)
	}

	var errs []error
	for _, addr := range addrs {
		peer, err := g.joinOne(ctx, addr)
		if err == nil {
			return peer, nil
		}
		errs = append(errs, fmt.Errorf("join %s: %w", redact.URL(addr.String()), err))
		if contexts.Err(ctx) != nil || errors.Is(err, ErrStopped) {
			break
		}
	}
	return Peer{}, errors.Join(errs...)
}

func (g *Gossip) joinOne(ctx context.Context, addr transport.Addr) (Peer, error) {
	if contexts.Err(ctx) != nil {
		return Peer{}, context.Cause(ctx)
	}

	// The key orders concurrent calls in a simulation.
	c := &command{
		Op: core.OpSync, Key: addr.String(),
		until: untilLinked,
		reply: make(chan response, 1),
	}
	c.join = &joinCall{command: c, addr: addr}

	if err := g.enqueue(c); err != nil {
		return Peer{}, err
	}
	if r := g.awaitReply(ctx, c); r.err != nil {
		return Peer{}, r.err
	}
	return c.join.peer, nil
}
