package simhost

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// Listener is a net.Listener that accepts the streams dialed to one port of a run. World.mu guards its fields.
type Listener struct {
	r         *Run
	port      int        // 0 for the listener that serves all ports without their own listener
	ip        netip.Addr // the address that Addr reports
	anyIP     bool       // whether the listener serves all addresses of the host, regardless of ip
	accepting deadline
	backlog   []*conn // streams that Accept has not returned yet
	accepts   []*call // blocked calls of Accept
}

var _ net.Listener = (*Listener)(nil)

// Listen accepts streams on a port until the Listener is closed. Port 0 stands for all ports that have no listener
// of their own.
//
// A stream is a net.Conn, whereas a link is a connection between gossip transports. While a process has a listener,
// it accepts links only if Transport.Accept has been called. A link to a host that serves only streams is therefore
// closed immediately.
func (r *Run) Listen(port int) (*Listener, error) {
	r.w.lock()
	defer r.w.unlock()
	return r.listen(&Listener{r: r, port: port, ip: IP(r.host.id), anyIP: true})
}

// ListenAt is like Listen, but follows the rules of sockets: port 0 selects a free port, and the listener accepts
// only streams dialed to its IP address, unless that address is unspecified.
func (r *Run) ListenAt(a netip.AddrPort) (*Listener, error) {
	r.w.lock()
	defer r.w.unlock()
	l := &Listener{r: r, port: int(a.Port()), ip: a.Addr()}
	if l.port == 0 {
		if l.port = freePort(&r.endpoint, r.endpoint.listeners); l.port == 0 {
			return nil, l.fail("listen", syscall.EADDRINUSE)
		}
	}
	return r.listen(l)
}

// listen registers l at its port. The caller must hold World.mu.
func (r *Run) listen(l *Listener) (*Listener, error) {
	if r.endpoint.listeners[l.port] != nil {
		return nil, l.fail("listen", syscall.EADDRINUSE)
	}
	r.endpoint.listeners[l.port] = l
	return l, nil
}

// listenerFor returns the listener that serves a target, or nil if there is none. The caller must hold World.mu.
func (e *endpoint) listenerFor(t *Target) *Listener {
	if l := e.listeners[t.Port]; l != nil && (l.anyIP || accepts(l.ip, t.ip(e.run.host.id))) {
		return l
	}
	return e.listeners[0]
}

// turnAway closes the accepting end of a stream that no listener will return. If the stream s, which may be either
// end, is strict, the dialer sees a reset. The caller must hold World.mu.
func (c *conn) turnAway(s *Stream) {
	if s.strict() {
		c.run.w.net.Abort(c.run.host.id, c.id)
	}
	c.shut()
}

// add queues an incoming stream and wakes one blocked Accept. The caller must hold World.mu.
func (l *Listener) add(c *conn) {
	l.backlog = append(l.backlog, c)
	if takers := l.accepts; len(takers) > 0 {
		l.accepts = takers[1:]
		takers[0].finish(nil)
	}
}

// open reports whether the listener has not been closed. The caller must hold World.mu.
func (l *Listener) open() bool { return l.r.endpoint.listeners[l.port] == l }

// Addr returns a *net.TCPAddr, or the transport address of the host if the listener serves all ports.
func (l *Listener) Addr() net.Addr { return streamAddr(l.r.host.id, l.ip, l.port) }

func (l *Listener) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: l.Addr().Network(), Addr: l.Addr(), Err: err}
}

// SetDeadline is like [net.TCPListener.SetDeadline].
func (l *Listener) SetDeadline(t time.Time) error {
	w := l.r.w
	w.lock()
	defer w.unlock()
	if !l.open() {
		return l.fail("set", net.ErrClosed)
	}
	l.accepting.set(t, func() {
		w.Locked(func() {
			if !l.r.dead {
				l.wakeAll()
			}
		})
	})
	return nil
}

// wakeAll wakes all blocked calls of Accept. The caller must hold World.mu.
func (l *Listener) wakeAll() {
	for _, k := range l.accepts {
		k.finish(nil)
	}
	l.accepts = nil
}

// Accept returns the next incoming stream. It is safe for concurrent use.
//
// After a simulated crash, Accept does not fail until the application closes the Listener or returns. Some servers
// exit the process when Accept fails, which would terminate the test.
func (l *Listener) Accept() (net.Conn, error) {
	l.r.NoteServing()
	for {
		if c, err := l.next(); c != nil || err != nil {
			return c, err
		}
	}
}

// next waits for an incoming stream. It returns nil, nil if another goroutine took the stream first.
func (l *Listener) next() (net.Conn, error) {
	w := l.r.w
	err := l.r.await("accept", uint64(l.port), func(k *call) bool {
		if len(l.backlog) == 0 && l.open() && !l.accepting.passed() {
			l.accepts = append(l.accepts, k)
			return false
		}
		return true
	})
	w.lock()
	defer w.unlock()
	if err != nil && l.open() && !l.r.ended {
		closed := newCall()
		l.accepts = append(l.accepts, closed)
		w.mu.Unlock()
		select {
		case <-closed.done:
		case <-l.r.done:
		}
		w.lock()
	}
	switch {
	case err != nil || !l.open():
		return nil, l.fail("accept", net.ErrClosed)
	case l.accepting.passed():
		return nil, l.fail("accept", os.ErrDeadlineExceeded)
	case len(l.backlog) == 0:
		return nil, nil
	}
	c := l.backlog[0]
	l.backlog = slices.Delete(l.backlog, 0, 1)
	return c.stream, nil
}

// Close makes Accept return an error, and closes the streams that have not been accepted yet.
func (l *Listener) Close() error {
	w := l.r.w
	w.lock()
	defer w.unlock()
	if !l.open() {
		return fmt.Errorf("close listener of %s: %w", l.Addr(), net.ErrClosed)
	}
	delete(l.r.endpoint.listeners, l.port)
	for _, c := range l.backlog {
		if !l.r.dead {
			c.turnAway(c.stream)
		}
	}
	l.backlog = nil
	l.accepting.set(time.Time{}, nil)
	l.wakeAll()
	return nil
}
