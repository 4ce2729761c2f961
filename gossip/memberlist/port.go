package memberlist

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// packetBuffer is the number of packets that can wait for memberlist, after which they wait in the Transport. Without a buffer, each
// packet needs both goroutines to be scheduled, so a process that is short of CPU receives only one per pass through its run queue.
const packetBuffer = 256

// A port shares the application's Transport between memberlist and Grapevine, which therefore needs no port of its own,
// and inherits the security of a custom Transport. It is the Transport of the real memberlist.
//
// The first byte of a stream or a packet identifies its protocol: those of memberlist begin with a small message type or
// encryption version, or with 244 for a label.
type port struct {
	Transport
	conf  *Config
	addr  net.Addr // the advertised address
	token token

	packets  chan *Packet            // incoming packets for memberlist
	streams  chan net.Conn           // incoming streams for memberlist
	session  atomic.Pointer[session] // receives the incoming streams for Grapevine
	receipts func(packet []byte)     // receives the packets for the repairer; nil without a Delegate
	joins    joinWatchers

	isLeaving atomic.Bool

	opened chan struct{} // closed when incoming traffic may be read
	closed chan struct{} // closed when the Transport has shut down
}

var _ NodeAwareTransport = (*port)(nil)

// listen opens the Transport that memberlist uses by default. If the system picks the port, listen stores it in conf.
func listen(conf *Config, logger *log.Logger) (Transport, error) {
	const attempts = 10 // a free TCP port may be in use for UDP
	for attempt := 1; ; attempt++ {
		config := &NetTransportConfig{BindAddrs: []string{conf.BindAddr}, BindPort: conf.BindPort, Logger: logger}
		if to := metricLabels(config); to.IsValid() {
			to.Set(metricLabels(conf))
		}
		t, err := NewNetTransport(config)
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

// isReachable reports whether other machines may be able to connect to a member with the application's configuration. The
// advertised address does not count, and a Transport does not say where it listens.
func isReachable(conf *Config) bool {
	if conf.Transport != nil {
		_, isInMemory := conf.Transport.(*MockTransport)
		return !isInMemory
	}
	// memberlist listens on all interfaces if BindAddr is not an IP address, even if it is "localhost".
	return endpoint.IsExposed(&net.TCPAddr{IP: net.ParseIP(conf.BindAddr), Port: conf.BindPort})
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

func newPort(conf *Config, t token) (*port, error) {
	ip, number, err := conf.Transport.FinalAdvertiseAddr(conf.AdvertiseAddr, conf.AdvertisePort)
	if err != nil {
		return nil, fmt.Errorf("choose the advertised address: %w", err)
	}
	p := &port{
		Transport: conf.Transport, conf: conf, addr: &net.TCPAddr{IP: ip, Port: number}, token: t,
		packets: make(chan *Packet, packetBuffer), streams: make(chan net.Conn), opened: make(chan struct{}), closed: make(chan struct{}),
	}
	return p, nil
}

func (p *port) StreamCh() <-chan net.Conn { return p.streams }
func (p *port) PacketCh() <-chan *Packet  { return p.packets }

// Shutdown is called once, by memberlist.
func (p *port) Shutdown() error {
	defer close(p.closed)
	return p.Transport.Shutdown()
}

func (p *port) WriteToAddress(b []byte, to Address) (time.Time, error) {
	if rest, ok := strings.CutPrefix(to.Name, string(p.token)); ok { // see repairer.send
		b, to.Name = append([]byte(rest[:tagSize]), b...), rest[tagSize:]
	}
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
	return p.joins.observe(c, to), nil
}

func (p *port) dialTransport(to Address, timeout time.Duration) (net.Conn, error) {
	if t, ok := p.Transport.(NodeAwareTransport); ok {
		return t.DialAddressTimeout(to, timeout)
	}
	return p.DialTimeout(to.Addr, timeout)
}

// dial opens a stream for Grapevine. A Transport takes no context, so a canceled dial finishes in the background.
func (p *port) dial(ctx context.Context, to Address, timeout time.Duration) (net.Conn, error) {
	var c net.Conn
	done := make(chan error)
	go func() {
		var err error
		c, err = p.dialTransport(to, timeout)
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

// serve opens the port, and routes incoming streams. Once ctx is done it closes them, but it keeps receiving them until
// the Transport has shut down, which would otherwise block.
func (p *port) serve(ctx context.Context) {
	close(p.opened)
	go p.routePackets()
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

// routePackets hands each incoming packet to its protocol, until the Transport has shut down.
func (p *port) routePackets() {
	for tag := p.token.repairTag(); ; {
		select {
		case packet, ok := <-p.Transport.PacketCh():
			if !ok {
				return
			}
			if p.receipts != nil && len(packet.Buf) > 0 && packet.Buf[0] == receiptsPacket {
				p.receipts(packet.Buf)
				continue
			}
			if repairs, ok := bytes.CutPrefix(packet.Buf, tag); ok {
				packet.Buf = repairs // memberlist decrypts them, and passes them to broadcaster.NotifyMsg
			}
			select {
			case p.packets <- packet:
			case <-p.closed:
			}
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
	case first[0] == identityQuery:
		p.answerIdentityQuery(c)
		return false
	case streamtransport.IsFirstByte(first[0]):
		s := p.session.Load()
		if s.keys.update() != nil {
			return false
		}
		to, gone = s.links.conns, s.links.done
	}
	select {
	case to <- &peekedConn{c, first}:
		return true
	case <-gone:
		return false
	}
}

// A listener passes Grapevine's streams to streamtransport.
type listener struct {
	addr  net.Addr
	conns chan net.Conn

	once sync.Once
	done chan struct{}
	err  error // may be read once done is closed
}

func newListener(addr net.Addr) *listener {
	return &listener{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return newLinkConn(c), nil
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
