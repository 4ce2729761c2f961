package tlstest_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// withClientAuth returns a copy of c with the given policy for clients.
func withClientAuth(c *tls.Config, auth tls.ClientAuthType) *tls.Config {
	c = c.Clone()
	c.ClientAuth = auth
	return c
}

// grpcCredentials returns the credentials for config, which may be nil.
func grpcCredentials(config *tls.Config) credentials.TransportCredentials {
	if config == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(config)
}

// anyServer returns the configuration of a client that trusts every server, and presents the given certificates.
func anyServer(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: certs}
}

// wantAccess starts a node with an entry on tr, and checks whether a node that dials it with the given configuration can read
// that entry. If refusal is not empty, the client must be refused, and both sides must be told that text.
func wantAccess(t *testing.T, tr *grpctransport.Transport, client *tls.Config, refusal string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var log nodetest.Log
	server, err := grapevine.Start(ctx, grapevine.Config{Cluster: "test", Name: "server", Transport: tr, Logger: log.Logger(0)})
	nodetest.Must(t, err)
	defer server.Close()
	nodetest.Must(t, server.Put(ctx, "secret", []byte("value"), nil))

	creds := grpcCredentials(client)
	other, err := grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{DialCredentials: creds, ServerCredentials: insecure.NewCredentials()})
	nodetest.Must(t, err)
	n, err := grapevine.Start(ctx, grapevine.Config{
		Cluster: "test", Name: "client", Transport: other, Seeds: []string{server.Addr()}, Logger: new(nodetest.Log).Logger(0),
	})
	if err == nil {
		defer n.Close()
		_, err = n.GetInfo("secret")
	}
	if refusal == "" {
		nodetest.Must(t, err)
		return
	}
	if !errors.Is(err, transport.ErrUnauthorized) || !strings.Contains(err.Error(), refusal) {
		t.Errorf("reading the entry: %v, want ErrUnauthorized with %q", err, refusal)
	}

	conn, err := grpc.NewClient(server.Addr(), grpc.WithTransportCredentials(creds))
	nodetest.Must(t, err)
	defer conn.Close()
	if _, err := gossipgrpc.NewGossipClient(conn).Gossip(ctx, new(gossippb.Request)); status.Code(err) != codes.Unauthenticated {
		t.Errorf("the unary method: %v, want UNAUTHENTICATED", err)
	}
	nodetest.Must(t, server.Close()) // flushes the log
	if !strings.Contains(log.String(), refusal) {
		t.Errorf("the log of the server has no %q:\n%s", refusal, log.String())
	}
}

// TestSharedServerNeedsAVerifiedClient runs on loopback, where a proxy connects on behalf of anyone.
func TestSharedServerNeedsAVerifiedClient(t *testing.T) {
	ca := testca.New(t)
	mutual, member := ca.Mutual(t, testca.Named("a")), anyServer(ca.Issue(t, testca.Named("b")))
	stranger := anyServer(testca.New(t).Issue(t, testca.Named("b")))
	shared := keyring(t, key("a")).TLS()
	unchecked := withClientAuth(mutual, tls.RequireAnyClientCert)
	pinned := unchecked.Clone()
	pinned.VerifyPeerCertificate = func(raw [][]byte, _ [][]*x509.Certificate) error {
		if string(raw[0]) != string(member.Certificates[0].Certificate[0]) {
			return errors.New("unknown certificate")
		}
		return nil
	}
	audited := mutual.Clone()
	audited.VerifyConnection = func(tls.ConnectionState) error { return nil } // leaves the verification to the CA
	type options = grpctransport.Options
	for _, tt := range []struct {
		name           string
		server, client *tls.Config
		opts           options
		isRefused      bool
	}{
		{name: "certificate", server: mutual, opts: options{TLS: mutual}, client: member},
		{name: "optional certificate", server: withClientAuth(mutual, tls.VerifyClientCertIfGiven), opts: options{DialTLS: mutual}, client: member},
		{name: "shared key", server: shared, opts: options{TLS: shared}, client: shared},
		{name: "pinned certificate", server: pinned, opts: options{TLS: pinned}, client: member},
		{name: "AllowPlaintext", opts: options{AllowPlaintext: true}},
		{name: "AllowPlaintext with TLS", server: withClientAuth(mutual, tls.NoClientCert), opts: options{TLS: mutual, AllowPlaintext: true},
			client: anyServer()},

		{name: "server without TLS", opts: options{TLS: shared}, isRefused: true},
		{name: "server that asks for no certificate", server: withClientAuth(mutual, tls.NoClientCert), opts: options{TLS: mutual},
			client: member, isRefused: true},
		{name: "optional certificate is missing", server: withClientAuth(mutual, tls.VerifyClientCertIfGiven), opts: options{TLS: mutual},
			client: anyServer(), isRefused: true},
		{name: "any certificate", server: unchecked, opts: options{TLS: unchecked}, client: stranger, isRefused: true},
		{name: "any certificate, only DialTLS", server: unchecked, opts: options{DialTLS: mutual}, client: stranger, isRefused: true},
		{name: "any certificate instead of the key", server: unchecked, opts: options{TLS: shared}, client: stranger, isRefused: true},
		{name: "any certificate instead of the pinned one", server: unchecked, opts: options{TLS: pinned}, client: stranger, isRefused: true},
		{name: "callback that relies on a CA", server: unchecked, opts: options{TLS: audited}, client: stranger, isRefused: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			nodetest.Must(t, err)
			server := grpc.NewServer(grpc.Creds(grpcCredentials(tt.server)))
			defer server.Stop()
			tr, err := grpctransport.Register(server, transport.MakeAddr("tcp", l.Addr().String()), &tt.opts)
			nodetest.Must(t, err)
			go server.Serve(l)
			if tr.AllowsPlaintext() {
				t.Error("AllowsPlaintext = true, but a transport on a shared server must never fall back to plaintext")
			}
			refusal := ""
			if tt.isRefused {
				refusal = "or set Options.AllowPlaintext"
			}
			wantAccess(t, tr, tt.client, refusal)
		})
	}
}

