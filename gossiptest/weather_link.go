package gossiptest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// maxInFlight is the maximum number of frames in flight in one direction of a link. At this limit, Send blocks.
const maxInFlight = 64

// wrappedLink is a link that was dialed through a wrapped transport. It pairs the real link with a link in the
// simulated network. Outgoing frames cross the simulated link before they are sent on the real link, and incoming
// frames cross it after they have been received.
//
// The near end of the simulated link belongs to the dialer. The far end stands in for the peer, and is connected to
// the real link. Weather.mu guards all fields.
type wrappedLink struct {
	w          *Weather
	from       *wrappedTransport
	inner      transport.Link // the real link; nil until the real dial has succeeded
	closeInner bool           // whether to close the real link as soon as the dial returns it
	number     int            // number of the simulated link
	out, in    path
	sending    *path     // the direction of the call to transmit that is in progress, or nil
	changed    sync.Cond // signaled whenever a field changes

	open    bool // the far (peer's) end has accepted the simulated link
	farDown bool // the far end of the simulated link is down
	hungUp  bool // hangUp has closed the far end
	closed  bool // Close was called
	ended   bool // the near (dialer's) end went down without a call to Close
	cause   error
	// sendErr is the error with which the real link rejected a frame. Send returns it immediately, whereas Recv
	// first returns the frames that were received earlier.
	sendErr error

	inbox     [][]byte // frames that have reached the near end and are waiting for Recv
	outbox    [][]byte // frames that have reached the far end and are waiting to be sent on the real link
	pumping   bool     // a sendOutbox goroutine is running
	bypassing bool     // Send is writing directly to the real link
}

// path is one direction of a link.
type path struct {
	host     int // index of the sending node
	id       simnet.ID
	to       int
	busy     bool // a frame is being sent
	inFlight int  // number of frames in flight, including those in outbox
}

func newWrappedLink(d *wrappedDial, id simnet.ID) *wrappedLink {
	l := &wrappedLink{w: d.from.w, from: d.from, out: path{host: d.from.node, id: id, to: d.to}, in: path{host: d.to, to: d.from.node}}
	l.changed.L = &l.w.mu
	d.from.links = append(d.from.links, l)
	return l
}

func (l *wrappedLink) isNear(host int, id simnet.ID) bool {
	return host == l.out.host && id == l.out.id
}

func (l *wrappedLink) path(host int, id simnet.ID) *path {
	if l.isNear(host, id) {
		return &l.out
	}
	return &l.in
}

func (l *wrappedLink) setInner(inner transport.Link) {
	l.inner = inner
	if l.closeInner {
		l.shutInner()
	}
	go l.pump(inner)
}

func (l *wrappedLink) shutInner() {
	l.closeInner = true
	if inner := l.inner; inner != nil {
		l.w.afterUnlock = append(l.w.afterUnlock, func() { _ = inner.Close() })
	}
}

func (l *wrappedLink) Peer() transport.Peer { return l.inner.Peer() }

func (l *wrappedLink) Unwrap() transport.Link { return l.inner }

func (l *wrappedLink) over() bool { return l.closed || l.ended }

// wait blocks until a field of l changes. If functions are queued in Weather.afterUnlock, wait runs them and
// returns without blocking, so the caller must check its condition in a loop.
func (l *wrappedLink) wait() {
	w := l.w
	w.arm()
	if len(w.afterUnlock) > 0 {
		w.unlock()
		w.lock()
		return
	}
	l.changed.Wait()
}

// canBypass reports whether frames in direction p may skip the simulated network. They may if no fault or delay
// applies and no earlier frame is still in flight.
func (l *wrappedLink) canBypass(p *path) bool { return l.w.inactive() && l.open && p.inFlight == 0 }

// transmit sends a frame through the simulated network.
func (l *wrappedLink) transmit(p *path, frame []byte) {
	drop, late := l.w.rules.apply(p.host, p.to, frame)
	p.busy = true
	p.inFlight++
	l.sending = p
	l.w.net.SendLate(p.host, p.id, frame, late, drop)
	l.sending = nil
	l.w.run()
}

func (l *wrappedLink) Send(frame []byte) error {
	w := l.w
	w.lock()
	for !l.over() && l.sendErr == nil && (l.out.busy || l.out.inFlight >= maxInFlight) {
		l.wait()
	}
	switch {
	case l.over():
		defer w.unlock()
		return l.endError("send to")
	case l.sendErr != nil:
		defer w.unlock()
		return l.sendErr
	}
	if l.canBypass(&l.out) {
		w.net.SkipFrame(l.out.host, l.out.id)
		l.bypassing = true
		w.unlock()
		err := l.inner.Send(frame)
		w.lock()
		l.bypassing = false
		w.unlock()
		return err
	}
	defer w.unlock()
	l.transmit(&l.out, frame)
	for !l.over() && l.out.busy {
		l.wait()
	}
	return nil
}

