package comparetest

import (
	"bytes"
	"cmp"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	ml "github.com/hashicorp/memberlist"
)

const (
	gossipPort = 7946
	latency    = time.Millisecond
	window     = 1 << 20 // unread bytes at which a writer blocks
)

// A verdict is what the network does with traffic between two addresses.
type verdict int

const (
	pass   verdict = iota
	drop           // silence; the data of a connection arrives as soon as the rule is lifted
	reject         // connections are refused or reset
)

// A rule decides the fate of traffic. For TCP, from is the end that dialed.
type rule func(from, to string, tcp bool) verdict

// A fabric is an in-memory network of datagrams and streams, for use in a synctest bubble. It opens no socket.
type fabric struct {
	mu      sync.Mutex
	nics    map[string]*nic // by IP
	ends    map[*end]bool   // the dialing ends of open connections
	rule    rule
	loss    float64
	dialsTo map[string]int
	sentTo  map[string]int // datagrams

	// A scenario may set these fields before it starts a process.
	source   string                                        // if set, the IP from which all accepted connections seem to come
	lifetime func(dialTimeout time.Duration) time.Duration // if set, returns the age at which a connection is reset

	bytes, dials atomic.Int64 // the bytes include IP, UDP and TCP headers, but not TCP acknowledgments

	closesSlowly atomic.Bool // whether Close returns only after the reader of the connection has handled its error
}

func newFabric() *fabric {
	return &fabric{nics: map[string]*nic{}, ends: map[*end]bool{}, dialsTo: map[string]int{}, sentTo: map[string]int{}}
}

func locked[T any](mu *sync.Mutex, f func() T) T {
	mu.Lock()
	defer mu.Unlock()
	return f()
}

func withLock(mu *sync.Mutex, f func()) {
	mu.Lock()
	defer mu.Unlock()
	f()
}

func (f *fabric) judge(from, to string, tcp bool) verdict {
	if r := locked(&f.mu, func() rule { return f.rule }); r != nil {
		return r(from, to, tcp)
	}
	return pass
}

func (f *fabric) openEnds() (all []*end) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for e := range f.ends {
		all = append(all, e)
	}
	return all
}

// setRule applies r, which may be nil, to new traffic and to open connections.
func (f *fabric) setRule(r rule) {
	f.mu.Lock()
	f.rule = r
	f.mu.Unlock()
	for _, e := range f.openEnds() {
		v := f.judge(e.nic.ip, e.peer.nic.ip, true)
		e.both(func(e *end) { e.stalled, e.reset = v == drop, e.reset || v == reject })
	}
}

// blockTCP applies v to the streams of the given addresses.
func (f *fabric) blockTCP(v verdict, ips ...string) {
	f.setRule(func(from, to string, tcp bool) verdict {
		if tcp && (slices.Contains(ips, from) || slices.Contains(ips, to)) {
			return v
		}
		return pass
	})
}

// partition drops all traffic between the given addresses and the others.
func (f *fabric) partition(ips ...string) {
	f.setRule(func(from, to string, _ bool) verdict {
		if slices.Contains(ips, from) != slices.Contains(ips, to) {
			return drop
		}
		return pass
	})
}

func (f *fabric) setLoss(share float64) { withLock(&f.mu, func() { f.loss = share }) }

// contacts returns the number of dials and datagrams to ip.
func (f *fabric) contacts(ip string) int {
	return locked(&f.mu, func() int { return f.dialsTo[ip] + f.sentTo[ip] })
}

// forget silences the open connections of ip, or all if ip is empty, as a NAT does that has lost its table. New
// connections work.
func (f *fabric) forget(ip string) {
	for _, e := range f.openEnds() {
		if ip == "" || e.nic.ip == ip || e.peer.nic.ip == ip {
			e.both(func(e *end) { e.forgotten = true })
		}
	}
}

// cut resets the open connections of ip, or all if ip is empty.
func (f *fabric) cut(ip string) {
	for _, e := range f.openEnds() {
		if ip == "" || e.nic.ip == ip || e.peer.nic.ip == ip {
			e.both(func(e *end) { e.reset = true })
		}
	}
}

// A nic is the network of one process. It is a memberlist.Transport.
type nic struct {
	f       *fabric
	ip      string
	noUDP   bool
	packets chan *ml.Packet
	streams chan net.Conn
	down    atomic.Bool
	done    chan struct{}
	once    sync.Once
}

