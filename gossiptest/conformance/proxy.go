package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// A listener is the socket behind the address of a transport.
type listener struct {
	socket
	target string         // the address at which to connect to the socket
	addr   transport.Addr // the address of the transport
	part   string         // the part of addr that names the socket
}

var hostPort = regexp.MustCompile(`(\[[^\]]*\]|[\w.-]*):(\d+)\b`)

// listener finds the socket on which transport i listens, if that belongs to this process and is reachable on loopback.
func (tr *transportTrial) listener(i int) (l listener, ok bool) {
	addr := tr.ts[i].Addr()
	for _, s := range sockets() {
		if s.remote != "" {
			continue
		}
		if s.network == "unix" {
			if len(s.local) > 1 && strings.HasSuffix(addr.String(), s.local) {
				return listener{s, s.local, addr, s.local}, true
			}
			continue
		}
		at, err := netip.ParseAddrPort(s.local)
		if at.Addr().IsUnspecified() {
			at = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port())
		}
		m := hostPort.FindStringSubmatch(addr.String())
		// TCP and UDP number their ports separately, so a match of the network that the address names is better.
		if err == nil && at.Addr().IsLoopback() && m != nil && m[2] == fmt.Sprint(at.Port()) && (!ok || s.network == addr.Network()) {
			l, ok = listener{s, at.String(), addr, m[0]}, true
		}
	}
	return l, ok
}

// needListener returns the stream socket on which transport i listens, or skips the case.
func (tr *transportTrial) needListener(i int) listener {
	l, ok := tr.listener(i)
	if !ok || l.network == "udp" {
		tr.skipWithoutListener()
	}
	return l
}

func (tr *transportTrial) skipWithoutListener() {
	if !tr.listens() {
		tr.doesNotApply(noListener)
	}
	tr.skip(noListener)
}

// listens reports whether the transports accept connections at their own addresses, although not necessarily on loopback.
func (tr *transportTrial) listens() bool {
	_, isFound := tr.listener(1)
	_, port, _ := net.SplitHostPort(tr.ts[1].Addr().String()) // the port is empty after an error
	hasPort := func(s socket) bool { return s.remote == "" && strings.HasSuffix(s.local, ":"+port) }
	return isFound || isPort(port) && (!hasDescriptors || slices.ContainsFunc(sockets(), hasPort))
}

func isPort(s string) bool {
	_, err := strconv.ParseUint(s, 10, 16)
	return err == nil
}

func (l listener) dial() (net.Conn, error) { return net.DialTimeout(l.network, l.target, time.Second) }

const (
	noListener = "the transport's address names no TCP or Unix socket of this process; unless it uses a broker, let it listen on loopback"
	noProxy    = "the transport cannot be dialed through a proxy; let it dial any port on loopback"
)

// A proxy stands for the network in front of a transport or a server.
type proxy struct {
	addr  transport.Addr // for a transport, its address with another port or path
	front string         // for a server, the result of Proxy

	target   atomic.Pointer[listener]    // nil makes the proxy close each new connection
	forward  atomic.Pointer[forwardFunc] // nil passes data on unchanged
	isFrozen atomic.Bool                 // makes the proxy discard all data, and hide the end of a connection
	freezes  atomic.Int32                // the number of calls of freezeOpen

	mu       sync.Mutex // guards the fields below
	conns    []net.Conn
	recorded []byte // the first bytes that the first client sent
}

// A forwardFunc writes data that the proxy has read from src to dst.
type forwardFunc func(dst, src net.Conn, data []byte)

func (p *proxy) setForward(f forwardFunc) { p.forward.Store(&f) }

// freezeOpen has the effect of isFrozen on the open connections only.
func (p *proxy) freezeOpen() { p.freezes.Add(1) }

// newProxy returns a proxy for l that runs until ctx is done.
func (tr *transportTrial) newProxy(ctx context.Context, l listener) *proxy {
	address := filepath.Join(os.TempDir(), fmt.Sprintf("proxy%x", rand.Uint32()))
	host, _, _ := net.SplitHostPort(l.target)
	if l.network == "tcp" {
		address = net.JoinHostPort(host, "0")
	}
	front, err := net.Listen(l.network, address)
	if err != nil {
		tr.skip(err.Error())
	}
	address = front.Addr().String()
	_, port, _ := net.SplitHostPort(address)
	if strings.HasPrefix(l.part, "localhost:") {
		address = "localhost:" + port // a certificate may have only that name
	}
	p := &proxy{addr: transport.MakeAddr(l.addr.Network(), strings.Replace(l.addr.String(), l.part, address, 1)).WithServerName(l.addr.ServerName())}
	p.target.Store(&l)
	p.serve(ctx, front)
	return p
}

// serve relays the connections of front in the background, until ctx is done.
func (p *proxy) serve(ctx context.Context, front net.Listener) {
	context.AfterFunc(ctx, func() { front.Close() })
	go func() {
		defer p.cut(false)
		for isFirst := true; ctx.Err() == nil; {
			near, err := front.Accept()
			if err != nil { // a case may deny the process its file descriptors
				sleep(ctx, tick)
				continue
			}
			p.relay(near, isFirst)
			isFirst = false
		}
	}()
}

func (p *proxy) relay(near net.Conn, record bool) {
	var far net.Conn
	if l := p.target.Load(); l != nil {
		far, _ = l.dial() // the client learns of a failure when its connection closes
	}
	if far == nil {
		near.Close()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = append(p.conns, near, far)
	freezes := p.freezes.Load()
	isFrozen := func() bool { return p.isFrozen.Load() || p.freezes.Load() != freezes }
	go p.copy(far, near, record, isFrozen)
	go p.copy(near, far, false, isFrozen)
}

func (p *proxy) copy(dst, src net.Conn, record bool, isFrozen func() bool) {
	for buf := make([]byte, 16<<10); ; {
		n, err := src.Read(buf)
		if err != nil {
			if !isFrozen() {
				dst.Close()
				src.Close()
			}
			return
		}
		if record {
			p.mu.Lock()
			p.recorded = append(p.recorded, buf[:n]...)
			record = len(p.recorded) < len(buf)
			p.mu.Unlock()
		}
		switch f := p.forward.Load(); {
		case isFrozen():
		case f != nil && *f != nil:
			(*f)(dst, src, buf[:n])
		default:
			dst.Write(buf[:n]) // if dst has failed, so does the Read of the other direction
		}
	}
}

// cut closes all connections, with a reset if abort is set.
func (p *proxy) cut(abort bool) {
	p.mu.Lock()
	conns := p.conns
	p.conns = nil
	p.mu.Unlock()
	for _, c := range conns {
		hangUp(c, abort)
	}
}

func hangUp(c net.Conn, abort bool) {
	if tcp, ok := c.(*net.TCPConn); ok && abort {
		tcp.SetLinger(0)
	}
	c.Close()
}

// recording returns the first bytes that the first client has sent so far.
func (p *proxy) recording() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.recorded)
}

// proxied opens a link through a new proxy for l. It skips the case if the transport cannot be dialed that way.
func (s *acceptor) proxied(ctx context.Context, from int, l listener) (p *proxy, dialed, accepted transport.Link) {
	p = s.tr.newProxy(ctx, l)
	dialed, accepted, err := s.connect(ctx, from, p.addr, promptly)
	if err != nil || len(p.recording()) == 0 {
		s.tr.skip(noProxy)
	}
	return p, dialed, accepted
}
