package simhost

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// These are the defaults of World.SetStreamSizes.
const (
	streamWindow = 256 << 10
	streamChunk  = 32 << 10
)

// SetStreamSizes sets the maximum number of bytes that a stream has written and its peer has not read, and the maximum number of
// bytes in one of its frames. Zero selects the default.
func (w *World) SetStreamSizes(window, chunk int) {
	w.Locked(func() { w.streamWindow, w.streamChunk = window, chunk })
}

// Stream is a net.Conn between two simulated hosts. Its data travels in frames on a link. Unlike the methods of a
// link, Read and Write act immediately instead of waiting for the World to schedule them, because their callers may
// hold a lock.
type Stream struct {
	hasIP bool // the addresses are of type *net.TCPAddr, because the stream is on loopback or was strict when it was opened

	c       *conn
	link    int
	side    int
	peer    int       // the host at the other end
	target  Target    // what was dialed
	changed sync.Cond // signaled on every change; its lock is World.mu, which guards the fields below

	far    *Stream // the other end; nil until the stream has been accepted
	out    []byte  // data that has been written but not yet sent
	busy   bool    // a chunk is being sent
	corked bool    // a task is scheduled to send the buffered data

	// These fields count bytes since the stream was opened. The inbox of c holds received-read bytes.
	sent, received, read int

	closed      bool // Close was called
	readClosed  bool // CloseRead was called
	writeClosed bool // CloseWrite was called
	noLinger    bool // Close resets the connection; see SetLinger
	finSent     bool // the end of the data has been sent, after CloseWrite
	finReceived bool // the end of the peer's data has arrived
	resetSeen   bool // a call has returned ECONNRESET
	rejected    bool // the closed peer has answered data with a reset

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
	l.at = t
	if !t.IsZero() {
		l.timer = time.AfterFunc(time.Until(t), f)
	}
}

// startStream turns c into one end of a new stream. Side 0 is the dialing end, and side 1 the accepting end.
func (c *conn) startStream(side int, t Target) *Stream {
	w := c.run.w
	way, _ := w.net.Direction(c.run.host.id, c.id)
	c.stream = &Stream{c: c, link: c.link, side: side, peer: way.To, target: t}
	c.stream.hasIP = c.stream.strict() || t.Loopback.IsValid()
	c.stream.changed.L = &w.mu
	return c.stream
}

// Stream dials a host. Its error wraps ECONNREFUSED, ETIMEDOUT, EHOSTUNREACH or the error of ctx, unless the run
// has crashed.
func (r *Run) Stream(ctx context.Context, to transport.Addr, t Target) (*Stream, error) {
	c, err := r.Transport().dial(ctx, to, &t)
	if err == nil && c == nil { // the link went down before this goroutine resumed
		err = syscall.ECONNRESET
	}
	if err != nil {
		var addr net.Addr = to
		r.w.Locked(func() {
			if host, ok := r.w.hostAt(to); ok {
				addr = streamAddr(host, t.ip(host), t.Port)
			}
		})
		return nil, &net.OpError{Op: "dial", Net: addr.Network(), Addr: addr, Err: err}
	}
	return c.stream, nil
}

// unusable reports whether the process has crashed or halted, or this end of the stream is closed. The caller must
// hold World.mu.
func (s *Stream) unusable() bool { return s.closed || s.c.run.dead }

// push sends the next chunk of buffered data. If the buffer is empty and Close has been called, it closes the link;
// after CloseWrite, it sends an empty chunk. The caller must hold World.mu.
func (s *Stream) push() {
	c := s.c
	if s.busy || s.corked || c.closed || c.ended || c.run.dead {
		return
	}
	if len(s.out) == 0 {
		if s.closed {
			c.shut()
		} else if s.writeClosed && !s.finSent {
			s.busy, s.finSent = true, true
			c.run.w.transmit(c, nil)
		}
		return
	}
	n := s.shorten(min(len(s.out), cmp.Or(c.run.w.streamChunk, streamChunk)), saltSplit, s.sent)
	chunk := s.out[:n:n] // later writes only append, so they never change these bytes
	s.out = s.out[n:]
	s.busy = true
	s.sent += n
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
		s.writesDone++
		if s.writesDone < s.writesBegun {
			s.changed.Broadcast()
		}
	}()
	for {
		switch {
		case s.unusable():
			return n, s.fail("write", net.ErrClosed)
		case s.c.broken && !s.finReceived:
			return n, s.reset("write", s.fail("write", syscall.EPIPE))
		case s.c.broken, s.writeClosed, s.rejected, s.c.ended && !s.strict():
			return n, s.fail("write", syscall.EPIPE)
		case s.writing.passed():
			return n, s.fail("write", os.ErrDeadlineExceeded)
		case len(b) == 0:
			return n, nil
		}
		// With small chunks, wait for room for a whole one. Otherwise each short read would split the later chunks further.
		window := cmp.Or(w.streamWindow, streamWindow)
		if room := min(window-s.unread(), len(b)); room > 0 && room >= min(len(b), w.streamChunk, window) {
			s.out = append(s.out, b[:room]...)
			b, n = b[room:], n+room
			if s.c.ended {
				s.lose()
			} else {
				s.flush()
			}
			continue
		}
		if s.c.ended { // the buffer was full when the peer closed
			s.lose()
		}
		s.wait()
	}
}

// unread returns the number of bytes that have been written but not yet read at the other end.
func (s *Stream) unread() int {
	n := len(s.out) + s.sent
	if s.far != nil {
		n -= s.far.read
	}
	return n
}

// wait releases World.mu and blocks until the stream changes. The simulation continues in the meantime.
func (s *Stream) wait() { s.c.run.w.waitFor(&s.changed) }

// waitFor waits for a condition variable whose lock is w.mu.
func (w *World) waitFor(changed *sync.Cond) {
	if w.dueEarly() {
		w.wakeUp()
	}
	changed.Wait()
	w.net.Advance(w.Now())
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
			return s.take(b), nil
		case s.finReceived || s.readClosed:
			return 0, io.EOF
		case c.broken:
			return 0, s.reset("read", io.EOF)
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
	s.abortIfUnread()
	s.push()
	s.changed.Broadcast()
	return nil
}

func (s *Stream) LocalAddr() net.Addr  { return s.addr(s.c.run.host.id, s.side) }
func (s *Stream) RemoteAddr() net.Addr { return s.addr(s.peer, 1-s.side) }

// addr returns the address of one side of the stream. If a port was dialed, the dialing side gets an ephemeral
// port.
func (s *Stream) addr(host, side int) net.Addr {
	port := s.target.Port
	if side == 0 && port != 0 {
		port = firstEphemeral + s.link%ephemeralPorts
	}
	name := Addr(host)
	if port != 0 && !s.hasIP {
		return transport.MakeAddr(name.Network(), fmt.Sprintf("%s:%d", name, port))
	}
	return streamAddr(host, s.target.ip(host), port)
}

// streamAddr returns a *net.TCPAddr, or the transport address of the host if port is 0.
func streamAddr(host int, ip netip.Addr, port int) net.Addr {
	if port == 0 {
		return Addr(host)
	}
	return &net.TCPAddr{IP: ip.AsSlice(), Port: port}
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
		far := s.far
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
	return &net.OpError{Op: op, Net: s.LocalAddr().Network(), Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}
