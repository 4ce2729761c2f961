package gossiptest

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// ListenPacket returns a datagram socket like that of [net.ListenPacket], for QUIC and other UDP-based protocols.
// The host with index i has the IP address 10.0.0.i and receives the datagrams sent to any of its ports. Datagrams
// are delivered like the messages of [Host.Send], except that those to a loopback address reach h itself, whatever the
// network's faults. A host that uses ListenPacket must not also use Send or [Host.Receive].
func (h *Host) ListenPacket() net.PacketConn {
	h.sim.useConns()
	h.acceptLinks()
	return &packetConn{h: h, closed: make(chan struct{}), changed: make(chan struct{})}
}

const packetPort = 10000 // source port of every datagram

type packetConn struct {
	h      *Host
	closed chan struct{}

	mu       sync.Mutex // guards the following fields
	isClosed bool       // whether Close has been called
	deadline time.Time  // read deadline; the zero Time disables it
	changed  chan struct{}
}

func (c *packetConn) ReadFrom(b []byte) (n int, from net.Addr, err error) {
	for {
		c.mu.Lock()
		deadline, changed := c.deadline, c.changed
		c.mu.Unlock()
		var late <-chan time.Time
		if !deadline.IsZero() {
			if !time.Now().Before(deadline) {
				return 0, nil, c.fail("read", os.ErrDeadlineExceeded)
			}
			late = time.After(time.Until(deadline))
		}
		select {
		case m := <-c.h.in:
			return copy(b, m.message), udpAddr(cmp.Or(m.loopback, simhost.IP(m.from))), nil
		case <-c.closed:
			return 0, nil, c.fail("read", net.ErrClosed)
		case <-c.h.run.Done():
			return 0, nil, c.fail("read", net.ErrClosed)
		case <-late:
		case <-changed:
		}
	}
}

func (c *packetConn) WriteTo(b []byte, to net.Addr) (n int, err error) {
	select {
	case <-c.closed:
		return 0, c.fail("write", net.ErrClosed)
	default:
	}
	host, err := netip.ParseAddrPort(to.String())
	i, ok := simhost.HostOfIP(host.Addr())
	name, _, notHostPort := net.SplitHostPort(to.String())
	own, isLoopback := simhost.Loopback(name)
	switch {
	case len(b) > simhost.MaxDatagram:
		return 0, c.fail("write", syscall.EMSGSIZE)
	case isLoopback && notHostPort == nil:
		c.h.sendLoopback(own, b)
	case err != nil:
		return 0, c.fail("write", fmt.Errorf("%w: use 10.0.0.i for the host with index i", err))
	case ok && i < c.h.sim.world.Len():
		c.h.Send(i, b)
	}
	return len(b), nil // as with UDP, a datagram to an unknown address is dropped silently
}

// sendLoopback sends a copy of b to the sockets of h, from the loopback address ip.
func (h *Host) sendLoopback(ip netip.Addr, b []byte) {
	m := receivedMessage{from: h.index, message: bytes.Clone(b), loopback: ip}
	h.sim.world.Locked(func() { h.sim.history.NonGossip = true })
	h.run.SendLoopback(m.message, func() {
		select {
		case h.in <- m:
		case <-h.run.Context().Done():
		}
	})
}

func (c *packetConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return c.fail("close", net.ErrClosed)
	}
	c.isClosed = true
	close(c.closed)
	return nil
}

func (c *packetConn) LocalAddr() net.Addr { return udpAddr(simhost.IP(c.h.index)) }

func (c *packetConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

func (c *packetConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	close(c.changed)
	c.changed = make(chan struct{})
	return nil
}

// SetWriteDeadline has no effect, because WriteTo never blocks.
func (c *packetConn) SetWriteDeadline(time.Time) error { return nil }

func (c *packetConn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "udp", Source: c.LocalAddr(), Err: err}
}

func udpAddr(ip netip.Addr) net.Addr {
	return &net.UDPAddr{IP: net.IP(ip.AsSlice()).To16(), Port: packetPort}
}

// nameOf converts a host's IP address, such as "10.0.0.1", to its name, "n1". It returns any other address
// unchanged.
func nameOf(address string) string {
	ip, err := netip.ParseAddr(address)
	if i, ok := simhost.HostOfIP(ip); err == nil && ok {
		return simhost.Name(i)
	}
	return address
}