func (f *fabric) attach(ip string) *nic {
	n := &nic{f: f, ip: ip, packets: make(chan *ml.Packet, 256), streams: make(chan net.Conn, 128), done: make(chan struct{})}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nics[ip] = n
	return n
}

// unplug takes the process off the network immediately. Its peers see a reset, unless the whole machine is gone.
func (n *nic) unplug(silently bool) {
	n.down.Store(true)
	for _, e := range n.f.openEnds() {
		if e.nic == n || e.peer.nic == n {
			e.both(func(e *end) { e.forgotten, e.reset = silently, e.reset || !silently })
		}
	}
	n.Shutdown()
}

func hostOf(addr string) string { h, _, _ := net.SplitHostPort(addr); return h }

func tcpAddr(ip string, port uint16) net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), port))
}

func (n *nic) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.ParseIP(n.ip).To4(), gossipPort, nil
}
func (n *nic) PacketCh() <-chan *ml.Packet { return n.packets }
func (n *nic) StreamCh() <-chan net.Conn   { return n.streams }

func (n *nic) Shutdown() error {
	n.once.Do(func() {
		n.f.mu.Lock()
		if n.f.nics[n.ip] == n {
			delete(n.f.nics, n.ip)
		}
		n.f.mu.Unlock()
		close(n.done)
	})
	return nil
}

func (n *nic) WriteTo(b []byte, addr string) (time.Time, error) {
	f, ip := n.f, hostOf(addr)
	if n.down.Load() {
		return time.Now(), nil
	}
	f.bytes.Add(int64(len(b) + 28))
	f.mu.Lock()
	f.sentTo[ip]++
	to, loss := f.nics[ip], f.loss
	f.mu.Unlock()
	if to != nil && !to.noUDP && f.judge(n.ip, ip, false) == pass && rand.Float64() >= loss {
		b = bytes.Clone(b)
		time.AfterFunc(latency, func() {
			select {
			case to.packets <- &ml.Packet{Buf: b, From: &net.UDPAddr{IP: net.ParseIP(n.ip), Port: gossipPort}, Timestamp: time.Now()}:
			default:
			}
		})
	}
	return time.Now(), nil
}

// DialTimeout repeats its SYN after 1, 3, 7 and 15 seconds. An address that nobody has is silent.
func (n *nic) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	f, ip, limit := n.f, hostOf(addr), time.Now().Add(timeout)
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	if n.down.Load() {
		return fail(syscall.ENETDOWN)
	}
	f.dials.Add(1)
	withLock(&f.mu, func() { f.dialsTo[ip]++ })
	for pause := time.Second; ; pause *= 2 {
		f.bytes.Add(60)
		time.Sleep(2 * latency)
		to := locked(&f.mu, func() *nic { return f.nics[ip] })
		switch v := f.judge(n.ip, ip, true); {
		case n.down.Load():
			return fail(syscall.ENETDOWN)
		case v == reject:
			return fail(syscall.ECONNREFUSED)
		case v == pass && to != nil:
			a := &end{nic: n, local: tcpAddr(n.ip, 40000), remote: tcpAddr(ip, gossipPort), wake: make(chan struct{})}
			b := &end{nic: to, local: a.remote, remote: tcpAddr(cmp.Or(f.source, n.ip), 40000), wake: make(chan struct{})}
			a.peer, b.peer, a.mu = b, a, new(sync.Mutex)
			b.mu = a.mu
			withLock(&f.mu, func() { f.ends[a] = true })
			f.bytes.Add(4 * 52) // the rest of the handshake, and the two FINs
			if f.lifetime != nil {
				time.AfterFunc(time.Until(limit.Add(f.lifetime(timeout)-timeout)), func() { a.both(func(e *end) { e.reset = true }) })
			}
			select {
			case to.streams <- b:
				return a, nil
			default:
				a.Close()
				b.Close()
			}
		}
		time.Sleep(min(pause, time.Until(limit)))
		if !time.Now().Before(limit) {
			return fail(os.ErrDeadlineExceeded)
		}
	}
}

type segment struct {
	at   time.Time
	data []byte // nil for FIN
}

