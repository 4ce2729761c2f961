package tlstest_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// loadTLS issues a certificate from template, saves it to files, and loads them with LoadTLS.
func loadTLS(t *testing.T, ca *testca.Authority, template *x509.Certificate) *tls.Config {
	t.Helper()
	config, err := transport.LoadTLS(ca.Save(t, t.TempDir(), template))
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// TestCloneOfLoadTLS checks that a modified clone of the configuration can reject a peer, whichever side dials.
func TestCloneOfLoadTLS(t *testing.T) {
	ca, other := testca.New(t), testca.New(t)
	refuse := func(tls.ConnectionState) error { return errors.New("this node rejects all peers") }
	for _, tt := range []struct {
		name   string
		change func(*tls.Config)
		peer   func(*tls.Config)
	}{
		{name: "VerifyConnection", change: func(c *tls.Config) { c.VerifyConnection = refuse }},
		{name: "VerifyConnection and a session cache", change: func(c *tls.Config) {
			c.VerifyConnection, c.ClientSessionCache = refuse, tls.NewLRUClientSessionCache(1)
		}},
		{name: "MinVersion", change: func(c *tls.Config) { c.MinVersion = tls.VersionTLS13 },
			peer: func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 }},
		{name: "authorities", change: func(c *tls.Config) { c.RootCAs, c.ClientCAs = other.Pool, other.Pool }},
		{name: "GetConfigForClient", change: func(c *tls.Config) {
			strict := c.Clone()
			strict.VerifyConnection, strict.GetConfigForClient = refuse, nil
			c.VerifyConnection = refuse // applies to dialed links
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return strict, nil }
		}},
	} {
		for _, kind := range kinds {
			t.Run(tt.name+"/"+kind.name, func(t *testing.T) {
				changed, usual := loadTLS(t, ca, nil).Clone(), loadTLS(t, ca, nil)
				tt.change(changed)
				if tt.peer != nil {
					tt.peer(usual)
				}
				node, peer := kind.listen(t, "127.0.0.1:0", changed), kind.listen(t, "127.0.0.1:0", usual)
				if l, err := node.Dial(t.Context(), peer.Addr()); err == nil {
					l.Close()
					t.Error("the node dials the peer")
				}
				refused := make(chan error, 1)
				node.OnRefused(func(_ transport.Addr, err error) { refused <- err })
				accepted := make(chan transport.Link, 1)
				go func() {
					if l, err := node.Accept(); err == nil {
						accepted <- l
					}
				}()
				if l, err := peer.Dial(t.Context(), node.Addr()); err == nil { // the rejection may arrive only after Dial returns
					defer l.Close()
				}
				select {
				case <-refused:
				case <-accepted:
					t.Error("the node accepts the peer")
				}
			})
		}
	}
}

// TestCheckTLS checks what CheckTLS reports after the files behind a configuration change.
func TestCheckTLS(t *testing.T) {
	for _, tt := range []struct {
		name     string
		template x509.Certificate
		change   func(t *testing.T, cert, key string)
		want     []string // substrings of the expected error; empty for no error
	}{
		{name: "fine"},
		{name: "renewed with a new key, which the node does not get", change: func(t *testing.T, cert, _ string) {
			renewed := t.TempDir()
			testca.New(t).Save(t, renewed, nil)
			if err := os.Rename(renewed+"/node.pem", cert); err != nil {
				t.Fatal(err)
			}
		}, want: []string{"new links use the last valid TLS files: ", "node.pem has no certificate for the private key in "}},
		{name: "no key", change: func(t *testing.T, _, key string) {
			if err := os.Remove(key); err != nil {
				t.Fatal(err)
			}
		}, want: []string{"new links use the last valid TLS files: ", "node.key"}},
		{name: "a month before its end", template: x509.Certificate{
			NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, 31)}},
		{name: "less than a month before its end", template: x509.Certificate{
			NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, 29)}, want: []string{"node.pem expires at 2"}},
		{name: "a short life", template: x509.Certificate{NotAfter: time.Now().Add(time.Hour)}},
		{name: "short-lived and about to expire", template: x509.Certificate{
			NotAfter: time.Now().Add(10 * time.Minute)}, want: []string{"node.pem expires at 2"}},
		{name: "before its beginning", template: x509.Certificate{NotBefore: time.Now().Add(time.Hour)},
			want: []string{"node.pem is not valid before 2"}},
		{name: "for servers only", template: x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}},
			want: []string{"node.pem is missing the extended key usage clientAuth, so every link that this node dials will fail"}},
		{name: "for clients only", template: x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}},
			want: []string{"node.pem is missing the extended key usage serverAuth, so every link that this node accepts will fail"}},
		{name: "for all", template: x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ca, cert, key := testca.New(t).Save(t, t.TempDir(), &tt.template)
			config, err := transport.LoadTLS(ca, cert, key)
			if err != nil {
				t.Fatal(err)
			}
			if tt.change != nil {
				tt.change(t, cert, key)
			}
			err = transport.CheckTLS(config.Clone())
			if len(tt.want) == 0 && err != nil {
				t.Errorf("CheckTLS = %v, want nil", err)
			}
			for _, want := range tt.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("CheckTLS = %v, want an error with %q", err, want)
				}
			}
		})
	}
	if err := transport.CheckTLS(new(tls.Config)); err != nil {
		t.Errorf("for another configuration, CheckTLS = %v, want nil", err)
	}
}

