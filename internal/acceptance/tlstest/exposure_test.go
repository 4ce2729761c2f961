package tlstest_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/netutil"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// An entrance is one of the ways to listen for gossip.
type entrance struct {
	name   string
	line   string // the code that the error for a missing key must show
	listen func(address string, config *tls.Config, allowPlaintext bool) (interface{ Close() error }, error)
}

// entrances advertise a loopback address, which must not be mistaken for the address that is bound.
func entrances(t *testing.T) []entrance {
	near := transport.MakeAddr("tcp", "127.0.0.1:1")
	return []entrance{
		{"streamtransport", "&streamtransport.Options{TLS: keys.TLS()}", func(a string, c *tls.Config, allow bool) (interface{ Close() error }, error) {
			return streamtransport.Listen(a, &streamtransport.Options{TLS: c, AllowPlaintext: allow, Advertise: near})
		}},
		{"grpctransport", "&grpctransport.Options{TLS: keys.TLS()}", func(a string, c *tls.Config, allow bool) (interface{ Close() error }, error) {
			return grpctransport.Listen(a, &grpctransport.Options{TLS: c, AllowPlaintext: allow, Advertise: near})
		}},
		{"Start", `Keys: [][]byte{[]byte(os.Getenv("CLUSTER_KEY"))}`, func(a string, c *tls.Config, allow bool) (interface{ Close() error }, error) {
			return grapevine.Start(t.Context(), grapevine.Config{
				Cluster: "test", Listen: a, TLS: c, AllowPlaintext: allow, Advertise: near.String(), Logger: new(nodetest.Log).Logger(0),
			})
		}},
	}
}

// wantRefusal checks that err is ErrConfig with all of the given texts, or is nil if there are none.
func wantRefusal(t *testing.T, what string, opened interface{ Close() error }, err error, texts ...string) {
	t.Helper()
	if err == nil {
		nodetest.Must(t, opened.Close())
	}
	if len(texts) == 0 && err != nil {
		t.Errorf("%s: %v, want no error", what, err)
	}
	for _, text := range texts {
		if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v, want ErrConfig with %q", what, err, text)
		}
	}
}

func TestOnlyLoopbackNeedsNoKey(t *testing.T) {
	exposed := map[string]bool{
		":0": true, "0.0.0.0:0": true, "[::ffff:0.0.0.0]:0": true, "[::]:0": true,
		"127.0.0.1:0": false, "localhost:0": false, "[::ffff:127.0.0.1]:0": false, "[::1]:0": false, "[::1%1]:0": false,
	}
	for address, isExposed := range exposed {
		l, err := net.Listen("tcp", address)
		if err != nil && strings.HasPrefix(address, "[") {
			continue // the machine has no IPv6
		}
		nodetest.Must(t, err)
		nodetest.Must(t, l.Close())
		for _, e := range entrances(t) {
			var want []string
			if isExposed {
				want = []string{address, "openssl rand -base64 32", e.line, "AllowPlaintext"}
			}
			opened, err := e.listen(address, nil, false)
			wantRefusal(t, e.name+" on "+address, opened, err, want...)
			opened, err = e.listen(address, nil, true)
			wantRefusal(t, e.name+" with AllowPlaintext on "+address, opened, err)
		}
	}
}

