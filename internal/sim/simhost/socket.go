package simhost

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

const (
	// MaxDatagram is the maximum payload of a UDP datagram over IPv4, in bytes.
	MaxDatagram = 65507

	socketBuffer     = 2 << 20 // bytes of unread datagrams beyond which a Socket drops arrivals
	datagramOverhead = 512     // bytes that each datagram counts in addition to its payload
)

// A Socket is a UDP socket of a run. Its methods are safe for concurrent use, and return errors without context,
// as system calls do.
type Socket struct {
	r      *Run
	local  netip.AddrPort
	remote netip.AddrPort // the only peer of a connected socket; otherwise zero

	changed          sync.Cond // signaled on every change; its lock is World.mu, which guards the fields below
	inbox            []datagram
	buffered         int // size of the inbox in bytes, including datagramOverhead
	closed           bool
	reading, writing deadline
}

type datagram struct {
	from netip.AddrPort
	data []byte
}

// Bind opens a UDP socket at a local address, whose port 0 selects a free port. If remote is not zero, the socket
// receives only from that address. Bind returns EADDRINUSE if the port is taken.
func (r *Run) Bind(local, remote netip.AddrPort) (*Socket, error) {
	r.w.lock()
	defer r.w.unlock()
	r.host.used.Network = true
	e := &r.endpoint
	port := int(local.Port())
	if port == 0 {
		port = freePort(e, e.sockets)
	}
	if port == 0 || e.sockets[port] != nil {
		return nil, syscall.EADDRINUSE
	}
	s := &Socket{r: r, local: netip.AddrPortFrom(local.Addr(), uint16(port)), remote: remote}
	s.changed.L = &r.w.mu
	if e.sockets == nil {
		e.sockets = make(map[int]*Socket)
	}
	e.sockets[port] = s
	return s, nil
}

// LocalAddr returns the address that the socket is bound to.
func (s *Socket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.local) }

// WriteToUDPAddrPort sends a copy of b without blocking. As with UDP, a datagram that no socket receives is
// dropped silently. So are the datagrams of a process that has crashed.
func (s *Socket) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	w, self := s.r.w, s.r.host.id
	w.lock()
	defer w.unlock()
	to = netip.AddrPortFrom(orLoopback(to.Addr().Unmap()), to.Port())
	host, ok := HostOfIP(to.Addr())
	from := netip.AddrPortFrom(IP(self), s.local.Port())
	if to.Addr().IsLoopback() {
		host, ok, from = self, true, netip.AddrPortFrom(to.Addr(), from.Port())
	}
	switch {
	case s.closed:
		return 0, net.ErrClosed
	case s.writing.passed():
		return 0, os.ErrDeadlineExceeded
	case len(b) > MaxDatagram:
		return 0, syscall.EMSGSIZE
	case !ok:
		return 0, syscall.ENETUNREACH
	case host >= len(w.hosts) || s.r.dead:
		return len(b), nil
	}
	d := datagram{from, slices.Clone(b)}
	deliver := func() {
		fate := "no socket or full buffer"
		if w.hosts[host].run.endpoint.sockets[int(to.Port())].receive(d, to.Addr()) {
			fate = "recv"
		}
		if w.opts.OnFrame != nil {
			(*watcher)(w).report(simnet.Direction{From: self, To: host}, d.data, fate)
		}
	}
	if to.Addr().IsLoopback() {
		w.net.SendLoopback(self, d.data, deliver)
		return len(b), nil
	}
	drop, late := false, time.Duration(0)
	if w.opts.Rule != nil {
		drop, late = w.opts.Rule(self, host, d.data)
	}
	w.net.SendDatagram(self, host, d.data, late, drop, deliver)
	return len(b), nil
}

// SendLoopback sends a datagram to the run itself, without a Socket. When the datagram arrives, SendLoopback calls receive on a new
// goroutine of the run. It retains data.
func (r *Run) SendLoopback(data []byte, receive func()) {
	w, self := r.w, r.host.id
	w.lock()
	defer w.unlock()
	if r.dead {
		return
	}
	w.net.SendLoopback(self, data, func() {
		if w.opts.OnFrame != nil {
			(*watcher)(w).report(simnet.Direction{From: self, To: self}, data, "recv")
		}
		go r.withLabels(receive)
	})
}

// receive queues a datagram that was sent to the given address, and reports whether it did. The socket may be nil.
// The caller must hold World.mu.
func (s *Socket) receive(d datagram, to netip.Addr) bool {
	if s == nil || !accepts(s.local.Addr(), to) || s.remote.IsValid() && s.remote != d.from || s.buffered > socketBuffer {
		return false
	}
	s.inbox = append(s.inbox, d)
	s.buffered += len(d.data) + datagramOverhead
	s.changed.Broadcast()
	return true
}

// ReadFromUDPAddrPort receives the next datagram, and discards the part that does not fit in b.
//
// After a crash it blocks until the application closes the socket or returns, because servers commonly retry a
// failed read immediately, which would keep virtual time from advancing.
func (s *Socket) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	w := s.r.w
	w.lock()
	defer w.unlock()
	for {
		switch {
		case s.closed || s.r.dead && s.r.ended:
			return 0, netip.AddrPort{}, net.ErrClosed
		case s.reading.passed():
			return 0, netip.AddrPort{}, os.ErrDeadlineExceeded
		case len(s.inbox) > 0 && !s.r.dead:
			d := s.inbox[0]
			s.inbox = slices.Delete(s.inbox, 0, 1)
			s.buffered -= len(d.data) + datagramOverhead
			return copy(b, d.data), d.from, nil
		}
		w.waitFor(&s.changed)
	}
}

// Close frees the port and unblocks readers.
func (s *Socket) Close() error {
	s.r.w.lock()
	defer s.r.w.unlock()
	if s.closed {
		return net.ErrClosed
	}
	s.closed, s.inbox = true, nil
	s.reading.set(time.Time{}, nil)
	s.writing.set(time.Time{}, nil)
	delete(s.r.endpoint.sockets, int(s.local.Port()))
	s.changed.Broadcast()
	return nil
}

func (s *Socket) SetReadDeadline(t time.Time) error { return s.setDeadline(t, &s.reading) }

func (s *Socket) SetWriteDeadline(t time.Time) error { return s.setDeadline(t, &s.writing) }

func (s *Socket) setDeadline(t time.Time, l *deadline) error {
	w := s.r.w
	w.lock()
	defer w.unlock()
	if s.closed {
		return net.ErrClosed
	}
	l.set(t, func() { w.Locked(s.changed.Broadcast) })
	return nil
}

// wakeSockets makes the readers of all sockets check whether the run is over. The caller must hold World.mu.
func (e *endpoint) wakeSockets() {
	for _, s := range e.sockets {
		s.changed.Broadcast()
	}
}
