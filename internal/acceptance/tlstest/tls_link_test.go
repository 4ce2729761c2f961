package tlstest_test

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// kind is a transport implementation that supports the TLS options.
type kind struct {
	name string
	open func(address string, accepting, dialing *tls.Config) (transport.Refuser, error)
}

var kinds = []kind{
	{"grpctransport", func(address string, accepting, dialing *tls.Config) (transport.Refuser, error) {
		return grpctransport.Listen(address, &grpctransport.Options{TLS: accepting, DialTLS: dialing})
	}},
	{"streamtransport", func(address string, accepting, dialing *tls.Config) (transport.Refuser, error) {
		return streamtransport.Listen(address, &streamtransport.Options{TLS: accepting, DialTLS: dialing})
	}},
}

// listen returns a transport that uses config for both dialing and accepting. It is closed when the test finishes.
func (k kind) listen(t *testing.T, address string, config *tls.Config) transport.Refuser {
	t.Helper()
	node, err := k.open(address, config, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}

// TestLinksWithRenewedFiles replaces the CA of two nodes while a link between them is open.
func TestLinksWithRenewedFiles(t *testing.T) {
	for _, tt := range kinds {
		t.Run(tt.name, func(t *testing.T) {
			old, renewed := testca.New(t), testca.New(t)
			start := func(name string) (node transport.Transport, dir, ca string) {
				dir = t.TempDir()
				ca, cert, key := old.Save(t, dir, testca.Named(name))
				config, err := transport.LoadTLS(ca, cert, key)
				if err != nil {
					t.Fatal(err)
				}
				return tt.listen(t, "127.0.0.1:0", config), dir, ca
			}
			one, _, ca1 := start("one")
			two, dir2, ca2 := start("two")
			dialed, accepted := link(t, one, two)

			before, err := os.ReadFile(ca2)
			if err != nil {
				t.Fatal(err)
			}
			renewed.Save(t, dir2, testca.Named("two, renewed"))
			after, err := os.ReadFile(ca2)
			if err != nil {
				t.Fatal(err)
			}
			for _, ca := range []string{ca1, ca2} {
				if err := os.WriteFile(ca, append(before[:len(before):len(before)], after...), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if l, _ := link(t, one, two); l.Peer().Identity != "two, renewed" {
				t.Errorf("the dialed node is %q, want its new certificate", l.Peer().Identity)
			}
			if _, l := link(t, two, one); l.Peer().Identity != "two, renewed" {
				t.Errorf("the node that dials is %q, want its new certificate", l.Peer().Identity)
			}

			if err := os.WriteFile(ca2, after, 0o600); err != nil {
				t.Fatal(err)
			}
			if l, err := two.Dial(t.Context(), one.Addr()); err == nil {
				l.Close()
				t.Error("a node connected to a peer whose CA has been removed")
			}

			if err := dialed.Send([]byte("hello")); err != nil {
				t.Fatalf("the first link: %v", err)
			}
			if frame, err := accepted.Recv(); err != nil || string(frame) != "hello" {
				t.Errorf("the first link: Recv = %q, %v, want the frame", frame, err)
			}
		})
	}
}

// TestDialTLS checks nodes with separate server and client configurations, neither of which would work in both
// roles.
func TestDialTLS(t *testing.T) {
	ca := testca.New(t)
	for _, tt := range kinds {
		t.Run(tt.name, func(t *testing.T) {
			start := func(name string) transport.Transport {
				client := ca.Issue(t, testca.Named(name+", dialing"))
				show := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &client, nil }
				node, err := tt.open("127.0.0.1:0", &tls.Config{
					Certificates: []tls.Certificate{ca.Issue(t, testca.Named(name))},
					ClientCAs:    ca.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
				}, &tls.Config{GetClientCertificate: show, RootCAs: ca.Pool})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { node.Close() })
				return node
			}
			dialed, accepted := link(t, start("one"), start("two"))
			if a, b := dialed.Peer().Identity, accepted.Peer().Identity; a != "two" || b != "one, dialing" {
				t.Errorf("the two sides see %q and %q, want the server's and the client's certificate", a, b)
			}
		})
	}
}

// TestDialTLSErrors checks which combinations of TLS and DialTLS Listen rejects.
func TestDialTLSErrors(t *testing.T) {
	config := testca.New(t).Mutual(t, nil)
	open := &tls.Config{Certificates: config.Certificates} // does not request client certificates
	for _, tt := range []struct {
		name               string
		accepting, dialing *tls.Config
		want               string // the expected error, or "" if the combination is valid
	}{
		{"none", nil, nil, ""},
		{"both", config, config, ""},
		{"only servers have certificates", open, &tls.Config{RootCAs: config.RootCAs}, ""},
		{"plaintext one way", nil, config, "DialTLS is set without TLS"},
		{"no certificate for a server", &tls.Config{}, config, "TLS has no certificate"},
		{"no client certificate", config, &tls.Config{RootCAs: config.RootCAs}, "DialTLS has no certificate"},
	} {
		for _, kind := range kinds {
			node, err := kind.open("127.0.0.1:0", tt.accepting, tt.dialing)
			if err == nil {
				node.Close()
			}
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s, %s: Listen returns %v, want %q", tt.name, kind.name, err, tt.want)
			}
		}
	}
}

// link opens a link between two transports and returns both of its sides.
func link(t *testing.T, from, to transport.Transport) (dialed, accepted transport.Link) {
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