func TestTLSMustVerifyClients(t *testing.T) {
	ca := testca.New(t)
	loaded, err := transport.LoadTLS(ca.Save(t, t.TempDir(), testca.Named("a")))
	nodetest.Must(t, err)
	mutual := ca.Mutual(t, testca.Named("a"))
	shared := keyring(t, key("a")).TLS()
	withoutCAs := mutual.Clone()
	withoutCAs.ClientCAs = nil
	for _, tt := range []struct {
		name   string
		config *tls.Config
		isOpen bool
	}{
		{"shared key", shared, false},
		{"LoadTLS", loaded, false},
		{"mutual", mutual, false},
		{"chosen for each client", &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return mutual, nil }}, false},
		{"server only", withClientAuth(mutual, tls.NoClientCert), true},
		{"optional certificate", withClientAuth(mutual, tls.VerifyClientCertIfGiven), true},
		{"any certificate", withClientAuth(mutual, tls.RequireAnyClientCert), true},
		{"the system's CAs", withoutCAs, true},
		{"LoadTLS, weakened", withClientAuth(loaded, tls.NoClientCert), true},
	} {
		for _, e := range entrances(t) {
			var want []string
			if tt.isOpen {
				want = []string{"transport.LoadTLS", "RequireAndVerifyClientCert"}
			}
			opened, err := e.listen(":0", tt.config, false)
			wantRefusal(t, e.name+", "+tt.name, opened, err, want...)
			opened, err = e.listen("127.0.0.1:0", tt.config, false)
			wantRefusal(t, e.name+" on loopback, "+tt.name, opened, err)
		}
	}
}

// TestCallbacksCannotAdmitUnverifiedClients covers the configurations that Listen accepts because of their callbacks.
func TestCallbacksCannotAdmitUnverifiedClients(t *testing.T) {
	ca := testca.New(t)
	mutual, member := ca.Mutual(t, testca.Named("a")), anyServer(ca.Issue(t, testca.Named("b")))
	stranger := anyServer(testca.New(t).Issue(t, testca.Named("b")))
	choosing := func(base tls.ClientAuthType, chosen *tls.Config) *tls.Config {
		c := withClientAuth(mutual, base)
		c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return chosen, nil }
		return c
	}
	audited := withClientAuth(mutual, tls.VerifyClientCertIfGiven)
	audited.VerifyConnection = func(tls.ConnectionState) error { return nil }
	loaded, err := transport.LoadTLS(ca.Save(t, t.TempDir(), testca.Named("a")))
	nodetest.Must(t, err)
	modified, old, shared := loaded.Clone(), mutual.Clone(), keyring(t, key("a")).TLS()
	modified.GetConfigForClient, old.MaxVersion = nil, tls.VersionTLS12
	const far, near = "192.0.2.1:7946", "127.0.0.1:7946"
	for _, tt := range []struct {
		name, address  string
		server, client *tls.Config
		isAdmitted     bool
	}{
		{"chosen mutual", far, choosing(tls.NoClientCert, mutual), member, true},
		{"none chosen, mutual", far, choosing(tls.RequireAndVerifyClientCert, nil), member, true},
		{"LoadTLS", far, loaded, member, true},
		{"modified clone of LoadTLS", far, modified, member, true},
		{"function of LoadTLS", far, &tls.Config{GetConfigForClient: loaded.GetConfigForClient}, member, true},
		{"chosen LoadTLS", far, choosing(tls.NoClientCert, loaded), member, true},
		{"shared key", far, shared, shared, true},
		{"chosen shared key", far, choosing(tls.NoClientCert, shared), shared, true},
		{"TLS 1.2", far, old, member, true},
		{"optional certificate", far, audited, member, true},
		{"loopback", near, choosing(tls.NoClientCert, nil), anyServer(), true},
		{"none chosen, server only", far, choosing(tls.NoClientCert, nil), anyServer(), false},
		{"chosen server only", far, choosing(tls.RequireAndVerifyClientCert, withClientAuth(mutual, tls.NoClientCert)), anyServer(), false},
		{"chosen any certificate", far, choosing(tls.NoClientCert, withClientAuth(mutual, tls.RequireAnyClientCert)), stranger, false},
		{"optional certificate is missing", far, audited, anyServer(), false},
	} {
		for kind, listen := range map[string]func(l net.Listener, at transport.Addr, accept, dial *tls.Config) (transport.Transport, error){
			"stream": func(l net.Listener, at transport.Addr, accept, dial *tls.Config) (transport.Transport, error) {
				return streamtransport.Listen("", &streamtransport.Options{Listener: l, Advertise: at, TLS: accept, DialTLS: dial})
			},
			"gRPC": func(l net.Listener, at transport.Addr, accept, dial *tls.Config) (transport.Transport, error) {
				return grpctransport.Listen("", &grpctransport.Options{Listener: l, Advertise: at, TLS: accept, DialTLS: dial})
			},
		} {
			open := func(address string, accept, dial *tls.Config) transport.Transport {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				nodetest.Must(t, err)
				tr, err := listen(relabeled{l, otherAddr{"tcp", address}}, transport.MakeAddr("tcp", l.Addr().String()), accept, dial)
				nodetest.Must(t, err)
				t.Cleanup(func() { tr.Close() })
				return tr
			}
			server, client := open(tt.address, tt.server, member), open(near, withClientAuth(mutual, tls.NoClientCert), tt.client)
			if _, err := client.Dial(t.Context(), server.Addr()); (err == nil) != tt.isAdmitted {
				t.Errorf("%s, %s: Dial = %v, want a link: %t", kind, tt.name, err, tt.isAdmitted)
			}
		}
	}
}

