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

// maxFlight is the number of frames that may be in flight in one direction of a link before Send blocks.
const maxFlight = 64

// wrappedLink is the dialling end of a link that was dialled through a wrapped transport. It consists of the
// real link and one in the simulated network. Frames cross the simulated link before they are sent on the
// real one, and after they are received from it. Weather.mu guards its fields.
type wrappedLink struct {
	w          *Weather
	from       *wrapped
	inner      transport.Link // nil until Dial has succeeded
	closeInner bool           // close inner as soon as it is set
	number     int            // number of the simulated link
	out, in    path
	sending    *path     // path on which transmit is sending a frame
	changed    sync.Cond // signals any change

	open       bool // the simulated link has reached the other end
	endedThere bool // the simulated link has ended at the other end
	hungUp     bool // hangUp was called
	closed     bool // closed at this end by Close
	ended      bool // ended at this end for another reason
	cause      error
	// error of the real link when it refused a frame; pump will learn of its end after the frames
	// received before
	sendErr error

	inbox     [][]byte // frames that have arrived at this end
	outbox    [][]byte // frames that have arrived at the other end, to be sent on the real link
	pumping   bool     // sendOutbox is running
	bypassing bool     // a Send bypasses the simulated network
}

// path is one direction of a link.
type path struct {
	host   int // the sender
	id     simnet.ID
	to     int
	busy   bool // a frame is being sent
	flight int  // number of frames in flight, including those in outbox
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

func (l *wrappedLink) over() bool { return l.closed || l.ended }

// wait executes everything that is due, or blocks until something changes.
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

// canBypass reports whether frames can bypass the simulated network. A link that has lost a frame
// never can again.
func (l *wrappedLink) canBypass(p *path) bool { return l.w.inactive() && l.open && p.flight == 0 }

// transmit sends a frame through the simulated network.
func (l *wrappedLink) transmit(p *path, frame []byte) {
	drop, late := l.w.rules.apply(p.host, p.to, frame)
	p.busy = true
	p.flight++
	l.sending = p
	l.w.net.SendLate(p.host, p.id, frame, late, drop)
	l.sending = nil
	l.w.run()
}

func (l *wrappedLink) Send(frame []byte) error {
	w := l.w
	w.lock()
	for !l.over() && l.sendErr == nil && (l.out.busy || l.out.flight >= maxFlight) {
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
	p.flight = max(p.flight-1, 0) // a duplicated frame is counted twice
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
	if l.bypassing || !l.open || l.ended { // a Send is blocked, or the other end will not report the end
		l.shutInner()
	}
	l.changed.Broadcast()
}

// pump sends received frames through the simulated network until the real link has ended.
func (l *wrappedLink) pump(inner transport.Link) {
	w := l.w
	for {
		frame, err := inner.Recv()
		w.lock()
		for !l.over() && !l.endedThere && (!l.open || l.in.busy || l.in.flight+len(l.inbox) >= maxFlight) {
			l.wait()
		}
		switch {
		case l.over() || l.endedThere || l.hungUp:
		case err != nil:
			l.hangUp(err)
		default:
			frame = bytes.Clone(frame) // the next Recv may reuse the slice
			if l.canBypass(&l.in) {
				w.net.SkipFrame(l.in.host, l.in.id)
				l.arrivedHere(frame)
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

// hangUp ends the simulated link from the other end.
func (l *wrappedLink) hangUp(cause error) {
	l.cause, l.hungUp = cause, true
	l.w.net.Close(l.in.host, l.in.id)
}

// arrivedHere adds a frame that has arrived at this end.
func (l *wrappedLink) arrivedHere(frame []byte) {
	l.inbox = append(l.inbox, frame)
	l.changed.Broadcast()
}

// arrivedThere adds a frame that has crossed the simulated network to the other end.
func (l *wrappedLink) arrivedThere(frame []byte) {
	l.outbox = append(l.outbox, frame)
	if !l.pumping {
		l.pumping = true
		go l.sendOutbox()
	}
}

// sendOutbox sends these frames on the real link.
func (l *wrappedLink) sendOutbox() {
	w := l.w
	w.lock()
	defer w.unlock()
	for len(l.outbox) > 0 && !l.endedThere {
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
		case !l.endedThere && !l.hungUp:
			l.hangUp(fmt.Errorf("%w: a frame that was delayed: %w", transport.ErrClosed, err))
		}
	}
	l.pumping = false
}

// onLost records that a frame will not arrive.
func (l *wrappedLink) onLost(from int) {
	p := l.sending
	if p == nil {
		if p = &l.in; from == l.out.host {
			p = &l.out
		}
	}
	l.frameDone(p)
}

// onEndHere handles the end of the simulated link at this end.
func (l *wrappedLink) onEndHere() {
	if !l.closed {
		l.ended = true
		l.shutInner()
	}
	l.release()
}

// onEndThere handles the end of the simulated link at the other end.
func (l *wrappedLink) onEndThere() {
	l.endedThere = true
	l.shutInner()
	l.release()
}

func (l *wrappedLink) release() {
	l.changed.Broadcast()
	if l.over() && l.endedThere {
		delete(l.w.links, l.number)
	}
}