// TestCheckTLSWithExpiringCA checks the warnings for CA certificates that expire before the node's certificate.
func TestCheckTLSWithExpiringCA(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, der []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	issue := func(by, name string, end time.Time) string { // all certificates share one key
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: end.AddDate(-2, 0, 0), NotAfter: end,
			IsCA: name != "node", BasicConstraintsValid: true}
		issuer := &x509.Certificate{Subject: pkix.Name{CommonName: by}}
		der, err := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), key)
		return encode("CERTIFICATE", der, err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	private := encode("PRIVATE KEY", der, err)
	past, soon, late := time.Now().Add(-time.Hour), time.Now().AddDate(0, 0, 29), time.Now().AddDate(1, 0, 0)
	node := issue("root", "node", late)
	for _, tt := range []struct {
		name     string
		ca, cert string
		want     string // a substring of the expected error, or "" for no error
	}{
		{"fine", issue("root", "root", late), issue("sub", "node", late) + issue("root", "sub", late), ""},
		{"ended", issue("root", "root", past), node, "the CA certificate CN=root expires at 2"},
		{"ends soon", issue("root", "root", soon), node, "the CA certificate CN=root expires at 2"},
		{"ends soon, but after the node's", issue("root", "root", soon), issue("root", "node", soon.AddDate(0, 0, -1)),
			"the CA certificate CN=root expires at 2"},
		{"an intermediate one ended", issue("root", "root", late), issue("sub", "node", late) + issue("root", "sub", past),
			"the CA certificate CN=sub expires at 2"},
		{"renewed", issue("root", "root", past) + issue("root", "root", late), node, ""},
		{"renewed, and ends soon", issue("root", "root", soon) + issue("root", "root", past), node,
			"the CA certificate CN=root expires at " + soon.UTC().Format(time.DateOnly)},
		{"the node's renewed, behind the old one", issue("root", "root", late), issue("root", "node", past) + node, ""},
		{"another one ended", issue("old", "old", past) + issue("root", "root", late), node, ""},
		{"of other nodes only", issue("old", "old", late), node, "append its CA certificate to"},
		{"an intermediate one is missing", issue("root", "root", late), issue("sub", "node", late), "or its intermediate certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{"ca": tt.ca, "cert": tt.cert, "key": private} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			config, err := transport.LoadTLS(filepath.Join(dir, "ca"), filepath.Join(dir, "cert"), filepath.Join(dir, "key"))
			if err != nil {
				t.Fatal(err)
			}
			err = transport.CheckTLS(config)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("CheckTLS = %v, want %q", err, tt.want)
			}
		})
	}
}

// TestInvalidRenewalFallsBack checks that a node keeps using its valid certificate when the renewed one
// fails verification.
func TestInvalidRenewalFallsBack(t *testing.T) {
	ca, dir := testca.New(t), t.TempDir()
	authority, cert, key := ca.Save(t, dir, testca.Named("good"))
	config, err := transport.LoadTLS(authority, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	good, err := os.ReadFile(authority)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		by     *testca.Authority
		starts time.Duration // start of the validity period, relative to now
		shown  string
		want   string // a substring of the expected CheckTLS error, or "" for no error
	}{
		{"of another authority", testca.New(t), -time.Hour, "good", "signed by unknown authority"},
		{"of tomorrow", ca, 24 * time.Hour, "good", "not yet valid"},
		{"fine", ca, -time.Hour, "fine", ""},
	} {
		template := testca.Named(tt.name)
		template.NotBefore = time.Now().Add(tt.starts)
		tt.by.Save(t, dir, template)
		if err := os.WriteFile(authority, good, 0o600); err != nil {
			t.Fatal(err)
		}
		shown, err := config.GetCertificate(nil)
		if err != nil || shown.Leaf.Subject.CommonName != tt.shown {
			t.Errorf("%s: new links use the certificate of %v, %v, want %q", tt.name, shown.Leaf.Subject, err, tt.shown)
		}
		err = transport.CheckTLS(config)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: CheckTLS = %v, want %q", tt.name, err, tt.want)
		}
	}
}