// The ticket of a resumed session may be from a server for the public. Package tls then does not call VerifyPeerCertificate, and
// reports the chains that the other server has verified.
func TestResumedSessionIsVerified(t *testing.T) {
	ca := testca.New(t)
	refusal := errors.New("unknown certificate")
	for _, publicAuth := range []tls.ClientAuthType{tls.RequireAnyClientCert, tls.RequireAndVerifyClientCert} {
		for _, ownAuth := range []tls.ClientAuthType{tls.RequireAnyClientCert, tls.RequireAndVerifyClientCert} {
			for callback, pin := range map[string]func(*tls.Config){
				"VerifyPeerCertificate": func(c *tls.Config) {
					c.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return refusal }
				},
				"VerifyConnection": func(c *tls.Config) { c.VerifyConnection = func(tls.ConnectionState) error { return refusal } },
			} {
				t.Run(publicAuth.String()+"/"+ownAuth.String()+"/"+callback, func(t *testing.T) {
					public := withClientAuth(ca.Mutual(t, testca.Named("a")), publicAuth)
					public.SetSessionTicketKeys([][32]byte{{1}})
					pinned := withClientAuth(public, ownAuth)
					pin(pinned)
					stranger := anyServer(ca.Issue(t, testca.Named("b")))
					stranger.ClientSessionCache = tls.NewLRUClientSessionCache(1)
					client, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: stranger})
					nodetest.Must(t, err)
					defer client.Close()
					dial := func(address string, config *tls.Config) error {
						l, err := net.Listen("tcp", "127.0.0.1:0")
						nodetest.Must(t, err)
						server, err := streamtransport.Listen("", &streamtransport.Options{Listener: relabeled{l, otherAddr{"tcp", address}}, TLS: config})
						nodetest.Must(t, err)
						defer server.Close()
						_, err = client.Dial(t.Context(), transport.MakeAddr("tcp", l.Addr().String()))
						return err
					}
					nodetest.Must(t, dial("127.0.0.1:7946", public))
					if err := dial("192.0.2.1:7946", pinned); !errors.Is(err, transport.ErrUnauthorized) {
						t.Errorf("Dial with the ticket of another server = %v, want ErrUnauthorized", err)
					}
				})
			}
		}
	}
}

