package grapevine

import (
	"context"
	"iter"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// The methods in this file let a program pass a Node to a calls.Method or an events.Topic.
var (
	_ calls.Querier     = (*Node)(nil)
	_ calls.Server      = (*Node)(nil)
	_ events.Publisher  = (*Node)(nil)
	_ events.Subscriber = (*Node)(nil)
)

// Call sends a request to the handler of a method on the member with the given ID, and returns the response; see
// [calls.Endpoint.Call]. For typed requests, and to ask all members, pass the Node to a [calls.Method].
func (n *Node) Call(ctx context.Context, to gossip.NodeID, method string, request []byte) ([]byte, error) {
	return calls.For(n.Gossip).Call(ctx, to, method, request)
}

// Handle registers h as the handler of a method; see [calls.Endpoint.Handle]. Call it in [Config.Setup]: the node
// is a member before [Start] returns, and calls that arrive before Handle fail with [calls.ErrNoHandler].
func (n *Node) Handle(method string, h calls.Handler, opts *calls.Options) error {
	return calls.For(n.Gossip).Handle(method, h, opts)
}

// Publish sends an event to the subscribers of a topic on all nodes; see [events.Bus.Publish]. For typed events, pass
// the Node to an [events.Topic].
func (n *Node) Publish(ctx context.Context, topic string, payload []byte, opts *events.Options) error {
	return events.For(n.Gossip).Publish(ctx, topic, payload, opts)
}

// Subscribe returns an iterator over the events of a topic, with a gap in place of those that it misses; see
// [events.Bus.Subscribe].
func (n *Node) Subscribe(
	ctx context.Context, topic string, opts *events.SubscribeOptions,
) (iter.Seq[events.Event[[]byte]], error) {
	return events.For(n.Gossip).Subscribe(ctx, topic, opts)
}
