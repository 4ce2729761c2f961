package grpctransport_test

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestServerName dials an IP address that carries a server name. The peer's certificate is valid only for that
// name.
func TestServerName(t *testing.T) {
	const name = "gossip.example.org"
	config := testca.New(t).Mutual(t, &x509.Certificate{DNSNames: []string{name}})
	var authority []string
	var dialed transport.Addr
	n := listen(t, &grpctransport.Options{
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			dialed = to
			return new(net.Dialer).DialContext(ctx, to.Network(), to.String())
		},
		TLS: config,
		ServerOptions: []grpc.ServerOption{grpc.StreamInterceptor(
			func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				authority = metadata.ValueFromIncomingContext(s.Context(), ":authority")
				return handle(srv, s)
			})},
	})
	config = config.Clone()
	config.ServerName = name
	named := listen(t, &grpctransport.Options{TLS: config}) // uses the default Dialer
	_, port, _ := strings.Cut(n.Addr().String(), ":")
	for _, tt := range []struct {
		name      string
		from      *grpctransport.Transport
		to        transport.Addr
		authority string // the expected :authority header, or "" if the dial must fail
		err       string
	}{
		{name: "the certificate's name", from: n, to: n.Addr().WithServerName(name), authority: name + ":" + port},
		{name: "another name", from: n, to: n.Addr().WithServerName("other.example.org"), err: "x509: certificate is valid for " + name + ", not other.example.org"},
		{name: "no name", from: n, to: n.Addr(), err: "x509: cannot validate certificate for 127.0.0.1"},
		{name: "the name of the credentials", from: named, to: n.Addr().WithServerName("other.example.org"), authority: name},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l, err := tt.from.Dial(t.Context(), tt.to)
			checkError(t, err, tt.err)
			if err != nil {
				if errors.Is(err, transport.ErrClosed) || !errors.Is(err, transport.ErrUnauthorized) {
					t.Errorf("Dial: got %v, want %v and not %v", err, transport.ErrUnauthorized, transport.ErrClosed)
				}
				return
			}
			defer l.Close()
			accept(t, n)
			if len(authority) != 1 || authority[0] != tt.authority {
				t.Errorf("the server is asked for %q, want %q", authority, tt.authority)
			}
			if got := l.Peer().Addr; got != n.Addr() || dialed != n.Addr() {
				t.Errorf("Peer = %+v, the Dialer got %+v, want %+v", got, dialed, n.Addr())
			}
		})
	}
}
