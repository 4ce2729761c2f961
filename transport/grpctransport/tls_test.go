package grpctransport_test

import (
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"path/filepath"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// secured returns options for mutual TLS, with a certificate for name that the CA a issues.
func secured(t testing.TB, a *testca.Authority, name string) *grpctransport.Options {
	t.Helper()
	return &grpctransport.Options{TLS: a.Mutual(t, testca.Named(name))}
}

// TestIdentity checks that both sides of a link see the name in the other's certificate.
func TestIdentity(t *testing.T) {
	a := testca.New(t)
	template := testca.Named("node-1")
	template.URIs = []*url.URL{{Scheme: "spiffe", Host: "example.org", Path: "/node/1"}}
	one := listen(t, &grpctransport.Options{TLS: a.Mutual(t, template)})
	two := listen(t, secured(t, a, "node-2"))
	plain := listen(t, nil)
	socket, err := grpctransport.Listen("unix:"+filepath.Join(socketdir.New(t), "node 3"), secured(t, a, "node-3"))
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	for _, tt := range []struct {
		name             string
		from, to         *grpctransport.Transport
		dialed, accepted string
	}{
		{"a URI before a name", one, two, "node-2", "spiffe://example.org/node/1"},
		{"a name", two, one, "spiffe://example.org/node/1", "node-2"},
		{"over a socket", socket, socket, "node-3", "node-3"},
		{"no TLS", plain, plain, "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dialed, accepted := connect(t, tt.from, tt.to)
			if got := dialed.Peer(); got.Identity != tt.dialed || got.Addr != tt.to.Addr() {
				t.Errorf("dialer's Peer = %+v, want %q at %s", got, tt.dialed, tt.to.Addr())
			}
			if got := accepted.Peer(); got.Identity != tt.accepted || got.Addr.Network() != tt.to.Addr().Network() {
				t.Errorf("acceptor's Peer = %+v, want %q over %s", got, tt.accepted, tt.to.Addr().Network())
			}
		})
	}
}

// TestRegisterDialTLS checks that DialTLS alone is sufficient for a Transport on a shared server.
func TestRegisterDialTLS(t *testing.T) {
	a := testca.New(t)
	n, _ := register(t, &grpctransport.Options{DialTLS: a.Mutual(t, testca.Named("node-1")), AllowPlaintext: true}, nil)
	if _, accepted := connect(t, n, listen(t, secured(t, a, "node-2"))); accepted.Peer().Identity != "node-1" {
		t.Errorf("Identity = %q, want node-1", accepted.Peer().Identity)
	}
}

// TestUnverifiedIdentity checks that a client certificate that the server requests but does not verify yields no
// identity.
func TestUnverifiedIdentity(t *testing.T) {
	a := testca.New(t)
	config := a.Mutual(t, testca.Named("node"))
	config.ClientAuth = tls.RequireAnyClientCert
	n := listen(t, &grpctransport.Options{TLS: config})
	if _, accepted := connect(t, n, n); accepted.Peer().Identity != "" {
		t.Errorf("Identity = %q, want none", accepted.Peer().Identity)
	}
}

// TestUnknownClients checks that peers without a certificate from the same CA cannot open a link.
func TestUnknownClients(t *testing.T) {
	n := listen(t, secured(t, testca.New(t), "node"))
	for _, tt := range []struct {
		name string
		opts *grpctransport.Options
	}{
		{"another authority", secured(t, testca.New(t), "stranger")},
		{"plaintext", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			stranger := listen(t, tt.opts)
			for _, way := range [][2]transport.Transport{{stranger, n}, {n, stranger}} {
				if l, err := way[0].Dial(t.Context(), way[1].Addr()); err == nil {
					t.Errorf("Dial of %s: got a link with %+v", way[1].Addr(), l.Peer())
					l.Close()
				}
			}
		})
	}
}

