package gossiptest

import (
	"bytes"
	"context"
	"iter"
	"net/netip"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// Send sends a datagram to the host with the given index. It copies the message and returns immediately, so it may be
// called while holding a lock. If the message is larger than 4 MiB, the test fails and the run ends.
//
// The message arrives after the network's one-way latency. It is lost if the other host is down or unreachable. It
// is subject to [fault.Datagrams], [fault.Duplicate] and [fault.Reorder]. Without Reorder, messages from one host
// to another arrive in order.
//
// Messages travel over a link that Send opens on demand. After a host has been unreachable or down, the first
// messages to it can therefore take up to twice the DialTimeout of the [NetworkModel]. After a [fault.Silence], the
// first message is lost.
//
// A host that uses Send or [Host.Receive] may also use [Host.Listen], but not [Host.Transport].
func (h *Host) Send(to int, message []byte) {
	if n := h.sim.world.Len(); to < 0 || to >= n {
		h.sim.Fatalf("%v sent a message to host %d, but there are only %d hosts", h, to, n)
	}
	h.checkSize(to, message)
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.outboxes[to]
	if o == nil {
		o = &outbox{host: h, to: to}
		h.sim.world.Locked(func() { h.sim.history.NonGossip = true })
		h.outboxes[to] = o
	}
	o.queue = append(o.queue, queuedMessage{h.sim.Now(), bytes.Clone(message)})
	if !o.busy {
		o.busy = true
		h.run.Go("messages", uint64(to), o.sendQueued)
	}
}

// checkSize fails the test and ends the run if the message is too large for a link.
func (h *Host) checkSize(to int, message []byte) {
	if n := len(message); n > maxSimFrame {
		h.sim.Fatalf("%v sent %d bytes to %s, but the maximum message size is %d", h, n, simhost.Name(to), maxSimFrame)
	}
}

// Broadcast calls [Host.Send] for every other host in the [Sim].
func (h *Host) Broadcast(message []byte) {
	for i := range h.sim.world.Len() {
		if i != h.index {
			h.Send(i, message)
		}
	}
}

// Receive returns an iterator over the messages sent to this host, each with the index of its sender. The iteration
// ends when ctx is done or the host crashes. The caller may keep and modify each message.
//
//	for from, message := range h.Receive(ctx) {
//		app.merge(from, message)
//	}
//
// Messages are queued while the loop body runs. If several loops run concurrently, each message goes to one of
// them.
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

// messageState is a host's state for Send, Receive and Serve.
type messageState struct {
	mu       sync.Mutex // guards outboxes and each outbox's queue and busy fields
	outboxes map[int]*outbox
	accept   sync.Once
	in       chan receivedMessage
	calls    chan receivedCall
}

func newMessages() *messageState {
	return &messageState{outboxes: make(map[int]*outbox), in: make(chan receivedMessage), calls: make(chan receivedCall)}
}

type receivedMessage struct {
	from     int
	message  []byte
	loopback netip.Addr // the sender's address if the message is a datagram on loopback; otherwise zero
}

type queuedMessage struct {
	at      time.Duration
	message []byte
}

// An outbox queues the messages from one host to another and sends them in order.
type outbox struct {
	host  *Host
	to    int
	link  transport.Link // accessed only by sendQueued
	queue []queuedMessage
	busy  bool // whether a goroutine is running sendQueued
}

func (o *outbox) sendQueued() {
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
			_ = o.link.Close() // Send failed, so the link is already down
		}
		begin := h.sim.Now()
		if l, err := h.run.Transport().Dial(context.Background(), simhost.Addr(o.to)); err == nil {
			o.link = l
		} else {
			o.dropQueued(begin)
		}
	}
}

// dropQueued is called after a dial has failed. It drops the messages that were already queued at dialStart. Messages
// queued later stay in the queue and trigger another dial.
func (o *outbox) dropQueued(dialStart time.Duration) {
	h, n := o.host, 0
	h.mu.Lock()
	for n < len(o.queue) && o.queue[n].at <= dialStart {
		n++
	}
	lost := o.queue[:n:n]
	o.queue = o.queue[n:]
	h.mu.Unlock()
	h.sim.world.Locked(func() {
		for _, q := range lost {
			h.sim.history.Record(simhost.FrameEvent{At: h.sim.Now(), From: h.index, To: o.to, Frame: q.message, Fate: "no answer"})
		}
	})
}

// acceptLinks starts acceptMessages if it is not running yet.
func (h *Host) acceptLinks() {
	h.run.NoteServing()
	h.accept.Do(func() { h.run.Go("accept messages", 0, h.acceptMessages) })
}

// acceptMessages accepts the links that other hosts open for messages and calls, until this host crashes or stops.
func (h *Host) acceptMessages() {
	tr := h.run.Transport()
	for n := uint64(1); ; n++ {
		l, err := tr.Accept()
		if err != nil {
			return
		}
		h.run.Go("receive messages", n, func() { h.receiveFrom(l) })
	}
}

// receiveFrom forwards the frames that arrive on l until l closes: requests from Call go to Serve, and all other
// frames go to Receive.
func (h *Host) receiveFrom(l transport.Link) {
	defer l.Close()
	from := l.(interface{ PeerHost() int }).PeerHost()
	for {
		frame, err := l.Recv()
		if err != nil {
			return
		}
		m, in, calls := receivedMessage{from: from, message: bytes.Clone(frame)}, h.in, h.calls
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