func TestServerOptionsCannotReplaceCredentials(t *testing.T) {
	ca := testca.New(t)
	mutual, member := ca.Mutual(t, testca.Named("a")), anyServer(ca.Issue(t, testca.Named("b")))
	anyClient := withClientAuth(mutual, tls.RequireAnyClientCert)
	stranger := anyServer(testca.New(t).Issue(t, testca.Named("b")))
	for field, opts := range map[string]grpctransport.Options{
		"TLS":               {TLS: mutual},
		"ServerCredentials": {ServerCredentials: credentials.NewTLS(mutual), DialCredentials: credentials.NewTLS(mutual)},
	} {
		for kind, weak := range map[string]struct{ server, client *tls.Config }{"plaintext": {}, "any certificate": {anyClient, stranger}} {
			t.Run(field+"/"+kind, func(t *testing.T) {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				nodetest.Must(t, err)
				opts.Listener, opts.Advertise = relabeled{l, otherAddr{"tcp", "192.0.2.1:7946"}}, transport.MakeAddr("tcp", l.Addr().String())
				opts.ServerOptions = []grpc.ServerOption{grpc.Creds(grpcCredentials(weak.server))}
				server, err := grpctransport.Listen("", &opts)
				nodetest.Must(t, err)
				defer server.Close()
				client, err := grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{
					DialCredentials: grpcCredentials(weak.client), ServerCredentials: insecure.NewCredentials(),
				})
				nodetest.Must(t, err)
				defer client.Close()
				if _, err := client.Dial(t.Context(), server.Addr()); err == nil {
					t.Fatal("a client without a valid certificate has connected")
				}
				wantAccess(t, server, member, "")
			})
		}
	}
}

func TestGRPCCredentialsMustBeSecure(t *testing.T) {
	listen := func(c credentials.TransportCredentials, allowPlaintext bool) (*grpctransport.Transport, error) {
		return grpctransport.Listen(":0", &grpctransport.Options{
			ServerCredentials: c, DialCredentials: c, AllowPlaintext: allowPlaintext, Advertise: transport.MakeAddr("tcp", "127.0.0.1"),
		})
	}
	tr, err := listen(insecure.NewCredentials(), false)
	wantRefusal(t, "insecure credentials", tr, err, "openssl rand")
	tr, err = listen(insecure.NewCredentials(), true)
	wantRefusal(t, "insecure credentials with AllowPlaintext", tr, err)
	secure := credentials.NewTLS(keyring(t, key("a")).TLS())
	tr, err = listen(secure, false)
	wantRefusal(t, "TLS credentials", tr, err)
}

func TestListenerOfTheApplication(t *testing.T) {
	near := transport.MakeAddr("tcp", "127.0.0.1:1")
	for name, listen := range map[string]func(net.Listener, bool) (transport.Transport, error){
		"streamtransport": func(l net.Listener, allow bool) (transport.Transport, error) {
			return streamtransport.Listen("", &streamtransport.Options{Listener: l, AllowPlaintext: allow, Advertise: near})
		},
		"grpctransport": func(l net.Listener, allow bool) (transport.Transport, error) {
			return grpctransport.Listen("", &grpctransport.Options{Listener: l, AllowPlaintext: allow, Advertise: near})
		},
	} {
		open := func(address string) net.Listener {
			l, err := net.Listen("tcp", address)
			nodetest.Must(t, err)
			t.Cleanup(func() { l.Close() })
			return l
		}
		tr, err := listen(open(":0"), false)
		wantRefusal(t, name+" on all interfaces", tr, err, "openssl rand -base64 32")
		tr, err = listen(open(":0"), true)
		wantRefusal(t, name+" with AllowPlaintext", tr, err)
		tr, err = listen(open("127.0.0.1:0"), false)
		wantRefusal(t, name+" on loopback", tr, err)
		for kind, wrap := range map[string]func(net.Listener) net.Listener{
			"a limit":          func(l net.Listener) net.Listener { return netutil.LimitListener(l, 100) },
			"TLS":              func(l net.Listener) net.Listener { return tls.NewListener(l, keyring(t, key("a")).TLS()) },
			"another protocol": func(l net.Listener) net.Listener { return relabeled{l, otherAddr{"sctp", l.Addr().String()}} },
		} {
			tr, err = listen(wrap(open(":0")), false)
			wantRefusal(t, name+" behind "+kind, tr, err, "openssl rand -base64 32", "Options.Listener authenticates")
			tr, err = listen(wrap(open(":0")), true)
			wantRefusal(t, name+" with AllowPlaintext behind "+kind, tr, err)
			tr, err = listen(wrap(open("127.0.0.1:0")), false)
			wantRefusal(t, name+" on loopback behind "+kind, tr, err)
		}
		for _, addr := range []net.Addr{
			&net.UDPAddr{Port: 7946}, otherAddr{"tcp", ":7946"}, otherAddr{"tcp", "node-1:http"}, otherAddr{"tunnel", "https://node-1.example"},
			transport.MakeAddr("http", "node-1:80"), transport.MakeAddr("http", "node-1"), transport.MakeAddr("ws", "//node-1:8080/gossip"),
			otherAddr{"websocket", "node-1:8080/gossip"}, otherAddr{"quic", "192.0.2.1"}, otherAddr{"HTTP", "node-1"},
			otherAddr{"tunnel", "node-1"}, otherAddr{"libp2p", "12D3KooW"}, otherAddr{"websocket", "websocket/unknown-addr"},
		} {
			tr, err = listen(relabeled{open("127.0.0.1:0"), addr}, false)
			wantRefusal(t, name+" at "+addr.String(), tr, err, "AllowPlaintext")
		}
		for _, addr := range []net.Addr{
			transport.MakeAddr("pipe", "node-1"), transport.MakeAddr("http", "localhost"), transport.MakeAddr("ws", "//[::1]:8080/gossip"),
			otherAddr{"websocket", "localhost:8080/gossip"}, otherAddr{"quic", "::1"}, otherAddr{"unixpacket", "//run/gossip"},
			otherAddr{"bufconn", "bufconn"},
		} {
			tr, err = listen(relabeled{open("127.0.0.1:0"), addr}, false)
			wantRefusal(t, name+" at "+addr.String(), tr, err)
		}
	}
}