// TestRefusedCertificate checks that the dialing node learns why a server rejected its certificate.
func TestRefusedCertificate(t *testing.T) {
	a := testca.New(t)
	n := listen(t, secured(t, a, "node"))
	stranger := testca.New(t).Issue(t, testca.Named("stranger"))
	for _, tt := range []struct {
		name   string
		config *tls.Config
		want   string
	}{
		{"none", &tls.Config{RootCAs: a.Pool}, "remote error: tls: certificate required"},
		{"from another CA", &tls.Config{RootCAs: a.Pool, Certificates: []tls.Certificate{stranger}},
			"remote error: tls: unknown certificate authority"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			from := listen(t, &grpctransport.Options{DialCredentials: credentials.NewTLS(tt.config), ServerCredentials: insecure.NewCredentials()})
			for range 20 { // repeat, because the client's first write races with the server's alert
				l, err := from.Dial(t.Context(), n.Addr())
				if err == nil {
					l.Close()
				}
				checkError(t, err, tt.want)
			}
		})
	}
}

// TestTLSInBubble checks that TLS links work in virtual time with certificates that were issued in real time.
func TestTLSInBubble(t *testing.T) {
	a := testca.New(t)
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) served {
			opts := secured(t, a, h.String())
			opts.Listener, opts.Dialer = h.Listen(), h.Dial
			return served{listen(t, opts)}
		})
		dialed, err := c.App(0).Dial(s.Context(), c.App(1).Addr().WithServerName("localhost"))
		if err != nil {
			s.Fatal(err)
		}
		defer dialed.Close()
		if got := dialed.Peer().Identity; got != "n1" {
			s.Errorf("Identity = %q, want n1", got)
		}
	})
}

// TestOnRefused checks that rejected certificates are reported, and that peers that just disconnect are not.
func TestOnRefused(t *testing.T) {
	a := testca.New(t)
	n := listen(t, secured(t, a, "node"))
	type refusal struct {
		from transport.Addr
		err  error
	}
	refusals := make(chan refusal, 10)
	n.OnRefused(func(from transport.Addr, err error) { refusals <- refusal{from, err} })
	probe, err := net.Dial("tcp", n.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	probe.Close()
	for _, tt := range []struct {
		name string
		opts *grpctransport.Options
		want string
	}{
		{"no certificate", &grpctransport.Options{DialCredentials: credentials.NewTLS(&tls.Config{RootCAs: a.Pool}), ServerCredentials: insecure.NewCredentials()},
			"client didn't provide a certificate"},
		{"plaintext", nil, "first record does not look like a TLS handshake"},
		{"it refuses ours", secured(t, testca.New(t), "stranger"), "remote error: tls: bad certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l, err := listen(t, tt.opts).Dial(t.Context(), n.Addr())
			if err == nil {
				l.Close()
				t.Fatal("got a link")
			}
			if tt.opts == nil {
				checkError(t, err, "connected without TLS")
			}
			got := <-refusals
			checkError(t, got.err, tt.want)
			if host, _, _ := net.SplitHostPort(got.from.String()); host != "127.0.0.1" {
				t.Errorf("it comes from %q, want the peer's address", got.from)
			}
		})
	}
}

// TestDialNamesCause checks that errors from Dial wrap the underlying cause and have a concise message.
func TestDialNamesCause(t *testing.T) {
	n := listen(t, secured(t, testca.New(t), "node"))
	stranger := listen(t, secured(t, testca.New(t), "stranger"))
	_, err := stranger.Dial(t.Context(), n.Addr())
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok || status.Code(err) != codes.Unavailable {
		t.Errorf("bad certificate: %v, want an error of TLS and of gRPC", err)
	}
	nobody := refused(t)
	_, err = stranger.Dial(t.Context(), nobody)
	if !errors.Is(err, syscall.ECONNREFUSED) || status.Code(err) != codes.Unavailable {
		t.Errorf("Dial of a closed port: %v, want ECONNREFUSED and a status", err)
	}
	_, cause := net.Dial("tcp", nobody.String()) // the text depends on the operating system
	if got, want := err.Error(), system.SocketError(cause).Error(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
