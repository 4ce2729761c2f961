package bottlenecktest

import (
	"context"
	"net"
	"sync"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// An internet connects hosts with a model of TCP.
type internet struct {
	*bottleneck
	unit  unit
	hosts map[int]*host
}

// A packet is one transmission of a segment, or an acknowledgment or a reset.
type packet struct {
	segment
	src, dst *conn // dst is nil in a request to connect
	ack      int   // the number of the next segment that the sender expects
	rst      bool
}

// newInternet returns a network without a limit, which works until ctx ends.
func newInternet(ctx context.Context, u unit) *internet {
	return &internet{newBottleneck(ctx), u, make(map[int]*host)}
}

func (n *internet) listen(_ context.Context, on *gossiptest.Host, addr transport.Addr, opts streamtransport.Options) (transport.Transport, error) {
	h := &host{internet: n, number: on.Index(), accepted: make(chan net.Conn, 4096), done: make(chan struct{})}
	n.locked(func() { n.hosts[h.number] = h })
	opts.Listener, opts.Dialer, opts.Advertise = h, h.dial, addr
	return streamtransport.Listen("", &opts)
}

// route sends p. The caller must hold n.mu.
func (n *internet) route(from, to int, p packet) {
	const headers = 112 // IP, TCP with timestamps, and WireGuard
	cost := 1.0
	if n.unit == kilobits {
		cost = float64(len(p.data)+headers) * 8 / 1000
	}
	n.send(from, to, cost, func() { n.arrive(from, to, p) })
}

func (n *internet) arrive(from, to int, p packet) {
	c := p.dst
	if c == nil && p.syn {
		if h := n.hosts[to]; p.src.acceptor == nil && h != nil {
			p.src.acceptor = h.newConn(from)
			p.src.acceptor.peer = p.src
		}
		c = p.src.acceptor
		if c != nil && c.err == nil {
			c.transmit(0)
			return
		}
	}
	switch {
	case c != nil && c.err == nil:
		c.receive(p)
	case !p.rst:
		n.route(to, from, packet{dst: p.src, rst: true})
	}
}

// A host is a net.Listener that can also dial.
type host struct {
	*internet
	number   int
	accepted chan net.Conn
	done     chan struct{}
	stop     sync.Once
}

func (h *host) Addr() net.Addr { return transport.MakeAddr(network, nameOf(h.number)) }

func (h *host) Accept() (net.Conn, error) {
	select {
	case c := <-h.accepted:
		return c, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

func (h *host) Close() error {
	h.stop.Do(func() {
		close(h.done)
		h.locked(func() { delete(h.hosts, h.number) })
	})
	return nil
}

func (h *host) dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.newConn(numberOf(to.String()))
	c.isDialer = true
	c.transmit(0)
	stop := context.AfterFunc(ctx, func() {
		h.locked(func() {
			if !c.isOpen {
				c.end(ctx.Err())
			}
		})
	})
	defer stop()
	for !c.isOpen && c.err == nil {
		c.changed.Wait()
	}
	if c.err != nil {
		return nil, c.err
	}
	return c, nil
}
