package simhost

import (
	"fmt"
	"net"
	"slices"
	"syscall"
)

// Listener is a net.Listener that accepts the streams dialed to one port of a run. World.mu guards its fields.
type Listener struct {
	r       *Run
	port    int     // 0 for the listener that serves all ports without their own listener
	backlog []*conn // streams that Accept has not returned yet
	accepts []*call // blocked calls of Accept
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
	l := &Listener{r: r, port: port}
	if r.endpoint.listeners[port] != nil {
		return nil, &net.OpError{Op: "listen", Net: Network, Addr: l.Addr(), Err: syscall.EADDRINUSE}
	}
	r.endpoint.listeners[port] = l
	return l, nil
}

// listenerAt returns the listener that serves a port, or nil if there is none. The caller must hold World.mu.
func (e *endpoint) listenerAt(port int) *Listener {
	if l := e.listeners[port]; l != nil {
		return l
	}
	return e.listeners[0]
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

// Addr returns the address of the host, with the port if there is one.
func (l *Listener) Addr() net.Addr { return atPort(Addr(l.r.host.id), l.port) }

// Accept returns the next incoming stream. It is safe for concurrent use.
//
// After a simulated crash, Accept does not fail until the application closes the Listener or returns. Some servers
// exit the process when Accept fails, which would terminate the test.
func (l *Listener) Accept() (net.Conn, error) {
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
		if len(l.backlog) == 0 && l.open() {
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
		return nil, &net.OpError{Op: "accept", Net: Network, Addr: l.Addr(), Err: net.ErrClosed}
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
			c.shut()
		}
	}
	l.backlog = nil
	for _, k := range l.accepts {
		k.finish(nil)
	}
	l.accepts = nil
	return nil
}