// A relabeled listener reports another address.
type relabeled struct {
	net.Listener
	addr net.Addr
}

func (l relabeled) Addr() net.Addr { return l.addr }

// An otherAddr is an address whose type the library does not know.
type otherAddr struct{ network, address string }

func (a otherAddr) Network() string { return a.network }
func (a otherAddr) String() string  { return a.address }

// TestRefusalFreesThePort checks that nothing listens after a refusal.
func TestRefusalFreesThePort(t *testing.T) {
	l, err := net.Listen("tcp", ":0")
	nodetest.Must(t, err)
	address := l.Addr().String()
	nodetest.Must(t, l.Close())
	for _, e := range entrances(t) { // a leaked listener would make the next entrance fail with EADDRINUSE
		opened, err := e.listen(address, nil, false)
		wantRefusal(t, e.name, opened, err, e.line)
	}
}

// TestAllowPlaintextWithoutCredentials checks that the option alone makes an ordinary plaintext node, which does not
// report that encryption is being switched.
func TestAllowPlaintextWithoutCredentials(t *testing.T) {
	near := transport.MakeAddr("tcp", "127.0.0.1")
	for name, listen := range map[string]func() (transport.Transport, error){
		"streamtransport": func() (transport.Transport, error) {
			return streamtransport.Listen(":0", &streamtransport.Options{AllowPlaintext: true, Advertise: near})
		},
		"grpctransport": func() (transport.Transport, error) {
			return grpctransport.Listen(":0", &grpctransport.Options{AllowPlaintext: true, Advertise: near})
		},
	} {
		var seeds []string
		for members := 1; members <= 2; members++ {
			tr, err := listen()
			nodetest.Must(t, err)
			n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Transport: tr, Seeds: seeds})
			nodetest.Must(t, err)
			defer n.Close()
			seeds = []string{n.Addr()}
			if s := n.Status(); len(n.Members()) != members || s.AllowPlaintext || len(s.PlaintextLinks) > 0 {
				t.Errorf("%s: %d members, AllowPlaintext %t, plaintext links %v, want %d, false and none",
					name, len(n.Members()), s.AllowPlaintext, s.PlaintextLinks, members)
			}
		}
	}
}

// TestStartAsksForAKey checks the errors that a new user meets: no key, and then an unset variable.
func TestStartAsksForAKey(t *testing.T) {
	for _, keys := range [][][]byte{nil, {[]byte("")}} {
		n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Listen: ":0", Keys: keys})
		wantRefusal(t, "Start", n, err, "openssl rand -base64 32")
	}
}
