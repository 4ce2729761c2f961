package networktest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	mbit       = 125_000   // one megabit per second, in bytes per second
	sendBuffer = 128 << 10 // as streamtransport sets it on Linux
	port       = 7946
)

// A network is the vocabulary for the machines of a simulation, whose nodes run the real streamtransport over simulated TCP. The
// machine with the number i has the address address(i) and the host index i, by which faults name it.
type network struct {
	*gossiptest.Deployment
	t      *gossiptest.Sim
	rate   int // line rate of the machines that start from now on, in bytes per second; 0 means no limit
	buffer int // gossiptest.ConnectionModel.Buffer, from the next start of a machine with a rate; 0 means sendBuffer

	endRates []func() // by machine
	packet   int      // gossiptest.ConnectionModel.Packet, which follows the slowest line

	mu      sync.Mutex              // guards the following fields
	noDials func(from, to int) bool // reports whether a firewall drops a new connection; may be nil
	conns   []*conn
}

// simulate runs a scenario with one seed.
func simulate(t *testing.T, f func(n *network)) {
	t.Helper()
	sample.Admit(t)
	if os.Getenv("GOSSIPTEST_CHECK") == "" {
		t.Setenv("GOSSIPTEST_CHECK", "none") // a second run would double the cost, and connections may differ between runs anyway
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		n := &network{Deployment: gossiptest.NewDeployment(s), t: s}
		s.StrictTCP()
		s.MaxSteps(50_000_000)
		n.setLatency(500 * time.Microsecond)
		f(n)
		for machine := range n.endRates {
			n.powerOff(machine) // is cheaper than a shutdown of each node
		}
	})
}

func address(machine int) transport.Addr {
	return transport.MakeAddr("tcp", fmt.Sprintf("10.0.0.%d:%d", machine, port))
}

// machineAt is the inverse of address. It returns -1 for any other address.
func machineAt(addr string) int {
	if a, err := netip.ParseAddrPort(addr); err == nil && a.Addr().Is4() {
		return int(a.Addr().As4()[3])
	}
	return -1
}

// between returns the numbers from first to last.
func between(first, last int) (all []int) {
	for i := first; i <= last; i++ {
		all = append(all, i)
	}
	return all
}

// setLatency sets the one-way latency of the connections that open from now on.
func (n *network) setLatency(d time.Duration) {
	n.setDistance(func(_, _ int) time.Duration { return d })
}

func (n *network) setDistance(f func(from, to int) time.Duration) {
	n.t.Network(gossiptest.NetworkModel{Distance: f, Jitter: -1})
}

// plug turns a machine on, and gives it a line of n.rate.
func (n *network) plug(machine int) {
	for len(n.endRates) <= machine {
		n.Index(address(len(n.endRates)).String()) // adds the machines in the order of their numbers
		n.endRates = append(n.endRates, func() {})
	}
	n.PowerOn(address(machine).String())
	n.endRates[machine]()
	if n.rate == 0 {
		return
	}
	n.endRates[machine] = n.t.Impose(fault.Fault{Kind: fault.HostRate, Nodes: []int{machine}, Amount: float64(n.rate)})
	if packet := max(1400, n.rate/200); n.packet == 0 || packet < n.packet {
		n.packet = packet
	}
	n.t.Connections(gossiptest.ConnectionModel{Buffer: cmp.Or(n.buffer, sendBuffer), Packet: n.packet})
}

// powerOff turns a machine off. It sends nothing more, so its peers do not learn that the connections are closed.
func (n *network) powerOff(machine int) {
	n.PowerOff(address(machine).String())
	for _, c := range n.connections() {
		if c.from == machine && c.isForgotten.Load() {
			c.Close() // its Read does not notice the crash
		}
	}
}

// partition cuts each of the sides off from all other machines.
func (n *network) partition(sides ...[]int) (heal func()) {
	var heals []func()
	for _, side := range sides {
		heals = append(heals, n.t.Impose(fault.Fault{Kind: fault.Partition, Nodes: side}))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// dropDials makes a firewall drop the new connections for which f returns true.
func (n *network) dropDials(f func(from, to int) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noDials = f
}

func (n *network) isDropped(from, to int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.noDials != nil && n.noDials(from, to)
}

// countBytes counts the bytes that pass between the machines for which f returns true, until the result is called.
func (n *network) countBytes(f func(from, to int) bool) (stop func() int) {
	sum := 0
	remove := n.t.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
		if f(p.From, p.To) {
			sum += len(p.Frame)
		}
		return gossiptest.Verdict{}
	})
	return func() int {
		remove()
		return sum
	}
}

// listen returns the transport of a process on h. It is encrypted unless config is nil.
func listen(h *gossiptest.Host, advertised transport.Addr, config *tls.Config,
	dial func(ctx context.Context, addr string) (net.Conn, error),
) (transport.Transport, error) {
	return streamtransport.Listen("", &streamtransport.Options{
		Listener: h.ListenPort(port), Advertise: advertised, TLS: config, AllowPlaintext: config == nil,
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) { return dial(ctx, to.String()) },
	})
}

// dial connects from h to addr. Like TCP, it tries again every second while there is no response.
func (n *network) dial(ctx context.Context, h *gossiptest.Host, addr string) (net.Conn, error) {
	for to := machineAt(addr); ; {
		err := error(syscall.EHOSTUNREACH)
		if to >= 0 && !n.isDropped(h.Index(), to) {
			var inner net.Conn
			if inner, err = h.Dial(ctx, address(to)); err == nil {
				c := &conn{Conn: inner, from: h.Index(), to: to, closed: make(chan struct{})}
				n.mu.Lock()
				defer n.mu.Unlock()
				n.conns = append(slices.DeleteFunc(n.conns, (*conn).isClosed), c)
				return c, nil
			}
		}
		switch {
		case errors.Is(err, syscall.ETIMEDOUT):
		case !errors.Is(err, syscall.EHOSTUNREACH):
			return nil, err
		case sleep(ctx, time.Second) != nil:
			return nil, ctx.Err()
		}
	}
}

// connections returns the connections that their dialers have not closed.
func (n *network) connections() []*conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.conns), (*conn).isClosed)
}

// A conn is the dialing end of a connection, which a router can forget. Nothing passes in either direction after that, although
// new connections between the same machines work.
type conn struct {
	net.Conn
	from, to    int
	isForgotten atomic.Bool
	closed      chan struct{}
	closeOnce   sync.Once
}

func (c *conn) Write(b []byte) (int, error) {
	if c.isForgotten.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// forget makes the router forget the connection.
func (c *conn) forget() {
	c.isForgotten.Store(true)
	_ = c.SetReadDeadline(time.Now()) // makes a Read that is in progress notice
}

func (c *conn) Read(b []byte) (int, error) {
	if n, err := c.Conn.Read(b); !c.isForgotten.Load() {
		return n, err
	}
	<-c.closed
	return 0, net.ErrClosed
}

func (c *conn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	if c.isForgotten.Load() {
		return nil
	}
	return c.Conn.Close()
}

// hasEnded reports whether the accepting end closes the forgotten connection within a second.
func (c *conn) hasEnded() bool {
	_ = c.SetReadDeadline(time.Now().Add(time.Second))
	_, err := io.Copy(io.Discard, c.Conn)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func (c *conn) isClosed() bool { return nodetest.IsClosed(c.closed) }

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