// An end is one end of a connection.
type end struct {
	nic           *nic
	peer          *end
	local, remote net.Addr

	mu                                *sync.Mutex // shared with peer
	wake                              chan struct{}
	inbox                             []segment
	unread                            int
	readBy, writeBy                   time.Time
	closed, reset, stalled, forgotten bool
}

// isClosing reports whether either end has closed the connection.
func (e *end) isClosing() bool { return locked(e.mu, func() bool { return e.closed || e.peer.closed }) }

func (e *end) poke() { close(e.wake); e.wake = make(chan struct{}) }

func (e *end) both(change func(*end)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range []*end{e, e.peer} {
		change(x)
		x.poke()
	}
}

// await unlocks e until it changes or the earlier of two times, of which zero means never.
func (e *end) await(a, b time.Time) {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		a = b
	}
	wake := e.wake
	e.mu.Unlock()
	defer e.mu.Lock()
	if a.IsZero() {
		<-wake
		return
	}
	t := time.NewTimer(time.Until(a))
	defer t.Stop()
	select {
	case <-wake:
	case <-t.C:
	}
}

func (e *end) broken(op string, by time.Time) error {
	var err error
	switch {
	case e.closed:
		err = net.ErrClosed
	case e.reset:
		err = syscall.ECONNRESET
	case !by.IsZero() && !time.Now().Before(by):
		err = os.ErrDeadlineExceeded
	default:
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Err: err}
}

func (e *end) Read(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for {
		if err := e.broken("read", e.readBy); err != nil || len(b) == 0 {
			return 0, err
		}
		var next time.Time
		if len(e.inbox) > 0 && !e.stalled && !e.forgotten {
			s := &e.inbox[0]
			if next = s.at; !time.Now().Before(next) {
				if s.data == nil {
					return 0, io.EOF
				}
				n := copy(b, s.data)
				if s.data = s.data[n:]; len(s.data) == 0 {
					s.data, e.inbox = nil, e.inbox[1:]
				}
				if e.unread >= window {
					e.peer.poke()
				}
				e.unread -= n
				return n, nil
			}
		}
		e.await(next, e.readBy)
	}
}

func (e *end) Write(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for {
		if err := e.broken("write", e.writeBy); err != nil || len(b) == 0 {
			return 0, err
		}
		if e.peer.unread < window {
			break
		}
		e.await(e.writeBy, time.Time{})
	}
	segments := (len(b) + 1447) / 1448
	e.nic.f.bytes.Add(int64(len(b) + 52*segments))
	if e.peer.closed && !e.stalled && !e.forgotten {
		time.AfterFunc(2*latency, func() { e.both(func(e *end) { e.reset = true }) })
		return len(b), nil
	}
	e.peer.inbox, e.peer.unread = append(e.peer.inbox, segment{time.Now().Add(latency), bytes.Clone(b)}), e.peer.unread+len(b)
	e.peer.poke()
	return len(b), nil
}

func (e *end) Close() error {
	e.mu.Lock()
	if !e.closed {
		e.closed = true
		e.peer.inbox = append(e.peer.inbox, segment{at: time.Now().Add(latency)})
		e.poke()
		e.peer.poke()
	}
	gone := e.peer.closed
	e.mu.Unlock()
	f := e.nic.f
	if gone {
		withLock(&f.mu, func() { delete(f.ends, e); delete(f.ends, e.peer) })
	}
	if f.closesSlowly.Load() {
		time.Sleep(time.Nanosecond) // virtual time advances only when all other goroutines are blocked
	}
	return nil
}

func (e *end) set(change func()) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	e.poke()
	return nil
}

func (e *end) LocalAddr() net.Addr                { return e.local }
func (e *end) RemoteAddr() net.Addr               { return e.remote }
func (e *end) SetDeadline(t time.Time) error      { return e.set(func() { e.readBy, e.writeBy = t, t }) }
func (e *end) SetReadDeadline(t time.Time) error  { return e.set(func() { e.readBy = t }) }
func (e *end) SetWriteDeadline(t time.Time) error { return e.set(func() { e.writeBy = t }) }

// A nicListener offers the streams of a nic as a net.Listener.
type nicListener struct{ *nic }

func (l nicListener) Addr() net.Addr { return tcpAddr(l.ip, gossipPort) }
func (l nicListener) Close() error   { return l.Shutdown() }

func (l nicListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.streams:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}
