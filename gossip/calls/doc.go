// Package calls sends a request to one member of a cluster, or to all of them, and returns the responses.
//
// Declare a [Method] once, register its handler on each node, and call it by node ID:
//
//	var has = calls.NewMethod("cache.has", gossip.JSON[string](), gossip.JSON[bool](), nil)
//
//	e := calls.For(g)
//	err := has.Handle(e, func(ctx context.Context, from calls.Caller, key string) (bool, error) { … })
//	found, err := has.Call(ctx, e, id, "user:7")
//
// [Method.Query] asks all members, and yields their answers as they arrive. A *grapevine.Node can take the place of
// the [Endpoint] that [For] returns.
//
// # Delivery
//
// A request is handled at most once, because it is never sent twice. A call that returns nil was handled exactly
// once. Every other call returns an [*Error], which says whether the handler may have run. Concurrent calls are
// handled concurrently and in no particular order. A call can also overtake entries, so a handler may not yet see
// an entry that its caller wrote before the call.
//
// A call waits for as long as its context allows and the member is alive. It fails within a second after the local
// node learns that the member has failed, restarted or been banned. It also fails if the connection has been silent
// for ten seconds, or sooner if a gossip link on the same path has timed out. A slow handler does not make a
// connection silent.
//
// # Size and fairness
//
// A request or response may have up to [MaxPayload] bytes, unless the method sets [Options.MaxSize].
//
// The methods that have data to send on a connection get equal shares of its bandwidth, and large payloads are sent in
// parts, so a small call does not wait for the backlog of another method. Each method also has its own limits on
// concurrent calls, [Options.MaxConcurrent] and [MaxPending].
//
// # Connections
//
// A call normally goes directly to the member. It uses the node's own Transport and port, and is subject to the
// same cluster ID, [gossip.Admission] and bans as gossip. All calls to one member share a connection, which closes
// after 30 seconds without a call. These connections do not count toward [gossip.Config.MaxPeers]. A node has at
// most 1,024 outgoing and 1,024 incoming connections. To call a further member, it closes the outgoing connection
// that has been idle the longest. If none is idle, the call fails with [ErrBusy].
//
// Two nodes that share a gossip link can call each other even if neither can be dialed at its advertised address. Other
// members reach a node that sets [gossip.Config.DialOnly] through one of its hubs.
package calls
