package networktest

import (
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// wires is a network of byte streams in virtual time, for the real streamtransport. Unlike the networks of
// gossiptest, it works below the transport's framing and shares no code with the simulators. Like TCP, it loses
// nothing: bytes that cannot pass wait.
type wires struct {
	mu       sync.Mutex
	machines map[string]*machine
	streams  map[*stream]bool
	buffer   int // size of a connection's send buffer in bytes; 0 means sendBuffer

	// The following hooks may be nil. They are called with mu held, and must be set inside change.
	delay   func(from, to *machine) time.Duration // one-way latency; the default is half a millisecond
	cut     func(from, to *machine) bool          // no packet passes in this direction
	noDials func(from, to *machine) bool          // a firewall drops new connections
	mtu     func(from, to *machine) int           // larger packets never arrive; 0 means no limit
	tap     func(from, to *machine, b []byte)     // observes, and may modify, the bytes that pass
}

type machine struct {
	id               int
	addr             string
	rate             int // bytes per second in each direction; 0 means no limit
	off              bool
	sendsAt, takesAt time.Time // when the line is next free in each direction
	backlog          chan net.Conn
	closed           chan struct{}
}

const (
	sendBuffer = 128 << 10 // as streamtransport sets it on Linux
	packet     = 1400
)

// change runs f, which modifies the network, and wakes all streams.
func (w *wires) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	for s := range w.streams {
		s.moved.Broadcast()
	}
}

func (w *wires) isCut(from, to *machine) bool {
	return from.off || to.off || w.cut != nil && w.cut(from, to)
}

func (w *wires) latency(from, to *machine) time.Duration {
	if w.delay == nil {
		return 500 * time.Microsecond
	}
	return w.delay(from, to)
}

func (w *wires) plug(id int, addr string, rate int) *machine {
	m := &machine{id: id, addr: addr, rate: rate, backlog: make(chan net.Conn, 4096), closed: make(chan struct{})}
	w.change(func() { w.machines[addr] = m })
	return m
}

// Accept implements net.Listener.
func (m *machine) Accept() (net.Conn, error) {
	select {
	case c := <-m.backlog:
		return c, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *machine) Close() error {
	close(m.closed)
	for {
		select {
		case c := <-m.backlog:
			c.Close()
		default:
			return nil
		}
	}
}

func (m *machine) Addr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", m.addr) // the address is numeric, so no DNS lookup happens
	return a
}

// sleep waits for d or the end of ctx.
func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// dial connects to addr, retrying every second while there is no response.
func (w *wires) dial(ctx context.Context, from *machine, addr string) (net.Conn, error) {
	for {
		w.mu.Lock()
		to := w.machines[addr]
		passes := to != nil && !w.isCut(from, to) && !w.isCut(to, from) && (w.noDials == nil || !w.noDials(from, to))
		wait := time.Second
		if passes {
			wait = w.latency(from, to) + w.latency(to, from)
		}
		w.mu.Unlock()
		if err := sleep(ctx, wait); err != nil {
			return nil, err
		}
		if !passes {
			continue
		}
		select {
		case <-to.closed:
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		default:
		}
		there, back := w.open(from, to), w.open(to, from)
		to.backlog <- &conn{in: there, out: back}
		return &conn{in: back, out: there}, nil
	}
}

// stream is one direction of a connection.
type stream struct {
	*wires
	from, to     *machine
	moved        *sync.Cond
	unsent       []byte
	onTheWay     []parcel
	stuck        bool // a packet was too large, so the stream is blocked permanently
	shut, unread bool // the writing end, or the reading end, has closed the stream
}

type parcel struct {
	at time.Time
	b  []byte // nil marks the end of the stream
}

func (w *wires) open(from, to *machine) *stream {
	s := &stream{wires: w, from: from, to: to, moved: sync.NewCond(&w.mu)}
	w.mu.Lock()
	w.streams[s] = true
	w.mu.Unlock()
	go s.pump()
	return s
}