// TestBorrowedConfigForClient checks that a peer without a certificate is rejected when an application copies only
// GetConfigForClient from LoadTLS into its own configuration.
func TestBorrowedConfigForClient(t *testing.T) {
	ca := testca.New(t)
	secure := loadTLS(t, ca, nil)
	own := &tls.Config{GetCertificate: secure.GetCertificate, GetConfigForClient: secure.GetConfigForClient}
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			node := kind.listen(t, "127.0.0.1:0", own)
			conn, err := handshake(node.Addr().String(), &tls.Config{RootCAs: ca.Pool, NextProtos: []string{"h2"}})
			if err != nil {
				return // with TLS 1.3, the rejection arrives only after the handshake
			}
			defer conn.Close()
			if _, err := conn.Write([]byte("grapevine/1\n")); err != nil {
				return
			}
			if n, err := conn.Read(make([]byte, 1)); err == nil {
				t.Errorf("the node sends %d bytes to a peer without a certificate", n)
			} else if errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the node keeps the connection of a peer without a certificate open")
			}
		})
	}
}

// TestCertificateForServersOnly checks the dial error for a certificate without the clientAuth usage. The transport
// still starts, because it can accept links.
func TestCertificateForServersOnly(t *testing.T) {
	ca := testca.New(t)
	server := loadTLS(t, ca, &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			node, peer := kind.listen(t, "127.0.0.1:0", server), kind.listen(t, "127.0.0.1:0", loadTLS(t, ca, nil))
			l, err := node.Dial(t.Context(), peer.Addr())
			if err == nil {
				l.Close()
			}
			const want = "node.pem is missing the extended key usage clientAuth"
			if err == nil || !strings.Contains(err.Error(), want) || !errors.Is(err, transport.ErrUnauthorized) {
				t.Errorf("Dial returns %v, want ErrUnauthorized with %q", err, want)
			}
		})
	}
}

// TestZone dials an IPv6 address with a zone, which certificates cannot contain.
func TestZone(t *testing.T) {
	config := testca.New(t).Mutual(t, &x509.Certificate{IPAddresses: []net.IP{net.ParseIP("fe80::1")}})
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			peer := kind.listen(t, "127.0.0.1:0", config)
			zoned := transport.MakeAddr("tcp", "[fe80::1%eth0]:7946")
			dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
				if to != zoned {
					t.Errorf("the Dialer gets %v, want %v", to, zoned)
				}
				return new(net.Dialer).DialContext(ctx, "tcp", peer.Addr().String())
			}
			var node transport.Transport
			var err error
			if kind.name == "grpctransport" {
				node, err = grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{TLS: config, Dialer: dial})
			} else {
				node, err = streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: config, Dialer: dial})
			}
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			l, err := node.Dial(t.Context(), zoned)
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
		})
	}
}

// TestHTTP2 checks that the gRPC transport negotiates "h2" through ALPN, which newer gRPC clients require.
func TestHTTP2(t *testing.T) {
	ca := testca.New(t)
	client := ca.Mutual(t, nil)
	client.NextProtos = []string{"h2"}
	node, err := grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{TLS: loadTLS(t, ca, nil)})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	if state, err := dialWith(node.Addr().String(), client); err != nil || state.NegotiatedProtocol != "h2" {
		t.Errorf("the transport speaks %q, error %v, want h2", state.NegotiatedProtocol, err)
	}
}

// TestHTTPServer checks that an http.Server with a configuration from LoadTLS speaks HTTP/2 unless it has disabled
// that protocol.
func TestHTTPServer(t *testing.T) {
	ca := testca.New(t)
	var http1 http.Protocols
	http1.SetHTTP1(true)
	for _, tt := range []struct {
		name   string
		server *http.Server
		want   string
	}{
		{"default", &http.Server{}, "HTTP/2.0"},
		{"Protocols", &http.Server{Protocols: &http1}, "HTTP/1.1"},
		{"TLSNextProto", &http.Server{TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){}}, "HTTP/1.1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			tt.server.TLSConfig = loadTLS(t, ca, nil)
			go tt.server.ServeTLS(l, "", "")
			defer tt.server.Close()
			for offersHTTP2, want := range map[bool]string{true: tt.want, false: "HTTP/1.1"} {
				client := http.Client{Timeout: ioTimeout,
					Transport: &http.Transport{TLSClientConfig: ca.Mutual(t, nil), ForceAttemptHTTP2: offersHTTP2}}
				resp, err := client.Get("https://" + l.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.Proto != want {
					t.Errorf("client offers HTTP/2: %t; the server speaks %s, want %s", offersHTTP2, resp.Proto, want)
				}
			}
		})
	}
}