func (l *wrappedLink) Recv() ([]byte, error) {
	w := l.w
	w.lock()
	defer w.unlock()
	for !l.over() && len(l.inbox) == 0 {
		l.wait()
	}
	if l.closed || len(l.inbox) == 0 {
		return nil, l.endError("recv from")
	}
	frame := l.inbox[0]
	l.inbox = slices.Delete(l.inbox, 0, 1)
	l.changed.Broadcast()
	return frame, nil
}

func (l *wrappedLink) endError(operation string) error {
	if l.closed || l.cause == nil {
		return fmt.Errorf("%s %s: %w", operation, l.inner.Peer().Addr, transport.ErrClosed)
	}
	return l.cause
}

func (l *wrappedLink) frameDone(p *path) {
	p.inFlight = max(p.inFlight-1, 0) // a duplicated frame is reported twice, so do not go below zero
	l.changed.Broadcast()
}

func (l *wrappedLink) Close() error {
	l.w.lock()
	defer l.w.unlock()
	l.close()
	return nil
}

func (l *wrappedLink) close() {
	if l.closed {
		return
	}
	l.closed, l.inbox = true, nil
	l.from.links = slices.DeleteFunc(l.from.links, func(other *wrappedLink) bool { return other == l })
	if !l.ended {
		l.w.net.Close(l.out.host, l.out.id)
	}
	// Normally onFarDown closes the real link, once the close has crossed the simulated network. Close it now if a
	// Send is blocked on it, or if the simulated link is not up and so cannot deliver the close.
	if l.bypassing || !l.open || l.ended {
		l.shutInner()
	}
	l.changed.Broadcast()
}

// pump receives frames from the real link and forwards them through the simulated network, until the real link
// fails.
func (l *wrappedLink) pump(inner transport.Link) {
	w := l.w
	for {
		frame, err := inner.Recv()
		w.lock()
		for !l.over() && !l.farDown && (!l.open || l.in.busy || l.in.inFlight+len(l.inbox) >= maxInFlight) {
			l.wait()
		}
		switch {
		case l.over() || l.farDown || l.hungUp:
		case err != nil:
			l.hangUp(err)
		default:
			frame = bytes.Clone(frame) // the next Recv may reuse the slice
			if l.canBypass(&l.in) {
				w.net.SkipFrame(l.in.host, l.in.id)
				l.arrivedNear(frame)
			} else {
				l.transmit(&l.in, frame)
			}
		}
		w.unlock()
		if err != nil {
			return
		}
	}
}

// hangUp closes the peer's end of the simulated link. Once the close reaches the dialer's end, Send and Recv return
// the given error.
func (l *wrappedLink) hangUp(cause error) {
	l.cause, l.hungUp = cause, true
	l.w.net.Close(l.in.host, l.in.id)
}

// arrivedNear handles an incoming frame that has crossed the simulated link. It queues the frame for Recv.
func (l *wrappedLink) arrivedNear(frame []byte) {
	l.inbox = append(l.inbox, frame)
	l.changed.Broadcast()
}

// arrivedFar handles an outgoing frame that has crossed the simulated link. It queues the frame for sending on the
// real link.
func (l *wrappedLink) arrivedFar(frame []byte) {
	l.outbox = append(l.outbox, frame)
	if !l.pumping {
		l.pumping = true
		go l.sendOutbox()
	}
}

// sendOutbox sends the frames in outbox on the real link.
func (l *wrappedLink) sendOutbox() {
	w := l.w
	w.lock()
	defer w.unlock()
	for len(l.outbox) > 0 && !l.farDown {
		frame := l.outbox[0]
		l.outbox = slices.Delete(l.outbox, 0, 1)
		w.unlock()
		err := l.inner.Send(frame)
		w.lock()
		l.frameDone(&l.out)
		switch {
		case err == nil:
		case !errors.Is(err, transport.ErrFrameTooLarge):
			l.sendErr = err
		case !l.farDown && !l.hungUp:
			l.hangUp(fmt.Errorf("%w: send of a delayed frame failed: %w", transport.ErrClosed, err))
		}
	}
	l.pumping = false
}

// onLost records that the simulated network has dropped a frame. The argument is the index of the node that sent
// it.
func (l *wrappedLink) onLost(from int) {
	p := l.sending
	if p == nil {
		p = &l.in
		if from == l.out.host {
			p = &l.out
		}
	}
	l.frameDone(p)
}

// onNearDown is called when the dialer's end of the simulated link goes down.
func (l *wrappedLink) onNearDown() {
	if !l.closed {
		l.ended = true
		l.shutInner()
	}
	l.release()
}

// onFarDown is called when the peer's end of the simulated link goes down.
func (l *wrappedLink) onFarDown() {
	l.farDown = true
	l.shutInner()
	l.release()
}

func (l *wrappedLink) release() {
	l.changed.Broadcast()
	if l.over() && l.farDown {
		delete(l.w.links, l.number)
	}
}