func (s *stream) pump() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		held := s.stuck || s.isCut(s.from, s.to)
		if s.unread || s.shut && held {
			delete(s.streams, s)
			return
		}
		if held || len(s.unsent) == 0 && !s.shut {
			s.moved.Wait()
			continue
		}
		if s.shut { // after Close, send at most one more packet
			s.unsent = s.unsent[:min(len(s.unsent), packet)]
		}
		n := len(s.unsent)
		if s.mtu != nil && s.mtu(s.from, s.to) > 0 && min(n, packet) > s.mtu(s.from, s.to) {
			s.stuck = true
			continue
		}
		if rate := max(s.from.rate, s.to.rate); rate > 0 {
			if s.from.rate > 0 && s.to.rate > 0 {
				rate = min(s.from.rate, s.to.rate)
			}
			n = min(n, max(packet, rate/200)) // connections take turns on a line
		}
		var b []byte
		if n > 0 {
			b, s.unsent = s.unsent[:n:n], s.unsent[n:]
			if s.tap != nil {
				s.tap(s.from, s.to, b)
			}
			wait := max(take(&s.from.sendsAt, s.from.rate, n), take(&s.to.takesAt, s.to.rate, n))
			if wait > 0 {
				s.mu.Unlock()
				time.Sleep(wait)
				s.mu.Lock()
			}
		}
		s.onTheWay = append(s.onTheWay, parcel{time.Now().Add(s.latency(s.from, s.to)), b})
		s.moved.Broadcast()
		if b == nil {
			delete(s.streams, s)
			return
		}
	}
}

// take reserves a line for n bytes, and returns how long from now their transmission ends.
func take(free *time.Time, rate, n int) time.Duration {
	if rate == 0 {
		return 0
	}
	if now := time.Now(); free.Before(now) {
		*free = now
	}
	*free = free.Add(time.Duration(n) * time.Second / time.Duration(rate))
	return time.Until(*free)
}

type conn struct {
	in, out  *stream
	deadline *time.Timer
	late     bool
}

func (c *conn) Write(b []byte) (int, error) {
	s := c.out
	s.mu.Lock()
	defer s.mu.Unlock()
	for done := 0; ; s.moved.Wait() {
		if s.shut {
			return done, net.ErrClosed
		}
		if s.unread { // the peer has closed the connection, which the reader will notice
			return len(b), nil
		}
		n := min(len(b)-done, cmp.Or(s.buffer, sendBuffer)-len(s.unsent))
		s.unsent = append(s.unsent, b[done:done+n]...)
		if n > 0 {
			s.moved.Broadcast()
		}
		done += n
		if done == len(b) {
			return done, nil
		}
	}
}

func (c *conn) Read(b []byte) (int, error) {
	s := c.in
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.unread:
			return 0, net.ErrClosed
		case c.late:
			return 0, os.ErrDeadlineExceeded
		case len(s.onTheWay) == 0:
			s.moved.Wait()
			continue
		}
		p := &s.onTheWay[0]
		if wait := time.Until(p.at); wait > 0 {
			timer := time.AfterFunc(wait, func() { s.mu.Lock(); s.moved.Broadcast(); s.mu.Unlock() })
			s.moved.Wait()
			timer.Stop()
			continue
		}
		if p.b == nil {
			return 0, io.EOF
		}
		n := copy(b, p.b)
		if p.b = p.b[n:]; len(p.b) == 0 {
			s.onTheWay[0] = parcel{}
			s.onTheWay = s.onTheWay[1:]
		}
		return n, nil
	}
}

func (c *conn) Close() error {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.unread, c.out.shut = true, true
	c.in.moved.Broadcast()
	c.out.moved.Broadcast()
	if c.deadline != nil {
		c.deadline.Stop()
	}
	return nil
}

// SetDeadline applies only to reads, because the transport's greeting waits for nothing else.
func (c *conn) SetDeadline(t time.Time) error {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	if c.deadline != nil {
		c.deadline.Stop()
	}
	c.late = false
	if !t.IsZero() {
		c.deadline = time.AfterFunc(time.Until(t), func() { c.in.mu.Lock(); c.late = true; c.in.moved.Broadcast(); c.in.mu.Unlock() })
	}
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error { return c.SetDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error  { return nil }
func (c *conn) LocalAddr() net.Addr               { return c.out.from.Addr() }
func (c *conn) RemoteAddr() net.Addr              { return c.out.to.Addr() }
