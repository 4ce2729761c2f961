package gossip

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
)

// The messages of the loop that are not inputs of the core. Their kinds come after those of the core.
const (
	inCall   core.Kind = 100 + iota // body is a func() for the loop to call
	inReport                        // body is a *logEvent
	inLinked                        // link is open: body is the *dialing, nil if a peer has dialled

	// The calls of the application, which stay in order.
	inCommand    // body is a *command
	inRegister   // body is a *watch
	inUnregister // likewise
	inStop       // the context of Run has ended
	inDrain      // follows the last write of the application
)

// message is one thing that happened. It is small, since the inbox copies it.
type message struct {
	kind   core.Kind
	reason wire.Refusal
	link   *link
	body   any
}

// inbox is the queue of messages for the loop. Calls of the application have a queue of their own, and each
// batch takes a limited number of them. Otherwise links would seem silent while thousands of calls wait.
//
// put never blocks, so it may be called by any goroutine and under any lock. The queue is bounded:
// by a few frames for each link, one message for the end of each goroutine, and the number of
// commands, which enqueue limits.
type inbox struct {
	wake   chan struct{} // holds a token while there are messages
	mu     sync.Mutex    // guards what follows
	queue  []message
	calls  []message // calls of the application
	spare  []message // the batch before, to reuse its memory
	closed bool
}

// maxKeptBatch is the largest capacity of a batch whose memory is reused.
const maxKeptBatch = 128

// maxCallsPerBatch is how many calls of the application a batch has at most.
const maxCallsPerBatch = 64

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

// put appends m. It returns false after close.
func (b *inbox) put(m message) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	if m.kind >= inCommand {
		b.calls = append(b.calls, m)
	} else {
		b.queue = append(b.queue, m)
	}
	if len(b.queue)+len(b.calls) == 1 { // never blocks: take has removed the last token
		b.wake <- struct{}{}
	}
	return true
}

// call has the loop call f, unless the loop has ended.
func (b *inbox) call(f func()) { b.put(message{kind: inCall, body: f}) }

// take blocks until there are messages, and returns the next batch. The batch is valid until the
// next call of take.
func (b *inbox) take() []message {
	<-b.wake
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(b.calls), maxCallsPerBatch)
	batch := append(b.queue, b.calls[:n]...)
	clear(b.calls[:n])
	if b.calls = b.calls[n:]; len(b.calls) == 0 {
		b.calls = nil
	} else {
		b.wake <- struct{}{}
	}
	clear(b.spare) // frees what the messages of the batch before refer to
	b.queue = b.spare[:0]
	b.spare = nil
	if cap(batch) <= maxKeptBatch {
		b.spare = batch
	}
	return batch
}

// close refuses all further messages, and returns those that are still queued.
func (b *inbox) close() []message {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	left := append(b.queue, b.calls...)
	b.queue, b.calls, b.spare = nil, nil, nil
	return left
}

// command is a call of the application that the loop has to process.
type command struct {
	core.Command
	until     awaited             // OpSync, OpCatchUp: what the caller waits for
	fallback  bool                // OpDescriptor: apply only if the application has set none
	abandoned atomic.Bool         // nobody reads reply any more
	resolvers []resolver.Resolver // OpResolvers
	reply     chan response       // has capacity 1; nil: nobody waits
	bulk      *bulk               // the call of AddInfos that it belongs to; nil: none
}

// awaited is what the caller of an OpSync or OpCatchUp waits for, beside its turn.
type awaited uint8

const (
	untilItsTurn         awaited = iota // nothing else
	untilCallbacksReturn                // see Sync
	untilStored                         // see WaitStored
	untilWritten                        // likewise, but refusals of other writes do not matter
	untilJoined                         // see WaitJoined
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
		return fmt.Errorf("%d of %d infos not added, the first: %w", bad, b.size, *b.first.Load())
	}
	return nil
}

// unanswered has the commands that the loop has not answered, by Command.N.
type unanswered map[uint64]*command

// end answers calls, for each of which somebody waits.
func (m unanswered) end(all []*command, r response) {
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
	calls     unanswered
	remaining int // callbacks and watches that have not finished
}

// finish ends the wait for one of them. After the last one, it answers the Sync.
func (s *syncCall) finish() {
	if s.remaining--; s.remaining == 0 {
		s.calls.end([]*command{s.c}, response{})
	}
}
