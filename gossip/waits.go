package gossip

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
)

// Sync returns when this node has processed everything that was asked of it before:
//
//   - Each earlier write, by AddInfo and the like, is visible to every read and on its way to the
//     peers, or was refused.
//   - Each registered Callback has returned from its calls for these writes, and for all other
//     infos that the node had received by then.
//   - The consumer of each watch with WatchOptions.Sync has dealt with these changes, and waits for
//     the next.
//
// Sync does not wait for calls that are never made, because a newer info of the same key replaced
// the older one, nor for a call of a Callback that was unregistered. Events queued for other
// watches are left to their consumers.
//
// Sync waits for the node, before Run for that too, and for callbacks, however long they take. It
// must not be called by a callback, nor under a lock that one needs.
//
// The error wraps context.Cause(ctx) if ctx has ended, or ErrStopped if Run has.
func (g *Gossip) Sync(ctx context.Context) error {
	if r := g.request(ctx, core.OpSync, untilCallbacksReturn); r.err != nil {
		return fmt.Errorf("sync: %w", r.err)
	}
	return nil
}

// WaitCaughtUp returns when the node holds what its network held when it joined. A node that stops before
// that may take the last copy of an info with it. So a rolling restart calls WaitCaughtUp after each node.
//
// A node without resolvers has caught up when it starts. A node whose resolvers name nobody else
// has caught up as soon as they have answered. If no node has caught up, as when a network starts
// for the first time, it takes one to five seconds; a node that reaches only itself needs five. A node
// that cannot reach the others that its resolvers name has caught up after a minute if its Store had
// infos, and not before one answers if it had none: [Gossip.WaitJoined] returns for such a one, too.
//
// WaitCaughtUp also waits for Run. The error wraps context.Cause(ctx) if ctx ends first, or
// ErrStopped if Run does, or has.
func (g *Gossip) WaitCaughtUp(ctx context.Context) error {
	if !isClosed(g.caughtUp) {
		c := &command{Command: core.Command{Op: core.OpCatchUp}, reply: make(chan response, 1)}
		_ = g.enqueue(c) // makes the core check at once; without it, the core checks later
	}
	return g.waitUntil(ctx, g.caughtUp, "the node has caught up")
}

// WaitJoined returns once a program that starts can rely on what it reads:
//
//   - true: the node has joined others and holds what they know, as WaitCaughtUp says, and callbacks
//     have been called for that.
//   - false: nobody answers. The resolvers name nobody else, or each address has been tried twice, which
//     takes about a second, or no link has come about in five seconds. The node has the infos that its
//     Store keeps. It goes on looking for others, and joins them later.
//
// A node that has found others waits for them to answer, however long that takes: give ctx a limit.
// WaitJoined waits for Run, too. It must not be called by a callback, nor under a lock that one needs.
//
// If others answer and refuse the node, WaitJoined returns their reason: an error that wraps
// transport.ErrUnauthorized for a wrong certificate or key, ErrUnauthorized, ErrOtherCluster or ErrVersion.
// The node goes on trying then, too. Otherwise, the error wraps context.Cause(ctx) if ctx ends first, or
// ErrStopped if Run does, or has.
func (g *Gossip) WaitJoined(ctx context.Context) (joined bool, err error) {
	r := g.request(ctx, core.OpCatchUp, untilJoined)
	if r.err == nil {
		r.err = g.Sync(ctx)
	}
	if r.err != nil {
		return false, fmt.Errorf("wait until the node has joined: %w", r.err)
	}
	return r.peers > 0, nil
}

// WaitRestored returns once the node holds what its Store has, see [Config].KeepInfos: reads find it, and a
// write replaces it. That takes as long as the Store needs. Before, the node has no peers, and writes wait.
// [Gossip.Start] waits by itself, for five seconds at most.
//
// WaitRestored also waits for Run. The error wraps context.Cause(ctx) if ctx ends first, or ErrStopped if Run
// does, or has.
func (g *Gossip) WaitRestored(ctx context.Context) error {
	return g.waitUntil(ctx, g.restored, "stored infos are there")
}

