package gossip

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
)

// command is a call of the application that the loop has to process.
type command struct {
	core.Command
	until     waitKind            // OpSync, OpCatchUp: what the caller waits for
	fallback  bool                // OpDescriptor: apply only if the application has set none
	abandoned atomic.Bool         // nobody reads reply any more
	resolvers []resolver.Resolver // OpResolvers
	reply     chan response       // has capacity 1; nil: nobody waits
	bulk      *bulk               // the call of AddInfos that it belongs to; nil: none
}

// waitKind is what the caller of an OpSync or OpCatchUp waits for, beside its turn.
type waitKind uint8

const (
	untilProcessed       waitKind = iota // nothing else
	untilCallbacksReturn                 // see Sync
	untilStored                          // see WaitStored
	untilWritten                         // likewise, but refusals of other writes do not matter
	untilJoined                          // see WaitJoined
)

type response struct {
	peers int
	err   error
}

// size returns the bytes of c that count against Limits.CommandBytes.
func (c *command) size() int { return len(c.Key) + len(c.Value) }

// writes reports whether c changes the info under its key.
func (c *command) writes() bool {
	return c.Op == core.OpAdd || c.Op == core.OpDelete || c.Op == core.OpDescriptor
}

// opNames has the names of calls for the scheduler of a simulated clock.
var opNames = map[core.Op]string{
	core.OpAdd: "add", core.OpDescriptor: "add", core.OpDelete: "delete", core.OpResolvers: "resolvers",
	core.OpLeave: "leave", core.OpSync: "sync", core.OpCatchUp: "catch up", core.OpReplicate: "replicate",
	core.OpCancel: "cancel",
}

// pendingWrite is a write that the loop has not published yet. Reads on this node see it from the call on.
// Its fields are copies, since the loop may change the command.
type pendingWrite struct {
	n       uint64 // N of the command
	deleted bool
	value   string
	stamp   time.Time
	ttl     time.Duration
	node    NodeID
}

// pending returns the write of c, which node makes with the stamp at.
func (c *command) pending(at time.Time, node NodeID) pendingWrite {
	return pendingWrite{n: c.N, deleted: c.Op == core.OpDelete, value: c.Value, stamp: at, ttl: time.Duration(c.TTL), node: node}
}

// commands counts the commands that are queued for the loop, and holds their writes for readers.
type commands struct {
	pending atomic.Int64 // len(overlay): readers take no lock if it is 0
	left    atomic.Bool  // the node has left the network and publishes no more

	mu        sync.Mutex // guards what follows, and keeps commands in the inbox in the order of n
	n         uint64
	count     int // commands that the loop has not taken
	bytes     int
	closed    bool // the node has stopped
	described bool // a descriptor was queued
	overlay   map[string]pendingWrite
}

// dequeued counts a command of the given size as taken by the loop.
func (q *commands) dequeued(size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.count--
	q.bytes -= size
}

// endWrite removes the pending write of c. Its result is published, so readers see that.
func (q *commands) endWrite(c *command, left bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if left {
		q.left.Store(true)
	}
	if w, ok := q.overlay[c.Key]; ok && w.n == c.N {
		delete(q.overlay, c.Key)
		q.pending.Store(int64(len(q.overlay)))
	}
}

func (q *commands) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}

func (q *commands) pendingUnder(key string) (pendingWrite, bool) {
	if q.pending.Load() == 0 {
		return pendingWrite{}, false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	w, ok := q.overlay[key]
	return w, ok
}

// pendingMatching returns the pending writes by key, for the keys that are wanted.
func (q *commands) pendingMatching(wanted func(key string) bool) map[string]pendingWrite {
	if q.pending.Load() == 0 {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	found := make(map[string]pendingWrite)
	for key, w := range q.overlay {
		if wanted(key) {
			found[key] = w
		}
	}
	return found
}

// bulk is a call of AddInfos or SetAll. The loop refuses some infos, the caller others.
type bulk struct {
	size  int
	bad   atomic.Int64          // number of infos that were refused
	first atomic.Pointer[error] // why the first of them was
}

func (b *bulk) refused(err error) {
	b.first.CompareAndSwap(nil, &err)
	b.bad.Add(1)
}

func (b *bulk) err() error {
	if bad := b.bad.Load(); bad > 0 {
		return fmt.Errorf("%d of %d entries were refused; first error: %w", bad, b.size, *b.first.Load())
	}
	return nil
}

// pendingCalls has the commands that the loop has not answered, by Command.N.
type pendingCalls map[uint64]*command

// replyAll answers calls, for each of which somebody waits.
func (m pendingCalls) replyAll(all []*command, r response) {
	for _, c := range all {
		delete(m, c.N)
		c.reply <- r
	}
}

// withoutAbandoned returns the calls for which somebody still waits. It changes all.
func withoutAbandoned(all []*command) []*command {
	return slices.DeleteFunc(all, func(c *command) bool { return c.abandoned.Load() })
}

// syncCall is a Sync that the core has answered and that still waits for callbacks and watches.
type syncCall struct {
	c         *command
	calls     pendingCalls
	remaining int // callbacks and watches that have not finished
}

// finish ends the wait for one of them. After the last one, it answers the Sync.
func (s *syncCall) finish() {
	if s.remaining--; s.remaining == 0 {
		s.calls.replyAll([]*command{s.c}, response{})
	}
}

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
		return fmt.Errorf("%w: the node has left the cluster", ErrStopped)
	case c.Op == core.OpDescriptor && id == 0 && g.cfg.KeepNodeID:
		return fmt.Errorf("%w: Run has not loaded it from the Store yet", ErrNoNodeID)
	case c.writes() && id == 0 && c.Op != core.OpDescriptor && !g.cfg.KeepNodeID:
		return fmt.Errorf("%w: set Config.Name or Config.NodeID", ErrNoNodeID)
	case c.Op == core.OpDescriptor && id != 0 && id != NodeID(c.Node):
		return fmt.Errorf("%w to %d", ErrNodeIDSet, id)
	case c.fallback: // the node's own descriptor has to pass: no caller could retry it
	case c.Op == core.OpSync, c.Op == core.OpCatchUp, c.Op == core.OpReplicate, c.Op == core.OpCancel: // their callers wait
	case q.count >= limits.Commands:
		return fmt.Errorf("%w: %d calls are queued (Limits.Commands)", ErrLimit, q.count)
	case q.bytes+c.size() > limits.CommandBytes:
		return fmt.Errorf("%w: %d bytes of calls are queued (Limits.CommandBytes)", ErrLimit, q.bytes)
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
func (g *Gossip) request(ctx context.Context, op core.Op, until waitKind) (r response) {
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
