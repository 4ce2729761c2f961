package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// Shutdown drains the node, leaves the cluster and stops the node, without losing writes or leaving the outcome of
// a call unknown. It works in these steps:
//
//  1. It reports that the node is draining; see [Gossip.SetDraining].
//  2. It refuses new calls with an error that tells the caller to repeat them elsewhere, and waits for the running
//     handlers and for their responses to be sent. Handlers may still write and make calls. It then waits for the
//     node's own calls in progress. If a member is copying the state of a rate limiter from this node, Shutdown
//     waits for the copy for up to four seconds, and at most a quarter of the time that ctx has left.
//  3. It gives other members about two seconds to take over the keys that both they and this node may have
//     announced; see [Gossip.Announce]. It then publishes the last additions to counters, deletes the ephemeral and
//     announced entries and leaves the cluster. Later writes fail. A node without a link does not wait, and may
//     leave the shared keys for the other members to replace or remove.
//  4. It hands everything that the node holds to a member that is not stopping, and dials one if necessary. It also
//     tells the peers that are stopping which other members have left, so that they do not search for those members.
//  5. If it relays calls between other members, as a hub does, it waits for those in progress.
//  6. It makes [Gossip.Run] return, and waits for that.
//
// The error wraps [ErrTooFewPeers] if other members remain but none has confirmed the writes, which may therefore
// be lost. The node has stopped nevertheless. A node that has never reached its seeds, or has lost all contact with
// the other members, returns this error too, because it cannot know whether they still run. A member that is
// draining does not count as remaining if the node cannot reach it.
//
// It is not an error to be the last node to leave, or to stop together with all others. However, if a member stops
// while no path of links leads to this node, this node takes it for unreachable, and may return ErrTooFewPeers.
// That happens to a dial-only node once its last hub has stopped, so stop dial-only nodes before the hubs. To any
// other node it happens only if all remaining members stop while the node is dialing them.
//
// The error wraps [ErrLimit] if a limit has refused the last additions to a counter, which are therefore lost. The node
// has completed all other steps.
//
// If ctx is done first, the error wraps context.Cause(ctx), and the caller must still stop the node by canceling the
// context of Run. The error wraps [ErrStopped] if the node had already stopped. Shutdown waits for the node to start.
// It must not be called from a handler, a callback or a plugin, because it waits for those to return.
func (g *Gossip) Shutdown(ctx context.Context) error {
	if err := g.shutDown(ctx, false); err != nil {
		return fmt.Errorf("shut down: %w", err)
	}
	return nil
}

// Stop stops the node without leaving the cluster, so other members report it as failed unless it is back within
// about five seconds. Before that, they list it as draining and then as suspect. In all other respects Stop is like
// [Gossip.Shutdown], which most programs should use. Stop suits a restart under the same ID that must not change
// the member lists, for example because they determine a hash ring.
func (g *Gossip) Stop(ctx context.Context) error {
	if err := g.shutDown(ctx, true); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	return nil
}

// errUnconfirmed is the error of a shutdown that found no member to hand its writes to.
var errUnconfirmed = fmt.Errorf("%w: no member that stays has confirmed this node's last writes", ErrTooFewPeers)

func (g *Gossip) shutDown(ctx context.Context, stays bool) error {
	// A full command queue must not keep the node from stopping. Once the queue has emptied, the command fits.
	if err := g.SetDraining(true); errors.Is(err, ErrLimit) {
		g.request(ctx, core.OpSync, untilProcessed)
		_ = g.SetDraining(true) // without the draining state, callers still get errors that are safe to repeat
	}
	g.inbox.put(message{kind: inQuery, body: func(l *loop) { l.shutdownLog.begin() }})
	unconfirmed, err := g.handOver(ctx, stays)
	if err != nil {
		g.inbox.put(message{kind: inQuery, body: func(l *loop) { l.shutdownLog.interrupted(err) }})
		if g.hasCrashed() { // the caller is told that the node has stopped, but the loop may never notice the crash
			g.inbox.put(message{kind: inStop})
		}
		return err
	}
	g.inbox.put(message{kind: inStop})
	err = g.lostCounts()
	if unconfirmed {
		err = errors.Join(err, errUnconfirmed)
	}
	defer g.gate("shutdown" + g.ticket())
	select {
	case <-g.done:
	case <-ctx.Done():
		err = errors.Join(err, fmt.Errorf("wait until the node has stopped: %w", context.Cause(ctx)))
	}
	return err
}

