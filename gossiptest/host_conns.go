package gossiptest

import (
	"context"
	"net"
	"runtime"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// Listen makes the host accept connections, at the address of [Host.Transport]. So the tested code may use
// HTTP, gRPC, TLS or anything else that works on a net.Conn, unmodified and in virtual time:
//
//	tr, err := grpctransport.Listen("", &grpctransport.Options{Listener: h.Listen(), Dialer: h.Dial})
//
// Listen ends the run if the host is listening already. Closing the listener does not close the connections
// that it has accepted. After a crash, Accept returns once the application closes the listener, or has ended.
//
// Connections have the latency of the network, lose nothing and keep the order: what the network or a
// [Sim.Rule] loses is sent again, and arrives late. A cut silently loses what is sent, and a connection that
// has lost data to it ends with ECONNRESET when the cut ends; the code above it may notice earlier. Write
// blocks while 256 KiB are written but not read. The faults Datagrams, Duplicate and Reorder have no effect.
//
// Goroutines do not take turns on connections, as they do on links. So a seed repeats simple protocols
// exactly, and others roughly, such as gRPC. Run takes both.
func (h *Host) Listen() net.Listener { return h.ListenPort(0) }

// ListenPort is Listen for one port, so that a host can have several servers. Listen, and port 0, get the
// connections to all other ports.
func (h *Host) ListenPort(port int) net.Listener {
	h.sim.useConns()
	l, err := h.run.Listen(port)
	if err != nil {
		h.sim.Fatal(err)
	}
	return l
}

// Dial opens a connection to the host at the given address, which must be listening. It returns
// once the connection is open. It fails if ctx ends, or if nobody answers within the DialTimeout of
// the [NetworkModel]. A host that is up but not listening closes the connection.
func (h *Host) Dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	name, text, _ := strings.Cut(to.String(), ":")
	port, _ := strconv.Atoi(text)
	h.sim.useConns()
	c, err := h.run.Stream(ctx, transport.MakeAddr(to.Network(), nameOf(name)), port)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// DialContext is Dial in the form of [net.Dialer], for http.Transport and others. The address is the name of
// a host, such as "n1", or its IP address, such as 10.0.0.1, with or without a port. The network has no
// effect.
func (h *Host) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return h.Dial(ctx, transport.MakeAddr(simhost.Network, address))
}

// useConns records that the run has connections. It first empties every sync.Pool, which takes two
// collections: libraries keep channels and timers there, and those of an earlier run cannot be used in this
// one.
func (s *Sim) useConns() {
	s.mu.Lock()
	first := !s.usesConns
	s.usesConns = true
	s.mu.Unlock()
	if first {
		runtime.GC()
		runtime.GC()
	}
}

// Break ends all links and connections between two hosts, like a device on the way that loses its
// state. Both ends are notified, after the data in flight: a reader gets ECONNRESET, not io.EOF.
// Break returns the number of links and connections that it ended. New ones can be opened at once.
func (s *Sim) Break(i, j int) int { return s.world.Break(i, j) }
