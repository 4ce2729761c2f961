package conformance_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// This file contains the code to which docs/plugins.md links, and tests of its advice.

// Listener is a net.Listener for connections that another library accepts and passes to Deliver.
type Listener struct {
	Stop func() // called by Close to stop the source of the connections; may be nil

	addr   transport.Addr
	conns  chan net.Conn
	closed chan struct{}
	close  sync.Once
}

func NewListener(addr transport.Addr) *Listener {
	return &Listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Deliver passes a new connection to Accept. If it fails, it closes the connection.
func (l *Listener) Deliver(ctx context.Context, c net.Conn) error {
	select {
	case l.conns <- c:
		return nil
	case <-l.closed:
		c.Close()
		return net.ErrClosed
	case <-ctx.Done():
		c.Close()
		return ctx.Err()
	}
}

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *Listener) Addr() net.Addr { return l.addr }

func (l *Listener) Close() error {
	l.close.Do(func() {
		close(l.closed)
		if l.Stop != nil {
			l.Stop()
		}
	})
	return nil
}

// Pipes connects the nodes of one process.
type Pipes map[transport.Addr]*Listener

// Listen returns the transport of one node. Call it for all nodes before any of them dials.
func (p Pipes) Listen(name string) (*streamtransport.Transport, error) {
	addr := transport.MakeAddr("pipe", name)
	p[addr] = NewListener(addr)
	return streamtransport.Listen("", &streamtransport.Options{Listener: p[addr], Dialer: p.Dial})
}

func (p Pipes) Dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	l, ok := p[to]
	if !ok {
		return nil, fmt.Errorf("no node %q", to)
	}
	near, far := net.Pipe()
	if err := l.Deliver(ctx, far); err != nil {
		return nil, err
	}
	return near, nil
}

func TestPipes(t *testing.T) {
	silent := transport.MakeAddr("pipe", "silent")
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) (ts []transport.Transport) {
			pipes := Pipes{silent: NewListener(silent)} // its Accept is never called
			for i := range n {
				tr, err := pipes.Listen(fmt.Sprint("node-", i))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { tr.Close() })
				ts = append(ts, tr)
			}
			return ts
		},
		MaxFrame: streamtransport.DefaultMaxFrame,
		Silent:   silent,
		Soak:     time.Second, // pipes have no timeouts to outlast
	})
}

// NewUpgrade returns a transport on the HTTP server at addr, and the handler that the application must mount there.
func NewUpgrade(addr string) (*streamtransport.Transport, http.Handler, error) {
	l := NewListener(transport.MakeAddr("http", addr))
	tr, err := streamtransport.Listen("", &streamtransport.Options{Listener: l, Dialer: dialUpgrade})
	return tr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "gossip" {
			http.Error(w, "upgrade required", http.StatusUpgradeRequired)
			return
		}
		if c, rw, err := http.NewResponseController(w).Hijack(); err == nil {
			io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\n\r\n") // a failure shows in the next Read
			l.Deliver(context.Background(), bufferedConn{c, rw.Reader})
		}
	}), err
}

func dialUpgrade(ctx context.Context, to transport.Addr) (net.Conn, error) {
	if to.Network() != "http" {
		return nil, fmt.Errorf("cannot dial network %q", to.Network())
	}
	c, err := new(net.Dialer).DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: gossip\r\n\r\n", to)
	r := bufio.NewReader(c)
	resp, err := http.ReadResponse(r, nil)
	if !stop() {
		return nil, ctx.Err()
	}
	if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		err = fmt.Errorf("%s has responded with %s", to, resp.Status)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return bufferedConn{c, r}, nil
}

// A bufferedConn reads through the buffer of its handshake, which may hold the first bytes of the link.
type bufferedConn struct {
	net.Conn
	r io.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

func TestUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for real sockets")
	}
	h := upgradeHarness(t)
	h.Soak, h.Links = time.Second, 100 // there is no timeout to outlast
	conformance.TestTransport(t, h)
}

func upgradeHarness(t *testing.T) conformance.TransportHarness {
	var servers [15]*httptest.Server // New is never asked for more
	var mounted [15]atomic.Pointer[http.Handler]
	for i := range servers {
		servers[i] = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			(*mounted[i].Load()).ServeHTTP(w, r)
		}))
		t.Cleanup(servers[i].Close)
	}
	silent := httptest.NewUnstartedServer(nil) // listens, but never responds
	t.Cleanup(silent.Close)
	return conformance.TransportHarness{
		New: func(t *testing.T, n int) (ts []transport.Transport) {
			for i := range n {
				tr, handler, err := NewUpgrade(servers[i].Listener.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { tr.Close() })
				mounted[i].Store(&handler)
				ts = append(ts, tr)
			}
			return ts
		},
		MaxFrame: streamtransport.DefaultMaxFrame,
		Silent:   transport.MakeAddr("http", silent.Listener.Addr().String()),
	}
}

// Registry is a resolver that asks a service registry for the nodes of a region.
func Registry(lookup func(ctx context.Context, service string) (hosts []string, err error)) resolver.Resolver {
	return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
		hosts, err := lookup(ctx, "flags")
		if err != nil {
			return nil, fmt.Errorf("look up flags: %w", err)
		}
		var addrs []transport.Addr
		for _, host := range hosts {
			addrs = append(addrs, transport.MakeAddr("tcp", host+":7946"))
		}
		return addrs, nil
	})
}

func TestRegistry(t *testing.T) {
	conformance.TestResolver(t, conformance.ResolverHarness{
		Soak: -1,
		New: func(t *testing.T) resolver.Resolver {
			return Registry(func(context.Context, string) ([]string, error) { return []string{"db1", "db2"}, nil })
		},
		Want: []transport.Addr{transport.MakeAddr("tcp", "db1:7946"), transport.MakeAddr("tcp", "db2:7946")},
		Silent: func(t *testing.T) resolver.Resolver {
			return Registry(func(ctx context.Context, _ string) ([]string, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
		},
	})
}

func TestSkewedClock(t *testing.T) {
	conformance.TestClock(t, conformance.ClockHarness{
		New: func(t *testing.T) clock.Clock {
			return clock.From(func() time.Time { return time.Now().Add(time.Hour) }, time.AfterFunc)
		},
	})
}

// Watched adds change notifications to a resolver.
type Watched struct {
	resolver.Resolver
	Events <-chan struct{} // receives a value after each change to the source
}

func (w Watched) Watch(ctx context.Context, changed func()) error {
	for {
		select {
		case <-w.Events:
			changed()
		case <-ctx.Done():
			return nil
		}
	}
}

var _ resolver.Watcher = Watched{}
