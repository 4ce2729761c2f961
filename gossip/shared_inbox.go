package gossip

import (
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Message kinds that are handled by the loop itself. The values start above those of the core's input kinds.
const (
	inCall     core.Kind = 100 + iota // run the func() in body on the loop
	inReport                          // log the *nodelog.Event in body, which is about the peer of link if that is set
	inMaintain                        // let the extensions update their entries
	inQuery                           // run the func(*loop) in body on the loop
	inLinked                          // a link was opened; body is its *dialing, or nil for an incoming link
	inRoute                           // the peer of a link has sent the wire.Route in body

	// The remaining kinds come from the application. They are handled in the order in which they were queued.
	inCommand    // process the *command in body
	inRegister   // register the *watches.Watch in body
	inUnregister // unregister the *watches.Watch in body
	inStop       // the context passed to Run is done
	inDrain      // all writes are processed; wait for the peers to confirm them
)

// A message is an event for the loop to handle. It is passed by value, so it should stay small.
type message struct {
	kind   core.Kind
	reason wire.Refusal
	link   *link
	body   any
}

// inbox is the event loop's message queue. Any goroutine may put messages; only the loop takes them.
//
// API calls have a separate queue, from which each batch takes only a limited number. Otherwise, frames could wait
// behind thousands of calls, and healthy links would time out.
//
// The method put never blocks, so it is safe to call while holding any lock. The queue is still bounded, because
// each producer limits itself: a link has at most maxQueuedFrames frames queued, a finished goroutine sends one
// message, and Gossip.enqueue limits the number of commands.
type inbox struct {
	wake   chan struct{} // holds a token whenever messages are queued
	mu     sync.Mutex    // guards the fields below
	queue  []message
	calls  []message // messages from the application; all others are in queue
	spare  []message // the previous batch, kept to reuse its memory
	closed bool
}

// maxReusedBatch is the maximum capacity of a batch whose memory is reused.
const maxReusedBatch = 128

// maxCallsPerBatch is the maximum number of API calls in one batch.
const maxCallsPerBatch = 64

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

// put queues m. It returns false if the inbox is closed.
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

	// If the inbox was empty before this message, wake the event loop. The channel is empty in that case, so the
	// send cannot block.
	if len(b.queue)+len(b.calls) == 1 {
		b.wake <- struct{}{}
	}
	return true
}

// call queues f to run on the loop. f is dropped if the loop has exited.
func (b *inbox) call(f func()) { b.put(message{kind: inCall, body: f}) }

// take blocks until messages are queued, and returns the next batch. The batch is valid until the next call of
// take.
func (b *inbox) take() []message {
	<-b.wake
	b.mu.Lock()
	defer b.mu.Unlock()

	n := min(len(b.calls), maxCallsPerBatch)
	batch := append(b.queue, b.calls[:n]...)
	clear(b.calls[:n])
	b.calls = b.calls[n:]
	if len(b.calls) == 0 {
		b.calls = nil
	} else {
		b.wake <- struct{}{}
	}

	clear(b.spare) // let the contents of the previous batch be garbage-collected
	b.queue = b.spare[:0]
	b.spare = nil
	if cap(batch) <= maxReusedBatch {
		b.spare = batch
	}
	return batch
}

// close makes all further calls of put fail, and returns the messages that are still queued.
func (b *inbox) close() []message {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	left := append(b.queue, b.calls...)
	b.queue = nil
	b.calls = nil
	b.spare = nil
	return left
}

// queryLoop runs f on the event loop, between two steps, and returns its result. It returns the zero value if the node
// is not running. The argument subject describes the query to a simulation.
func queryLoop[T any](g *Gossip, subject string, f func(*loop) T) (result T) {
	if !g.snapshot.Load().running {
		return result
	}
	reply := make(chan T, 1)
	defer g.gate("query" + g.ticket())
	g.post("query", subject, "", func() { g.inbox.put(message{kind: inQuery, body: func(l *loop) { reply <- f(l) }}) })
	select {
	case result = <-reply:
	case <-g.stopped:
	}
	return result
}
