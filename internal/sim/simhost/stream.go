package simhost

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

const (
	streamWindow = 256 << 10 // maximum number of bytes written but not yet read
	streamChunk  = 32 << 10  // maximum number of bytes in one frame
)

// Stream is a net.Conn between two simulated hosts. Its data travels in frames on a link. Unlike the methods of a
// link, Read and Write act immediately instead of waiting for the World to schedule them, because their callers may
// hold a lock.
type Stream struct {
	c       *conn
	link    int
	side    int
	port    int       // target port of the dial, or 0 if none was given
	changed sync.Cond // signaled on every change; its lock is World.mu, which guards the fields below

	out      []byte // data that has been written but not yet sent
	busy     bool   // a chunk is being sent
	inFlight int    // bytes sent, but not yet read at the other end
	closed   bool   // Close was called

	// writesBegun and writesDone count the calls of Write. They make concurrent calls complete in the order in
	// which they began.
	writesBegun, writesDone int

	reading, writing deadline
}

var _ net.Conn = (*Stream)(nil)

// deadline is a read or write deadline.
type deadline struct {
	at    time.Time // zero if no deadline is set
	timer *time.Timer
}

func (l *deadline) passed() bool { return !l.at.IsZero() && !time.Now().Before(l.at) }

// set sets the deadline, and calls f when it passes.
func (l *deadline) set(t time.Time, f func()) {
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
	if l.at = t; !t.IsZero() {
		l.timer = time.AfterFunc(time.Until(t), f)
	}
}

// startStream turns c into one end of a new stream to the given port. Side 0 is the dialing end, and side 1 the
// accepting end.
func (c *conn) startStream(side, port int) {
	w := c.run.w
	s := &Stream{c: c, link: c.link, side: side, port: port}
	s.changed.L = &w.mu
	c.stream = s
	ends := w.streams[s.link]
	ends[side] = s
	w.streams[s.link] = ends
}

// Stream dials a port on another host. Port 0 reaches the listener that serves all ports.
func (r *Run) Stream(ctx context.Context, to transport.Addr, port int) (*Stream, error) {
	c, err := r.Transport().dial(ctx, to, &port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: Network, Addr: atPort(to, port), Err: err}
	}
	return c.stream, nil
}

// unusable reports whether the process has crashed or halted, or this end of the stream is closed. The caller must
// hold World.mu.
func (s *Stream) unusable() bool { return s.closed || s.c.run.dead }

// push sends the next chunk of buffered data. If the buffer is empty and Close has been called, it closes the link.
// The caller must hold World.mu.
func (s *Stream) push() {
	c := s.c
	if s.busy || c.closed || c.ended || c.run.dead {
		return
	}
	if len(s.out) == 0 {
		if s.closed {
			c.shut()
		}
		return
	}
	n := min(len(s.out), streamChunk)
	chunk := slices.Clone(s.out[:n])
	s.out = slices.Delete(s.out, 0, n)
	s.busy = true
	s.inFlight += n
	c.run.w.transmit(c, chunk)
}

func (s *Stream) onSent() {
	s.busy = false
	s.push()
}

// Write copies all of b into the send buffer, and blocks while the buffer is full. Concurrent writes are not
// interleaved.
func (s *Stream) Write(b []byte) (n int, err error) {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	turn := s.writesBegun
	s.writesBegun++
	for s.writesDone < turn {
		s.wait()
	}
	defer func() {
		if s.writesDone++; s.writesDone < s.writesBegun {
			s.changed.Broadcast()
		}
	}()
	for {
		switch {
		case s.unusable():
			return n, s.fail("write", net.ErrClosed)
		case s.c.broken:
			return n, s.fail("write", syscall.ECONNRESET)
		case s.c.ended:
			return n, s.fail("write", syscall.EPIPE)
		case s.writing.passed():
			return n, s.fail("write", os.ErrDeadlineExceeded)
		case len(b) == 0:
			return n, nil
		}
		if room := min(streamWindow-s.inFlight-len(s.out), len(b)); room > 0 {
			s.out = append(s.out, b[:room]...)
			b, n = b[room:], n+room
			s.push()
			continue
		}
		s.wait()
	}
}

