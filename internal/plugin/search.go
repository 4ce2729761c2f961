package plugin

import (
	"context"
	"time"
)

// This file has what a node and msgtransport tell each other about the seed "*". It travels in the context of Transport.Dial, so it
// passes through wrappers. Other transports ignore it, and msgtransport also works without it.

// AnyNode is the address that msgtransport resolves to any other node on its broker.
const AnyNode = "*"

// A Search accompanies a dial of [AnyNode]. The transport may retain it, and calls its functions on any goroutine. They must not block.
type Search struct {
	// IsHidden is true if other nodes cannot join through this one, so that they must not find it.
	IsHidden bool

	// Timeout is the time after which the node gives up the dial, or 0 if that is unknown. The context has no deadline.
	Timeout time.Duration

	// Avoid lists the names of the nodes that have recently refused this one.
	Avoid []string

	// IsRoutine is true if the node has links, and only looks for other partitions. Heard serves that purpose with fewer handshakes, so
	// the dial may lead to this node.
	IsRoutine bool

	// Found receives the name of the node that the transport is about to dial. It is this node's own if there is no other.
	Found func(name string)

	// Heard receives the names of other nodes that the transport hears of, also after the dial. Nothing proves that they are genuine.
	Heard func(name string)
}

type searchKey struct{}

// WithSearch returns a context that carries s.
func WithSearch(ctx context.Context, s Search) context.Context {
	return context.WithValue(ctx, searchKey{}, s)
}

// SearchOf returns the Search in ctx, or else one whose functions do nothing.
func SearchOf(ctx context.Context) Search {
	if s, ok := ctx.Value(searchKey{}).(Search); ok {
		return s
	}
	return Search{Found: func(string) {}, Heard: func(string) {}}
}
