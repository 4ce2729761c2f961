package calls

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/calls/internal/flow"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// frameCost approximates the size of a frame without its method and payload, in bytes.
const frameCost = 24

// A lane is the state of one method on one connection. It exists while the method has calls in progress there.
type lane struct {
	method string
	calls  int // number of calls or jobs that refer to the lane

	// Payloads of up to flow.MinPart bytes have their own queue, so that they can overtake the method's longer ones.
	short, long queue

	// The peer sends the long payloads of a method one after the other, so at most one is incomplete.
	arriving assembly

	pace pace // only on a dialed connection
}

// A queue holds messages that are sent in order. The queues of a connection get equal shares of its bytes, by
// start-time fair queuing. This is rule K11 in DESIGN.md.
type queue struct {
	messages []*message
	served   uint64 // the queue's position in the connection's virtual time, in bytes; the lowest is next
}

// precedes reports whether q has its turn before other. Neither may be empty. Busy queues are often at the same position,
// so the shorter payload wins a tie: a small call would otherwise wait for a part from each of them.
func (q *queue) precedes(other *queue) bool {
	if q.served != other.served {
		return q.served < other.served
	}
	return len(q.messages[0].Payload) < len(other.messages[0].Payload)
}

// A message is a request or a response that is waiting for the writer.
type message struct {
	wire.Call        // has the whole payload; the ID of a request is 0 until its first frame is taken
	taken     int    // bytes of the payload that the writer has taken
	queue     *queue // nil unless the message is queued

	call *call // set for a request
	job  *job  // set for a response
}

// join returns the lane of a method, and counts one more call in it.
func (c *conn) join(method string) *lane {
	l := c.lanes[method]
	if l == nil {
		l, c.spare = c.spare, nil
		if l == nil {
			l = new(lane)
		}
		l.method, c.lanes[method] = method, l
	}
	l.calls++
	return l
}

// leave removes the call with the given ID from l.
func (c *conn) leave(l *lane, id uint64) {
	if l.arriving.id == id {
		l.arriving = assembly{}
	}
	l.calls--
	if l.calls > 0 {
		return
	}
	delete(c.lanes, l.method)
	if l.pace.stopTimer != nil {
		l.pace.stop() // the timer may have fired, so the lane cannot be reused
		return
	}
	*l = lane{short: queue{messages: l.short.messages}}
	c.spare = l
}

// enqueue queues m in l. The payload of m must not change until m has been dequeued.
func (c *conn) enqueue(l *lane, m *message) {
	q := &l.long
	if len(m.Payload) <= flow.MinPart {
		q = &l.short
	}
	if len(q.messages) == 0 {
		q.served = max(q.served, c.served) // a queue earns no credit while it is empty
		c.ready = append(c.ready, q)
	}
	m.queue, q.messages = q, append(q.messages, m)
	c.wakeWriter()
}

// dequeue removes m from its queue, if it is in one, and lets go of its payload.
func (c *conn) dequeue(m *message) {
	q := m.queue
	m.queue, m.Payload = nil, nil
	if q == nil {
		return
	}
	if i := slices.Index(q.messages, m); i == 0 && len(q.messages) > 1 { // the common case, which need not move the rest
		q.messages[0], q.messages = nil, q.messages[1:]
	} else {
		q.messages = slices.Delete(q.messages, i, i+1)
	}
	if len(q.messages) == 0 {
		c.ready = slices.DeleteFunc(c.ready, func(other *queue) bool { return other == q })
	}
	c.wakeWriter() // m may have been keeping others waiting
}

// nextMessage returns the message whose turn it is, or nil if none may be sent now.
func (c *conn) nextMessage() *message {
	var next *queue
	for _, q := range c.ready {
		if m := q.messages[0]; (next == nil || q.precedes(next)) && (m.ID != 0 || c.mayStart(m.call)) {
			next = q
		}
	}
	// No other queue gets the turn if the window is full, because short payloads could then starve long ones.
	if next == nil || !c.window.Allows(len(next.messages[0].Payload)) {
		return nil
	}
	return next.messages[0]
}

// takeFrame returns the next frame of m. The frame shares memory with the payload of m.
func (c *conn) takeFrame(m *message) wire.Call {
	if m.ID == 0 {
		c.startRequest(m.call)
	}
	f, rest := m.Call, m.Payload[m.taken:]
	if m.taken > 0 {
		f = wire.Call{ID: m.ID, Kind: m.Kind, Offset: uint64(m.taken)}
	}
	f.Payload = rest
	if len(rest) > c.window.PartSize() {
		f.Payload = rest[:c.window.PartSize()]
		if m.taken == 0 {
			f.Size = uint64(len(rest))
		}
	}
	cost := frameCost + len(f.Method) + len(f.Payload)
	c.window.Add(cost)
	c.served = max(c.served, m.queue.served)
	m.queue.served = c.served + uint64(cost)
	m.taken += len(f.Payload)
	switch {
	case m.taken < len(m.Payload):
	case m.call != nil:
		m.call.sent = true
		c.dequeue(m)
	default:
		c.endJob(m.job)
	}
	return f
}
