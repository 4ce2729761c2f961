package gossip

import (
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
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

// maxReusedBatch is the largest capacity of a batch whose memory is reused.
const maxReusedBatch = 128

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
	if cap(batch) <= maxReusedBatch {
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
