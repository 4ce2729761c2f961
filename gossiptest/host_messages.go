package gossiptest

import (
	"bytes"
	"context"
	"iter"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// Send sends a message to the host with the given Index, as a program sends a datagram. It copies
// the message and returns at once, so it may be called under a lock. A message of more than 4 MiB
// ends the run as a failure.
//
// The message arrives after one latency. It is lost if the other host is down or cut off.
// [fault.Datagrams], [fault.Duplicate] and [fault.Reorder] affect it, and only Reorder changes the
// order of messages from one host to another.
//
// Messages travel on a link, which Send opens when it needs one. So after a host was cut off or down, the
// first messages to it may take up to two DialTimeouts. After a [fault.Silence], the first one is lost.
//
// A host that uses Send or [Host.Receive] must not use [Host.Transport] as well.
func (h *Host) Send(to int, message []byte) {
	if n := h.sim.world.Len(); to < 0 || to >= n {
		h.sim.Fatalf("%v sends to host %d, and there are %d", h, to, n)
	}
	h.checkSize(to, message)
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.out[to]
	if o == nil {
		o = &outbox{host: h, to: to}
		h.sim.world.Locked(func() { h.sim.history.nonGossip = true })
		h.out[to] = o
	}
	o.queue = append(o.queue, queuedMessage{h.sim.Now(), bytes.Clone(message)})
	if !o.busy {
		o.busy = true
		h.run.Go("messages", uint64(to), o.flush)
	}
}

// checkSize ends the run if a message is too large for a link.
func (h *Host) checkSize(to int, message []byte) {
	if n := len(message); n > maxSimFrame {
		h.sim.Fatalf("%v sends %d bytes to %s, and a message may have %d", h, n, simhost.Name(to), maxSimFrame)
	}
}

// Broadcast sends a message to all other hosts of the [Sim], as Send does.
func (h *Host) Broadcast(message []byte) {
	for i := range h.sim.world.Len() {
		if i != h.index {
			h.Send(i, message)
		}
	}
}

// Receive returns the messages that other hosts send to this one, each with the Index of its
// sender. The loop ends when ctx ends, or the host crashes. A message belongs to the caller.
//
//	for from, message := range h.Receive(ctx) {
//		app.merge(from, message)
//	}
//
// While the loop does something else, messages wait. Several loops share the messages.
func (h *Host) Receive(ctx context.Context) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		h.acceptLinks()
		for ctx.Err() == nil {
			select {
			case r := <-h.in:
				if !yield(r.from, r.message) {
					return
				}
			case <-ctx.Done():
			case <-h.run.Context().Done():
				return
			}
		}
	}
}

// messages is the state of a host's Send and Receive.
type messages struct {
	mu     sync.Mutex // guards out, and the queues of its elements
	out    map[int]*outbox
	accept sync.Once
	in     chan receivedMessage
	calls  chan receivedCall
}

func newMessages() *messages {
	return &messages{out: make(map[int]*outbox), in: make(chan receivedMessage), calls: make(chan receivedCall)}
}

type receivedMessage struct {
	from    int
	message []byte
}

type queuedMessage struct {
	at      time.Duration
	message []byte
}

// outbox sends the messages of one host to another.
type outbox struct {
	host  *Host
	to    int
	link  transport.Link // used by flush only
	queue []queuedMessage
	busy  bool // flush is running
}

func (o *outbox) flush() {
	h := o.host
	for {
		h.mu.Lock()
		if len(o.queue) == 0 {
			o.busy = false
			h.mu.Unlock()
			return
		}
		message := o.queue[0].message
		h.mu.Unlock()
		if o.link != nil {
			if o.link.Send(message) == nil {
				h.mu.Lock()
				o.queue = o.queue[1:]
				h.mu.Unlock()
				continue
			}
			_ = o.link.Close() // it has ended already
		}
		begin := h.sim.Now()
		if l, err := h.Transport().Dial(context.Background(), simhost.Addr(o.to)); err == nil {
			o.link = l
		} else {
			o.dropQueued(begin)
		}
	}
}

// lose drops the messages that were sent before a dial that has failed. Later ones are worth another dial.
func (o *outbox) dropQueued(dialed time.Duration) {
	h, n := o.host, 0
	h.mu.Lock()
	for n < len(o.queue) && o.queue[n].at <= dialed {
		n++
	}
	lost := o.queue[:n:n]
	o.queue = o.queue[n:]
	h.mu.Unlock()
	h.sim.world.Locked(func() {
		for _, q := range lost {
			h.sim.history.record(simhost.FrameEvent{At: h.sim.Now(), From: h.index, To: o.to, Frame: q.message, Fate: "no answer"})
		}
	})
}

// acceptLinks starts acceptMessages, once.
func (h *Host) acceptLinks() {
	h.accept.Do(func() { h.run.Go("accept messages", 0, h.acceptMessages) })
}

// acceptMessages accepts the links on which other hosts send messages, until the run ends.
func (h *Host) acceptMessages() {
	tr := h.Transport()
	for n := uint64(1); ; n++ {
		l, err := tr.Accept()
		if err != nil {
			return
		}
		h.run.Go("receive messages", n, func() { h.receiveFrom(l) })
	}
}

// receiveFrom passes on what arrives on a link until it ends. Of a call, it passes on the link as well.
func (h *Host) receiveFrom(l transport.Link) {
	defer l.Close()
	from, _ := strconv.Atoi(strings.TrimPrefix(l.Peer().Addr.String(), "n"))
	for {
		frame, err := l.Recv()
		if err != nil {
			return
		}
		m, in, calls := receivedMessage{from, bytes.Clone(frame)}, h.in, h.calls
		if _, ok := h.sim.calls.Load(linkOf(l)); ok {
			in = nil
		} else {
			calls = nil
		}
		select {
		case in <- m:
		case calls <- receivedCall{m, l}:
		case <-h.run.Context().Done():
			return
		}
	}
}
