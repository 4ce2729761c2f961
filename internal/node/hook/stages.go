package hook

import "context"

// Stages shows the stages through which a node passes before it is ready. Applications see only readiness, because a node can
// reach each earlier stage without the cluster's data. A node first joins or finds that it is alone, and then catches
// up; see rules U1 and U2 in docs/internals/protocol.md.
//
// A node counts as alone if its resolvers list no other node, if it has tried every address twice, or if it has no link
// after five seconds. It keeps looking for peers. Once it has found one, it waits indefinitely for that peer's data. If
// the link closes first, the node counts as alone only after a minute without a new link.
//
// Each wait also waits for the node to start. Its error wraps context.Cause(ctx) if ctx is done first, or gossip.ErrStopped.
type Stages interface {
	// IsConnected reports whether the node is running, has persisted its incarnation, is not partitioned, and has not left.
	IsConnected() bool

	// IsCaughtUp reports whether the node is running, and has the entries that the cluster had when the node joined, or assumes
	// that no node has more. Once true, it stays true until the node stops.
	IsCaughtUp() bool

	// WaitCaughtUp blocks until IsCaughtUp is true. A node that reaches none of its seeds may wait indefinitely.
	WaitCaughtUp(ctx context.Context) error

	// WaitJoined blocks until the node has been sent a peer's entries, or has found that it is alone, and reports which.
	// Like Gossip.WaitReady, it also waits for callbacks, and returns refusals.
	WaitJoined(ctx context.Context) (joined bool, err error)

	// WaitReadyDespiteRefusals is like Gossip.WaitReady, but keeps waiting while other nodes refuse this one.
	WaitReadyDespiteRefusals(ctx context.Context) error

	// WaitStarted is Gossip.WaitReady for grapevine.Start, which must have arranged for a call of Run. The node logs the advice if a
	// bootstrap would end the wait. Unless retriesStore is true, a Store that cannot record the incarnation ends the wait too.
	WaitStarted(ctx context.Context, advice string, retriesStore bool) error
}