func TestRegisterAsksForCredentials(t *testing.T) {
	for _, opts := range []*grpctransport.Options{nil, {DialCredentials: insecure.NewCredentials()}} {
		tr, err := grpctransport.Register(grpc.NewServer(), transport.MakeAddr("tcp", "127.0.0.1:1"), opts)
		wantRefusal(t, "Register", tr, err, "grpc.Creds(credentials.NewTLS(secure))", "&grpctransport.Options{TLS: secure}", "AllowPlaintext")
	}
}

// otherProtocol is like ALTS: it is secure, but its streams do not show how the client was verified.
type otherProtocol struct {
	credentials.TransportCredentials
}

func (otherProtocol) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "other"}
}

func TestServerCredentialsNeedAVerifiedClientBeyondLoopback(t *testing.T) {
	ca := testca.New(t)
	mutual, member := ca.Mutual(t, testca.Named("a")), anyServer(ca.Issue(t, testca.Named("b")))
	stranger := anyServer(testca.New(t).Issue(t, testca.Named("b")))
	asking := func(auth tls.ClientAuthType) credentials.TransportCredentials {
		return credentials.NewTLS(withClientAuth(mutual, auth))
	}
	shared, other := keyring(t, key("a")).TLS(), otherProtocol{insecure.NewCredentials()}
	for _, tt := range []struct {
		name                                  string
		server                                credentials.TransportCredentials
		client                                *tls.Config
		isLoopback, allowPlaintext, isRefused bool
	}{
		{name: "certificate", server: asking(tls.RequireAndVerifyClientCert), client: member},
		{name: "optional certificate", server: asking(tls.VerifyClientCertIfGiven), client: member},
		{name: "loopback", server: asking(tls.NoClientCert), client: anyServer(), isLoopback: true},
		{name: "shared key with AllowPlaintext", server: credentials.NewTLS(shared), client: shared, allowPlaintext: true},
		{name: "other protocol with AllowPlaintext", server: other, allowPlaintext: true},

		{name: "no certificate", server: asking(tls.NoClientCert), client: anyServer(), isRefused: true},
		{name: "optional certificate is missing", server: asking(tls.VerifyClientCertIfGiven), client: anyServer(), isRefused: true},
		{name: "any certificate", server: asking(tls.RequireAnyClientCert), client: stranger, isRefused: true},
		{name: "requested certificate", server: asking(tls.RequestClientCert), client: stranger, isRefused: true},
		{name: "shared key", server: credentials.NewTLS(shared), client: shared, isRefused: true},
		{name: "other protocol", server: other, isRefused: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			nodetest.Must(t, err)
			opts := grpctransport.Options{
				Listener: l, Advertise: transport.MakeAddr("tcp", l.Addr().String()),
				ServerCredentials: tt.server, DialCredentials: tt.server, AllowPlaintext: tt.allowPlaintext,
			}
			if !tt.isLoopback {
				opts.Listener = relabeled{l, otherAddr{"tcp", "192.0.2.1:7946"}}
			}
			tr, err := grpctransport.Listen("", &opts)
			nodetest.Must(t, err)
			if tr.AllowsPlaintext() {
				t.Error("AllowsPlaintext = true, but ServerCredentials must never fall back to plaintext")
			}
			refusal := ""
			if tt.isRefused {
				refusal = "with Options.TLS"
			}
			wantAccess(t, tr, tt.client, refusal)
		})
	}
}
