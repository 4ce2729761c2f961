package streamtransport_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// namedConn stands for a connection that has authenticated its peer. As a value, it is not comparable.
type namedConn struct {
	net.Conn
	names []string
}

func (c namedConn) PeerNames() []string { return c.names }

// namedListener accepts connections whose peer is authenticated as "client".
type namedListener struct{ net.Listener }

func (l namedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &namedConn{conn, []string{"client"}}, nil
}

func TestAuthenticatedConnection(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	tr, err := streamtransport.Listen("", &streamtransport.Options{Listener: namedListener{socket},
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", to.String())
			return namedConn{conn, []string{"", "server", "alias"}}, err
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	dialed, err := tr.Dial(t.Context(), tr.Addr())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := tr.Accept()
	if err != nil {
		t.Fatal(err)
	}
	for link, want := range map[transport.Link][]string{dialed: {"server", "alias"}, accepted: {"client"}} {
		if got := transport.Names(link); !slices.Equal(got, want) || link.Peer().Identity != want[0] {
			t.Errorf("Names = %q and Identity = %q, want %q", got, link.Peer().Identity, want)
		}
	}
}

func TestCertificateNamesRequiresVerification(t *testing.T) {
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: "node"}}}
	state := tls.ConnectionState{PeerCertificates: chain}
	if got := streamtransport.CertificateNames(state); got != nil {
		t.Errorf("CertificateNames of an unverified certificate = %q, want none", got)
	}
	state.VerifiedChains = [][]*x509.Certificate{chain}
	if got := streamtransport.CertificateNames(state); !slices.Equal(got, []string{"node"}) {
		t.Errorf("CertificateNames = %q, want node", got)
	}
}
