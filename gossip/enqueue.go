package gossip

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// enqueue puts a command into the inbox, and makes its write visible to reads on this node. It never blocks.
func (g *Gossip) enqueue(c *command) error {
	wall := g.now().Wall
	q := &g.commands
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := g.checkCommand(c); err != nil {
		return err
	}
	if c.Op == core.OpDescriptor {
		if c.fallback && q.described {
			return nil
		}
		q.described = true
		g.nodeID.Store(c.Node)
	}
	q.n++
	c.N = q.n
	q.count++
	q.bytes += c.size()
	switch {
	case !c.writes():
	case c.Stamp == wire.Stamp{}:
		if c.Op != core.OpDescriptor {
			c.At = g.stamps.next(q, g.records, c.Key, wall)
		}
		q.overlay[c.Key] = c.pending(time.Unix(0, cmp.Or(c.At, wall)), g.GetNodeID())
		q.pending.Store(int64(len(q.overlay)))
	case g.stamps.isAhead(c.Stamp, wall): // readers see a version only once the core has decided that it wins
		g.stamps.noteAhead(c.Key, c.Stamp)
	}
	// Bypass post without a scheduler, since its closure allocates, and for a descriptor, which has the ID.
	if g.sched == nil || c.Op == core.OpDescriptor {
		g.inbox.put(message{kind: inCommand, body: c})
		return nil
	}
	g.post(opNames[c.Op], c.Key, c.Value, func() {
		if !g.inbox.put(message{kind: inCommand, body: c}) { // a simulated scheduler was late
			g.dropCommand(c)
		}
	})
	return nil
}

// checkCommand returns an error if c may not enter the inbox. commands.mu is held.
func (g *Gossip) checkCommand(c *command) error {
	q, limits := &g.commands, &g.cfg.Limits
	switch id := g.GetNodeID(); {
	case q.closed:
		return ErrStopped
	case c.writes() && q.left.Load():
		return fmt.Errorf("%w: the node has left the network", ErrStopped)
	case c.Op == core.OpDescriptor && id == 0 && g.cfg.KeepNodeID:
		return fmt.Errorf("%w: Run has not read it from the Store yet", ErrNoNodeID)
	case c.writes() && id == 0 && c.Op != core.OpDescriptor && !g.cfg.KeepNodeID:
		return fmt.Errorf("%w: set Config.Name or Config.NodeID", ErrNoNodeID)
	case c.Op == core.OpDescriptor && id != 0 && id != NodeID(c.Node):
		return fmt.Errorf("%w: it is %d", ErrNodeIDSet, id)
	case c.fallback: // the node's own descriptor has to pass: no caller could retry it
	case c.Op == core.OpSync, c.Op == core.OpCatchUp, c.Op == core.OpReplicate, c.Op == core.OpCancel: // their callers wait
	case q.count >= limits.Commands:
		return fmt.Errorf("%w: %d calls wait for the node", ErrLimit, q.count)
	case q.bytes+c.size() > limits.CommandBytes:
		return fmt.Errorf("%w: calls of %d bytes wait for the node", ErrLimit, q.bytes)
	}
	return nil
}

// dropCommand ends a command that was queued just as the node stopped.
func (g *Gossip) dropCommand(c *command) {
	g.commands.endWrite(c, false)
	switch {
	case c.reply != nil:
		c.reply <- response{err: ErrStopped}
	case !c.fallback:
		g.stats.commandsDropped.Add(1)
	}
}

// request has the loop perform op, and waits for the reply or the end of ctx.
func (g *Gossip) request(ctx context.Context, op core.Op, until awaited) (r response) {
	c := &command{Command: core.Command{Op: op}, until: until, reply: make(chan response, 1)}
	if err := g.enqueue(c); err != nil {
		return response{err: err}
	}
	return g.awaitReply(ctx, c)
}

// awaitReply waits for the reply to c, which is queued, or for the end of ctx.
func (g *Gossip) awaitReply(ctx context.Context, c *command) (r response) {
	select {
	case r = <-c.reply:
	case <-ctx.Done():
		r.err = context.Cause(ctx)
		c.abandoned.Store(true)
	}
	g.gate(opNames[c.Op])
	return r
}

// post runs put, which hands a call of the application to the loop: at once, or when a simulated scheduler
// says so. what, key and value describe the call.
func (g *Gossip) post(what, key, value string, put func()) {
	if g.sched == nil {
		put()
	} else {
		g.sched.Post(what, key, value, put)
	}
}

// gate returns from a call that has waited when a simulated scheduler says so.
func (g *Gossip) gate(what string) {
	if g.sched != nil {
		g.sched.Gate(what)
	}
}