// handOver finishes the calls in progress, and hands the node's writes to a member that stays. It reports whether members
// remain of which none has confirmed the writes.
func (g *Gossip) handOver(ctx context.Context, stays bool) (unconfirmed bool, err error) {
	if begin := hook.Of(g).Callbacks().BeginShutdown; begin != nil {
		begin(hook.Of(g).Deadline(ctx))
	}
	if done := g.callPort.Drain(); done != nil {
		if err := g.waitUntil(ctx, done, "the calls in progress have finished"); err != nil {
			return false, err
		}
	}
	r := g.leave(ctx, stays)
	if r.err != nil {
		return false, fmt.Errorf("hand over the writes: %w", r.err)
	}
	if done := g.callPort.DrainRelays(); done != nil {
		err = g.waitUntil(ctx, done, "the relayed calls have finished")
	}
	return r.unconfirmed, err
}

// Leave removes this node from the cluster, but does not stop it. It deletes the node's descriptor, notifies the
// peers, and hands the node's writes to a member that is not stopping. It blocks until the peers have confirmed, or
// ctx is done, and returns the number of peers that confirmed. Afterward the node can no longer write, but it
// serves reads until the context passed to Run is done. If the node has already left or has no ID, Leave returns 0
// and nil.
//
// Most programs use [Gossip.Shutdown], which also drains calls, and returns an error if no member has taken over the
// writes. Leave only logs a warning in that case. If no peer has confirmed, the other members report the node as failed
// instead of as left, even if it keeps running. That takes about half a minute longer if the node is draining.
//
// Leave first gives other members up to two seconds, and at most half of the time that ctx has left, to take over
// the keys that both they and this node may have announced, unless the node has no link. It also waits for the node
// to start. It must not be called while holding a lock that a callback needs.
//
// The error wraps context.Cause(ctx) if ctx is done, in which case the node still leaves, or [ErrStopped] if the node
// has stopped. It wraps [ErrLimit] if a limit has refused the last additions to a counter, which are therefore lost; the
// node has left nevertheless, and the number of peers is valid.
func (g *Gossip) Leave(ctx context.Context) (peers int, err error) {
	hadLeft := g.commands.left.Load()
	r := g.leave(ctx, false)
	if r.err != nil {
		return 0, fmt.Errorf("leave: %w", r.err)
	}
	if err := g.lostCounts(); err != nil && !hadLeft {
		return r.peers, fmt.Errorf("leave: %w", err)
	}
	return r.peers, nil
}

// lostCounts returns an error if the node has left or stopped without publishing all additions to its tallies.
func (g *Gossip) lostCounts() error {
	if err := g.owned.lostCounts.Load(); err != nil {
		return *err
	}
	return nil
}

// leave runs core.OpLeave. If stays is true, the node keeps its descriptor.
func (g *Gossip) leave(ctx context.Context, stays bool) response {
	if flush := hook.Of(g).Callbacks().Flush; flush != nil {
		flush()
	}
	g.completeHandovers(ctx)
	g.windDownExtensions(ctx)
	c := &command{Command: core.Command{Op: core.OpLeave, Stays: stays}, reply: make(chan response, 1)}
	if err := g.enqueue(c); err != nil {
		return response{err: err}
	}
	return g.awaitReply(ctx, c)
}

// windDownExtensions lets the extensions do most of their last writes ahead of time, in many short steps of the loop. It
// must not be called on the loop.
func (g *Gossip) windDownExtensions(ctx context.Context) {
	windDown := hook.Of(g).Callbacks().WindDown
	began := time.Duration(g.now().Mono)
	for isRunning := windDown != nil; isRunning && contexts.Err(ctx) == nil && windDown(began); {
		isRunning = queryLoop(g, "wind down", func(l *loop) bool {
			l.upkeep.maintainExtensions(false)
			return true
		})
	}
}
