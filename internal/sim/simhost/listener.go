package simhost

import (
	"fmt"
	"net"
	"slices"
	"syscall"
)

// Listener accepts streams dialled to a port of a run. World.mu guards its fields.
type Listener struct {
	r       *Run
	port    int     // 0: all ports that have no listener of their own
	backlog []*conn // streams that Accept has not returned yet
	accepts []*call // blocked calls of Accept
}

var _ net.Listener = (*Listener)(nil)

// Listen makes the run accept streams to a port until the Listener is closed, or with port 0, those to all
// ports without a listener of their own. The run then accepts links only if Accept of its Transport was
// called, so that a link to a host that only listens ends at once.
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

// listenerAt returns the listener of a port, nil if there is none. mu is held.
func (e *endpoint) listenerAt(port int) *Listener {
	if l := e.listeners[port]; l != nil {
		return l
	}
	return e.listeners[0]
}

// add takes in a stream. mu is held.
func (l *Listener) add(c *conn) {
	l.backlog = append(l.backlog, c)
	if takers := l.accepts; len(takers) > 0 {
		l.accepts = takers[1:]
		takers[0].finish(nil)
	}
}

// open reports whether Close was not called. mu is held.
func (l *Listener) open() bool { return l.r.endpoint.listeners[l.port] == l }

// Addr returns the address of the host, with the port if there is one.
func (l *Listener) Addr() net.Addr { return atPort(Addr(l.r.host.id), l.port) }

// Accept returns the next stream. Any number of goroutines may call it at once. After a crash it waits until
// the application has closed the Listener or ended, since some servers end the process if Accept fails.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		if c, err := l.next(); c != nil || err != nil {
			return c, err
		}
	}
}

// next waits for a stream. It returns nil if another goroutine has taken it.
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

// Close makes Accept return an error, and closes the streams that it has not returned.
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
