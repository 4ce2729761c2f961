package streamtransport_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// listen returns a transport that is closed when the test finishes. The address "unix" selects a socket in a
// temporary directory.
func listen(t testing.TB, address string, opts *streamtransport.Options) *streamtransport.Transport {
	t.Helper()
	if address == "unix" {
		address = "unix:" + filepath.Join(socketdir.New(t), "s")
	}
	tr, err := streamtransport.Listen(address, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	return tr
}

// TestContract runs the conformance suite over TCP, Unix sockets and TLS.
func TestContract(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	certs := testca.New(t)
	for _, tt := range []struct {
		name, address string
		opts          func(t *testing.T, i int) *streamtransport.Options
		links         int
		soak          time.Duration // TLS has every timeout that the others have
	}{
		{name: "tcp", address: "127.0.0.1:0", links: 1000, soak: -1},
		{name: "unix", address: "unix", links: 100, soak: -1},
		{name: "tls", address: "127.0.0.1:0", links: 100, soak: 12 * time.Second, opts: func(t *testing.T, i int) *streamtransport.Options {
			return &streamtransport.Options{TLS: certs.Mutual(t, testca.Named(fmt.Sprint("node-", i)))}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() {
				if tt.name != "tcp" {
					t.Skip("-short runs the suite over plain TCP only")
				}
				tt.links = 100
			}
			conformance.TestTransport(t, conformance.TransportHarness{
				New: func(t *testing.T, n int) (ts []transport.Transport) {
					for i := range n {
						var opts *streamtransport.Options
						if tt.opts != nil {
							opts = tt.opts(t, i)
						}
						ts = append(ts, listen(t, tt.address, opts))
					}
					return ts
				},
				MaxFrame: streamtransport.DefaultMaxFrame,
				Silent:   transport.MakeAddr("tcp", silent.Addr().String()),
				Links:    tt.links,
				Soak:     tt.soak,
			})
		})
	}
}

// TestUnknownClients checks that clients that stay silent or speak another protocol get no link, and do not lock out a
// real peer.
func TestUnknownClients(t *testing.T) {
	tr := listen(t, "127.0.0.1:0", nil)
	refused := make(chan error, 1)
	tr.OnRefused(func(_ transport.Addr, err error) { refused <- err })
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", tr.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	for range 1000 { // far more than maxHandshakes
		dial()
	}
	for _, tt := range []struct{ says, want string }{
		{"GET / HTTP/1.1\r\n\r\n", `protocol mismatch: the peer sent "GET / HTTP/1"`},
		{"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x00", "the peer requires TLS"},
	} {
		if _, err := io.WriteString(dial(), tt.says); err != nil {
			t.Fatal(err)
		}
		if err := <-refused; err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("the transport reports %v, want %q", err, tt.want)
		}
	}
	peer := listen(t, "127.0.0.1:0", nil)
	dialed, accepted := connect(t, peer, tr)
	if err := dialed.Send([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	if got, err := accepted.Recv(); err != nil || string(got) != "hello" {
		t.Errorf("Recv = %q, %v, want the frame of the peer", got, err)
	}
}

// TestWithoutTLS checks the error that is reported when a load balancer sends a PROXY protocol header to a node
// that expects TLS.
func TestWithoutTLS(t *testing.T) {
	tr := listen(t, "127.0.0.1:0", &streamtransport.Options{TLS: testca.New(t).Mutual(t, nil)})
	refused := make(chan error, 1)
	tr.OnRefused(func(_ transport.Addr, err error) { refused <- err })
	conn, err := net.Dial("tcp", tr.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"); err != nil {
		t.Fatal(err)
	}
	if err := <-refused; !strings.Contains(err.Error(), `does not use TLS (it sent "PROXY")`) {
		t.Errorf("the transport reports %v, want the beginning of the header", err)
	}
}

// connect opens a link and returns both of its sides.
func connect(t testing.TB, from, to *streamtransport.Transport) (dialed, accepted transport.Link) {
	t.Helper()
	dialed, err := from.Dial(t.Context(), to.Addr())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err = to.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return dialed, accepted
}

// TestFrameOverLimit checks that a frame above the receiver's size limit closes the link before the frame is
// buffered.
func TestFrameOverLimit(t *testing.T) {
	large := listen(t, "127.0.0.1:0", nil)
	small := listen(t, "127.0.0.1:0", &streamtransport.Options{MaxFrame: 64 << 10})
	dialed, accepted := connect(t, large, small)
	go dialed.Send(make([]byte, 1<<20))
	if _, err := accepted.Recv(); !errors.Is(err, transport.ErrClosed) || !strings.Contains(err.Error(), "frame too large: the local limit is 65536 bytes") {
		t.Errorf("Recv = %v, want ErrClosed, since the frame is over the limit", err)
	}
}

// TestDialErrors checks that errors from Dial tell an operator what is wrong.
func TestDialErrors(t *testing.T) {
	certs, others := testca.New(t), testca.New(t)
	secured := func(a *testca.Authority) *streamtransport.Options {
		return &streamtransport.Options{TLS: a.Mutual(t, nil)}
	}
	web, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer web.Close()
	go func() {
		for {
			conn, err := web.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\n\r\n")
		}
	}()
	plain := listen(t, "127.0.0.1:0", nil)
	tlsNode := listen(t, "127.0.0.1:0", secured(certs))
	none := filepath.Join(socketdir.New(t), "none")
	_, noListener := net.Dial("unix", none) // the text depends on the operating system
	for _, tt := range []struct {
		name         string
		from         *streamtransport.Transport
		to           transport.Addr
		want         string
		unauthorized bool
	}{
		{"no listener", plain, transport.MakeAddr("unix", none), noListener.Error(), false},
		{"no address", plain, transport.Addr{}, "network", false},
		{"another protocol", plain, transport.MakeAddr("tcp", web.Addr().String()), "protocol mismatch", false},
		{"without TLS", plain, tlsNode.Addr(), "the peer requires TLS", false},
		{"with TLS where there is none", tlsNode, plain.Addr(), "does not use TLS", false},
		{"with certificates of another authority", listen(t, "127.0.0.1:0", secured(others)), tlsNode.Addr(), "certificate", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l, err := tt.from.Dial(t.Context(), tt.to)
			if err == nil {
				l.Close()
				t.Fatal("Dial returns a link")
			}
			if !strings.Contains(err.Error(), tt.want) || errors.Is(err, transport.ErrUnauthorized) != tt.unauthorized {
				t.Errorf("Dial = %v (unauthorized: %t), want %q (%t)", err, errors.Is(err, transport.ErrUnauthorized), tt.want, tt.unauthorized)
			}
		})
	}
}