// wait releases World.mu and blocks until the stream changes. The simulation continues in the meantime.
func (s *Stream) wait() {
	w := s.c.run.w
	if w.dueEarly() {
		w.wakeUp()
	}
	s.changed.Wait()
	w.net.Advance(time.Since(w.start))
}

// Read returns received bytes. At the end of the stream it returns io.EOF, or ECONNRESET if the
// link is broken.
func (s *Stream) Read(b []byte) (n int, err error) {
	w, c := s.c.run.w, s.c
	w.lock()
	defer w.unlock()
	for {
		switch {
		case s.unusable():
			return 0, s.fail("read", net.ErrClosed)
		case s.reading.passed():
			return 0, s.fail("read", os.ErrDeadlineExceeded)
		case len(b) == 0:
			return 0, nil
		case len(c.inbox) > 0:
			n = copy(b, c.inbox[0])
			if c.inbox[0] = c.inbox[0][n:]; len(c.inbox[0]) == 0 {
				c.inbox = slices.Delete(c.inbox, 0, 1)
			}
			if far := w.streams[s.link][1-s.side]; far != nil {
				far.inFlight -= n
				far.changed.Broadcast()
			}
			return n, nil
		case c.broken:
			return 0, s.fail("read", syscall.ECONNRESET)
		case c.ended:
			return 0, io.EOF
		}
		s.wait()
	}
}

// Close closes the stream once all buffered data has been sent.
func (s *Stream) Close() error {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	if s.closed {
		return s.fail("close", net.ErrClosed)
	}
	s.closed = true
	s.reading.set(time.Time{}, nil)
	s.writing.set(time.Time{}, nil)
	s.push()
	ends := w.streams[s.link]
	if ends[s.side] = nil; ends[1-s.side] == nil {
		delete(w.streams, s.link)
	} else {
		w.streams[s.link] = ends
	}
	s.changed.Broadcast()
	return nil
}

func (s *Stream) LocalAddr() net.Addr  { return s.addr(Addr(s.c.run.host.id), s.side) }
func (s *Stream) RemoteAddr() net.Addr { return s.addr(s.c.peer, 1-s.side) }

// addr returns the address of one side of the stream. If a port was dialed, the dialing side gets an ephemeral
// port.
func (s *Stream) addr(host transport.Addr, side int) net.Addr {
	const first, count = 49152, 1 << 14 // IANA's range of ephemeral ports
	if side == 0 && s.port != 0 {
		return atPort(host, first+s.link%count)
	}
	return atPort(host, s.port)
}

// atPort returns the address host:port, or host alone if port is 0.
func atPort(host transport.Addr, port int) transport.Addr {
	if port == 0 {
		return host
	}
	return transport.MakeAddr(host.Network(), fmt.Sprintf("%s:%d", host, port))
}

func (s *Stream) SetDeadline(t time.Time) error {
	return s.setDeadline(t, &s.reading, &s.writing)
}

func (s *Stream) SetReadDeadline(t time.Time) error { return s.setDeadline(t, &s.reading) }

func (s *Stream) SetWriteDeadline(t time.Time) error { return s.setDeadline(t, &s.writing) }

func (s *Stream) setDeadline(t time.Time, limits ...*deadline) error {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	if s.unusable() {
		return s.fail("set deadline", net.ErrClosed)
	}
	for _, l := range limits {
		l.set(t, s.wake)
	}
	s.changed.Broadcast()
	return nil
}

// wake makes blocked calls check their conditions again.
func (s *Stream) wake() {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	s.changed.Broadcast()
}

// Keepalive settings. Like a TCP connection in Go by default, a stream probes a peer that has stopped responding.
const (
	keepAlive      = 15 * time.Second
	keepAliveTries = 10
)

// awaitReset simulates the keepalive probes that the other end of s sends after the host of s has crashed silently.
// The other end sees a reset once that host is reachable again, or after the given number of probes.
func (s *Stream) awaitReset(tries int) {
	w := s.c.run.w
	w.net.After(keepAlive, func() {
		far := w.streams[s.link][1-s.side]
		switch {
		case far == nil || far.unusable() || far.c.ended:
			return
		case tries == 0:
			far.c.broken = true
			far.changed.Broadcast()
			return
		case !far.busy:
			far.busy = true
			w.transmit(far.c, nil)
		}
		s.awaitReset(tries - 1)
	})
}

func (s *Stream) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: Network, Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}
