package memberlist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A port shares the application's Transport between memberlist and Grapevine, which therefore needs no port of its own,
// and inherits the security of a custom Transport. It is the Transport of the real memberlist.
//
// All packets belong to memberlist. The first byte of a stream identifies its protocol: memberlist's streams begin with a
// small message type, or with 244 for a label.
type port struct {
	Transport
	conf *Config
	keys *keys

	streams chan net.Conn // incoming streams for memberlist
	links   *listener     // incoming streams for Grapevine
	joins   joinWatchers

	opened chan struct{} // closed when incoming traffic may be read
	open   func()
	closed chan struct{} // closed when the Transport has shut down
}

var _ NodeAwareTransport = (*port)(nil)

// listen opens the Transport that memberlist uses by default. If the system picks the port, listen stores it in conf.
func listen(conf *Config, logger *log.Logger) (Transport, error) {
	const attempts = 10 // a free TCP port may be in use for UDP
	for attempt := 1; ; attempt++ {
		t, err := NewNetTransport(&NetTransportConfig{
			BindAddrs: []string{conf.BindAddr}, BindPort: conf.BindPort, Logger: logger, MetricLabels: conf.MetricLabels,
		})
		if err == nil {
			if conf.BindPort == 0 {
				conf.BindPort, conf.AdvertisePort = t.GetAutoBindPort(), t.GetAutoBindPort()
			}
			return t, nil
		}
		if conf.BindPort != 0 || attempt == attempts {
			return nil, fmt.Errorf("memberlist: listen: %w", err)
		}
	}
}

// abandon shuts down a Transport whose channels have no reader. Its Shutdown would block on traffic that has already arrived.
func abandon(t Transport) {
	done := make(chan error)
	go func() { done <- t.Shutdown() }()
	for {
		select {
		case <-t.PacketCh():
		case c := <-t.StreamCh():
			c.Close()
		case <-done:
			return
		}
	}
}

func newPort(conf *Config, keys *keys) (*port, error) {
	ip, number, err := conf.Transport.FinalAdvertiseAddr(conf.AdvertiseAddr, conf.AdvertisePort)
	if err != nil {
		return nil, fmt.Errorf("choose the advertised address: %w", err)
	}
	p := &port{
		Transport: conf.Transport, conf: conf, keys: keys,
		streams: make(chan net.Conn), opened: make(chan struct{}), closed: make(chan struct{}),
		links: &listener{addr: &net.TCPAddr{IP: ip, Port: number}, conns: make(chan net.Conn), done: make(chan struct{})},
	}
	p.open = sync.OnceFunc(func() { close(p.opened) })
	return p, nil
}

func (p *port) StreamCh() <-chan net.Conn { return p.streams }

// PacketCh blocks until the port is open, which keeps memberlist from reading packets until then.
func (p *port) PacketCh() <-chan *Packet {
	<-p.opened
	return p.Transport.PacketCh()
}

// Shutdown is called once, by memberlist.
func (p *port) Shutdown() error {
	defer close(p.closed)
	p.open()
	return p.Transport.Shutdown()
}

func (p *port) WriteToAddress(b []byte, to Address) (time.Time, error) {
	if t, ok := p.Transport.(NodeAwareTransport); ok {
		return t.WriteToAddress(b, to)
	}
	return p.WriteTo(b, to.Addr)
}

// DialAddressTimeout opens a stream for memberlist.
func (p *port) DialAddressTimeout(to Address, timeout time.Duration) (net.Conn, error) {
	c, err := p.dialTransport(to, timeout)
	if err != nil {
		return nil, err
	}
	return p.joins.observe(c, to.Addr), nil
}

func (p *port) dialTransport(to Address, timeout time.Duration) (net.Conn, error) {
	if t, ok := p.Transport.(NodeAwareTransport); ok {
		return t.DialAddressTimeout(to, timeout)
	}
	return p.DialTimeout(to.Addr, timeout)
}

// dial opens a stream for Grapevine. A Transport takes no context, so a canceled dial finishes in the background.
func (p *port) dial(ctx context.Context, to Address) (net.Conn, error) {
	select {
	case <-p.opened:
	default:
		return nil, errors.New("the bridge is starting")
	}
	if err := p.allow(to.Addr); err != nil {
		return nil, err
	}
	var c net.Conn
	done := make(chan error)
	go func() {
		var err error
		c, err = p.dialTransport(to, p.conf.TCPTimeout)
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				c.Close()
			}
		}
	}()
	select {
	case err := <-done:
		return c, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// allow applies CIDRsAllowed and the latest keys to a new link with the given address.
func (p *port) allow(addr string) error {
	host, _, _ := net.SplitHostPort(addr)
	return errors.Join(p.conf.IPAllowed(net.ParseIP(host)), p.keys.update())
}

// serve opens the port, and routes incoming streams. Once ctx is done it closes them, but it keeps receiving them until
// the Transport has shut down, which would otherwise block.
func (p *port) serve(ctx context.Context) {
	p.open()
	for {
		select {
		case c, ok := <-p.Transport.StreamCh():
			if !ok {
				return
			}
			go func() {
				if !p.route(ctx, c) {
					c.Close()
				}
			}()
		case <-p.closed:
			return
		}
	}
}

// route hands an incoming stream to its protocol, and reports whether that has taken ownership of it.
func (p *port) route(ctx context.Context, c net.Conn) bool {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(p.conf.TCPTimeout)) // both protocols replace the deadline
	first := make([]byte, 1)
	if _, err := io.ReadFull(c, first); err != nil {
		return false
	}
	to, gone := p.streams, ctx.Done()
	switch {
	case first[0] == nameQuery:
		answerNameQuery(c, p.conf.Name)
		return false
	case streamtransport.IsFirstByte(first[0]):
		if p.allow(fmt.Sprint(c.RemoteAddr())) != nil {
			return false
		}
		to, gone = p.links.conns, p.links.done
	}
	select {
	case to <- &peekedConn{c, first}:
		return true
	case <-gone:
		return false
	}
}

// A peekedConn is a connection whose first byte has been read, and is returned again.
type peekedConn struct {
	net.Conn
	unread []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// SyscallConn lets streamtransport limit the socket's send queue.
func (c *peekedConn) SyscallConn() (syscall.RawConn, error) {
	if s, ok := c.Conn.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// A listener passes Grapevine's streams to streamtransport.
type listener struct {
	addr  net.Addr
	conns chan net.Conn

	once sync.Once
	done chan struct{}
	err  error // may be read once done is closed
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, l.err
	}
}

func (l *listener) Close() error {
	l.fail(net.ErrClosed)
	return nil
}

// fail makes Accept return err, which closes all links and stops the Grapevine node with that reason.
func (l *listener) fail(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.done)
	})
}