// TestSocketPathIsNoHost checks that the part of a socket path before a colon is not taken for the name that the peer's
// certificate must have.
func TestSocketPathIsNoHost(t *testing.T) {
	certs := testca.New(t)
	to := listen(t, "127.0.0.1:0", &streamtransport.Options{TLS: certs.Mutual(t, testca.Named("node-1"))})
	from := listen(t, "127.0.0.1:0", &streamtransport.Options{
		TLS: certs.Mutual(t, testca.Named("node-2")),
		Dialer: func(ctx context.Context, _ transport.Addr) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", to.Addr().String())
		},
	})
	l, err := from.Dial(t.Context(), transport.MakeAddr("unix", `C:\run\node.sock`))
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestIdentity(t *testing.T) {
	certs := testca.New(t)
	template := testca.Named("node-1")
	template.URIs = []*url.URL{{Scheme: "spiffe", Host: "example.org", Path: "/node/1"}}
	one := listen(t, "127.0.0.1:0", &streamtransport.Options{TLS: certs.Mutual(t, template)})
	two := listen(t, "unix", &streamtransport.Options{TLS: certs.Mutual(t, testca.Named("node-2"))})
	dialed, accepted := connect(t, one, two)
	if d, a := dialed.Peer().Identity, accepted.Peer().Identity; d != "node-2" || a != "spiffe://example.org/node/1" {
		t.Errorf("the two sides see %q and %q, want node-2 and the URI of node 1", d, a)
	}
}

func TestListenErrors(t *testing.T) {
	for _, tt := range []struct {
		address string
		opts    *streamtransport.Options
		want    string
	}{
		{"", nil, "an address or a Listener is required"},
		{"unix:", nil, "an address or a Listener is required"},
		{"127.0.0.1:0", &streamtransport.Options{MaxFrame: 1}, "MaxFrame 1 is less than 65536"},
		{"127.0.0.1:0", &streamtransport.Options{TLS: &tls.Config{}}, "TLS has no certificate"},
		{"127.0.0.1:0", &streamtransport.Options{Advertise: transport.MakeAddr("tcp", ":7946")}, "the wildcard address"},
		{"nowhere", nil, "missing port"},
	} {
		if tr, err := streamtransport.Listen(tt.address, tt.opts); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("Listen(%q, %+v) = %v, %v, want an error with %q", tt.address, tt.opts, tr, err, tt.want)
		}
	}
}

// pipes is a listener and dialer for unbuffered in-memory connections.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn, ok := <-p; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return transport.MakeAddr("pipe", "one") }

// plain is a connection type that is not comparable, so it cannot be a map key.
type plain struct {
	net.Conn
	_ []byte
}

func TestConnectionsWithoutBuffer(t *testing.T) {
	p := make(pipes)
	one := listen(t, "", &streamtransport.Options{Listener: p})
	two := listen(t, "127.0.0.1:0", &streamtransport.Options{Dialer: func(context.Context, transport.Addr) (net.Conn, error) {
		here, there := net.Pipe()
		p <- plain{Conn: there}
		return plain{Conn: here}, nil
	}})
	dialed, accepted := connect(t, two, one)
	go dialed.Send([]byte("hello"))
	if got, err := accepted.Recv(); err != nil || string(got) != "hello" {
		t.Errorf("Recv = %q, %v, want the frame", got, err)
	}
}

func TestDialerReturnsNil(t *testing.T) {
	tr := listen(t, "127.0.0.1:0", &streamtransport.Options{Dialer: func(context.Context, transport.Addr) (net.Conn, error) { return nil, nil }})
	if _, err := tr.Dial(t.Context(), tr.Addr()); err == nil || !strings.Contains(err.Error(), "neither a connection nor an error") {
		t.Errorf("Dial = %v, want an error that blames the Dialer", err)
	}
}

// flaky is a listener that first fails temporarily and then permanently.
type flaky struct {
	net.Listener
	errs []error
}

func (l *flaky) Accept() (net.Conn, error) {
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, err
}

func TestListenerFails(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	final := errors.New("out of order")
	tr := listen(t, "", &streamtransport.Options{Listener: &flaky{inner, []error{errNoFiles, final}}})
	if _, err := tr.Accept(); !errors.Is(err, transport.ErrClosed) || !errors.Is(err, final) {
		t.Errorf("Accept = %v, want an error that wraps ErrClosed and %v", err, final)
	}
	if _, err := tr.Dial(context.Background(), tr.Addr()); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("Dial = %v, want an error that wraps ErrClosed", err)
	}
}