// WaitStored returns when all that this node has written or received before the call is in the
// Store, as far as KeepInfos names it. Otherwise that takes up to two seconds, for which a crash of
// all nodes loses it. If the Store fails, WaitStored waits until it works again.
//
// If the node has refused one of its own writes to a kept key, WaitStored returns the reason, such as
// ErrLimit, without waiting. It succeeds again once that key has been written, or once the refusal has been
// reported and a later write is accepted. Losing to a newer version is not a refusal. WaitStored cannot tell
// whose write was refused, so concurrent writers should use [Gossip.Put] with WriteOptions.Stored.
//
// The error also wraps ErrConfig if no infos are kept, context.Cause(ctx) if ctx has ended, or
// ErrStopped if Run has. If the Store fails then, the error also wraps Status.StoreError.
func (g *Gossip) WaitStored(ctx context.Context) error {
	err := fmt.Errorf("%w: KeepInfos is not set", ErrConfig)
	if len(g.cfg.KeepInfos) > 0 {
		err = g.awaitStore(ctx, untilStored)
	}
	if err != nil {
		return fmt.Errorf("wait until entries are persisted: %w", err)
	}
	return nil
}

// awaitStore waits until the changes so far are in the Store.
func (g *Gossip) awaitStore(ctx context.Context, until waitKind) error {
	err := g.request(ctx, core.OpSync, until).err
	if why := g.snapshot.Load().storeError; err != nil && why != nil {
		return fmt.Errorf("%w: %w", err, why)
	}
	return err
}

// WaitMissing returns the descriptors of the nodes that were members when this node last ran, and that have
// not been heard of since it started. It waits until this node has joined its network, or has found nobody,
// and 30 seconds more for the others to come back. The Store remembers members if Config.KeepInfos is set;
// otherwise there are none. Nobody may change the descriptors.
//
// WaitMissing also waits for Run. The error wraps context.Cause(ctx) if ctx ends first, or ErrStopped if Run
// does, or has.
func (g *Gossip) WaitMissing(ctx context.Context) ([]*NodeDescriptor, error) {
	if err := g.waitUntil(ctx, g.missingKnown, "missing nodes are known"); err != nil {
		return nil, err
	}
	return g.missing, nil
}

// waitUntil returns once done is closed, ctx has ended, or the node has stopped. what says in the error what
// done stands for.
func (g *Gossip) waitUntil(ctx context.Context, done <-chan struct{}, what string) error {
	if !isClosed(done) {
		select {
		case <-done:
		case <-g.stopped:
		case <-ctx.Done():
		}
		g.gate(what)
	}
	var err error
	switch {
	case isClosed(g.stopped):
		err = ErrStopped
	case isClosed(done):
		return nil
	default:
		err = context.Cause(ctx)
	}
	return fmt.Errorf("wait until %s: %w", what, err)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Leave takes the node out of the network: it deletes the node's descriptor and tells the peers. It
// returns when the peers have confirmed that, with their number, or when ctx ends. The node runs
// and answers reads until the context of Run ends, but publishes nothing more.
//
// Leave waits for the node, before Run for that too. It must not be called under a lock that a
// callback needs.
//
// The error wraps context.Cause(ctx) if ctx has ended, which does not undo the leave, ErrStopped if
// Run has ended, or ErrLimit as that of AddInfo does. A node that has left already, or has no ID,
// has no peers to wait for: Leave returns 0 and nil.
func (g *Gossip) Leave(ctx context.Context) (peers int, err error) {
	r := g.request(ctx, core.OpLeave, untilProcessed)
	if r.err != nil {
		return 0, fmt.Errorf("leave: %w", r.err)
	}
	return r.peers, nil
}
