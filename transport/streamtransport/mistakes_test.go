package streamtransport_test

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// eachMistake runs f in a bubble for each mistake, so that a transport that waits forever fails the test.
func eachMistake(t *testing.T, name string, mistakes []nodetest.Mistake, f func(*testing.T, nodetest.Mistake)) {
	for _, m := range mistakes {
		t.Run(name+"/"+m.Name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, m) }) })
	}
}

// A funcListener replaces the methods of a listener whose functions are not nil.
type funcListener struct {
	pipes
	accept func() (net.Conn, error)
	close  func() error
}

func (l funcListener) Accept() (net.Conn, error) {
	if l.accept != nil {
		return l.accept()
	}
	return l.pipes.Accept()
}

func (l funcListener) Close() error {
	if l.close != nil {
		return l.close()
	}
	return l.pipes.Close()
}

// A badConn calls the function "mistake" in place of one method.
type badConn struct {
	net.Conn
	method  string
	mistake func() error
}

func (c *badConn) RemoteAddr() net.Addr {
	if c.method == "net.Conn.RemoteAddr" {
		c.mistake()
	}
	return c.Conn.RemoteAddr()
}

func (c *badConn) PeerNames() []string {
	if c.method == "Authenticated.PeerNames" {
		c.mistake()
	}
	return nil
}

func (c *badConn) SetDeadline(t time.Time) error {
	if c.method == "net.Conn.SetDeadline" {
		return c.mistake()
	}
	return c.Conn.SetDeadline(t)
}

func (c *badConn) Read(b []byte) (int, error) {
	if c.method == "net.Conn.Read" {
		return 0, c.mistake()
	}
	return c.Conn.Read(b)
}

func (c *badConn) Write(b []byte) (int, error) {
	if c.method == "net.Conn.Write" {
		return 0, c.mistake()
	}
	return c.Conn.Write(b)
}

func (c *badConn) Close() error {
	if c.method == "net.Conn.Close" {
		return c.mistake()
	}
	return c.Conn.Close()
}

// pipePair returns a transport that dials itself, and passes the ends of each connection through the given function. The
// channel receives the reasons for its refusals.
func pipePair(
	t *testing.T, config *tls.Config, wrap func(dialed, accepted net.Conn) (net.Conn, net.Conn),
) (*streamtransport.Transport, <-chan error) {
	p, refusals := make(pipes), make(chan error, 1)
	dial := func(context.Context, transport.Addr) (net.Conn, error) {
		here, there := net.Pipe()
		t.Cleanup(func() { here.Close() })
		dialed, accepted := wrap(here, there)
		p <- accepted
		return dialed, nil
	}
	tr := listen(t, "", &streamtransport.Options{Listener: p, Dialer: dial, TLS: config})
	tr.OnRefused(func(_ transport.Addr, err error) { refusals <- err })
	return tr, refusals
}

func TestListenerMistakes(t *testing.T) {
	eachMistake(t, "Accept", append(nodetest.Mistakes(), nodetest.NoConn()), func(t *testing.T, m nodetest.Mistake) {
		l := funcListener{pipes: make(pipes), accept: func() (net.Conn, error) { return nil, m.Make() }}
		_, err := listen(t, "", &streamtransport.Options{Listener: l}).Accept()
		m.Want(t, "Options.Listener.Accept", err)
		if !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Accept = %v, want ErrClosed", err)
		}
	})
	eachMistake(t, "Close", nodetest.Mistakes(), func(t *testing.T, m nodetest.Mistake) {
		l := funcListener{pipes: make(pipes), close: m.Make}
		defer l.pipes.Close()
		tr := listen(t, "", &streamtransport.Options{Listener: l})
		synctest.Wait()
		m.Want(t, "Options.Listener.Close", tr.Close())
	})
}

// TestClosedListenerFailsTemporarily checks that Close returns although the listener never reports that it is closed.
func TestClosedListenerFailsTemporarily(t *testing.T) {
	l := funcListener{pipes: make(pipes), accept: func() (net.Conn, error) { return nil, errNoFiles }}
	nodetest.Must(t, listen(t, "", &streamtransport.Options{Listener: l}).Close())
}

func TestDialerMistakes(t *testing.T) {
	eachMistake(t, "Dialer", append(nodetest.Mistakes(), nodetest.NoConn()), func(t *testing.T, m nodetest.Mistake) {
		dial := func(context.Context, transport.Addr) (net.Conn, error) { return (*net.TCPConn)(nil), m.Make() }
		tr := listen(t, "", &streamtransport.Options{Listener: make(pipes), Dialer: dial})
		_, err := tr.Dial(t.Context(), tr.Addr())
		m.Want(t, "Options.Dialer", err)
	})
}

func TestAcceptedConnMistakes(t *testing.T) {
	all := nodetest.Mistakes()
	for method, mistakes := range map[string][]nodetest.Mistake{
		"net.Conn.RemoteAddr": all[:2], "Authenticated.PeerNames": all[:2],
		"net.Conn.SetDeadline": all, "net.Conn.Read": all, "net.Conn.Write": all, "net.Conn.Close": all,
	} {
		eachMistake(t, method, mistakes, func(t *testing.T, m nodetest.Mistake) {
			tr, refusals := pipePair(t, nil, func(dialed, accepted net.Conn) (net.Conn, net.Conn) {
				if method == "net.Conn.Close" {
					dialed.Close() // the transport closes a connection only if its handshake fails
				}
				return dialed, &badConn{accepted, method, m.Make}
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, err := tr.Dial(ctx, tr.Addr()); err == nil {
				t.Error("Dial succeeded, want an error")
			}
			m.Want(t, method, <-refusals)
		})
	}
}

// TestDialedConnCannotClose cancels a dial whose peer is silent, so that only Close could end the handshake.
func TestDialedConnCannotClose(t *testing.T) {
	eachMistake(t, "Close", nodetest.Mistakes(), func(t *testing.T, m nodetest.Mistake) {
		here, there := net.Pipe()
		defer there.Close()
		dial := func(context.Context, transport.Addr) (net.Conn, error) {
			return &badConn{here, "net.Conn.Close", m.Make}, nil
		}
		tr := listen(t, "", &streamtransport.Options{Listener: make(pipes), Dialer: dial})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := tr.Dial(ctx, tr.Addr())
		m.Want(t, "net.Conn.Close", err)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial = %v, want DeadlineExceeded", err)
		}
	})
}

// An emptyConn returns (0, nil) from Read in place of the end of the stream.
type emptyConn struct{ net.Conn }

func (c emptyConn) Read(b []byte) (int, error) {
	n, _ := c.Conn.Read(b)
	return n, nil
}

func TestReadReturnsNothing(t *testing.T) {
	empty := nodetest.Mistake{Rule: "keeps returning neither data nor an error"}
	for name, config := range map[string]*tls.Config{"plaintext": nil, "TLS": testca.New(t).Mutual(t, testca.Named("localhost"))} {
		t.Run(name, func(t *testing.T) {
			tr, refusals := pipePair(t, config, func(dialed, accepted net.Conn) (net.Conn, net.Conn) {
				dialed.Close()
				return dialed, emptyConn{accepted}
			})
			tr.Dial(t.Context(), tr.Addr())
			empty.Want(t, "net.Conn.Read", <-refusals)
		})
	}
	t.Run("after the handshake", func(t *testing.T) {
		tr, _ := pipePair(t, nil, func(dialed, accepted net.Conn) (net.Conn, net.Conn) { return dialed, emptyConn{accepted} })
		dialed, accepted := connect(t, tr, tr)
		dialed.Close()
		_, err := accepted.Recv()
		empty.Want(t, "net.Conn.Read", err)
	})
}

func TestTLSCallbackMistakes(t *testing.T) {
	valid := testca.New(t).Mutual(t, testca.Named("localhost"))
	for name, set := range map[string]func(*tls.Config, func() error){
		"GetConfigForClient": func(c *tls.Config, f func() error) {
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, f() }
		},
		"GetCertificate": func(c *tls.Config, f func() error) {
			c.Certificates = nil
			c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, f() }
		},
		"VerifyPeerCertificate": func(c *tls.Config, f func() error) {
			c.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return f() }
		},
		"VerifyConnection": func(c *tls.Config, f func() error) { // in a configuration that is chosen for the client
			chosen := c.Clone()
			chosen.VerifyConnection = func(tls.ConnectionState) error { return f() }
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return chosen, nil }
		},
	} {
		for _, m := range nodetest.Mistakes() {
			t.Run(name+"/"+m.Name, func(t *testing.T) {
				config, refusals := valid.Clone(), make(chan error, 1)
				set(config, m.Make)
				tr := listen(t, "127.0.0.1:0", &streamtransport.Options{TLS: config, DialTLS: valid})
				tr.OnRefused(func(_ transport.Addr, err error) { refusals <- err })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				tr.Dial(ctx, tr.Addr().WithServerName("localhost"))
				select {
				case err := <-refusals:
					m.Want(t, "tls.Config."+name, err)
				case <-ctx.Done():
					t.Error("no connection was refused")
				}
			})
		}
	}
}

// TestTLSCallbackSeesOwnConn checks that a callback can still assert the type of the connections of its listener.
func TestTLSCallbackSeesOwnConn(t *testing.T) {
	config, seen := testca.New(t).Mutual(t, testca.Named("localhost")), make(chan net.Conn, 1)
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		seen <- hello.Conn
		return nil, io.EOF
	}
	tr, _ := pipePair(t, config, func(dialed, accepted net.Conn) (net.Conn, net.Conn) { return dialed, &badConn{Conn: accepted} })
	tr.Dial(t.Context(), tr.Addr())
	conn := <-seen
	if _, ok := conn.(*badConn); !ok {
		t.Errorf("the callback got a %T, want a *badConn", conn)
	}
}

// A panickingKey is a private key that cannot sign, like the key of a key service whose client is nil.
type panickingKey struct{ crypto.Signer }

func (panickingKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) { panic("no client") }

func TestPrivateKeyPanics(t *testing.T) {
	valid := testca.New(t).Mutual(t, testca.Named("localhost"))
	config, refusals := valid.Clone(), make(chan error, 1)
	cert := config.Certificates[0]
	cert.PrivateKey = panickingKey{cert.PrivateKey.(crypto.Signer)}
	config.Certificates = []tls.Certificate{cert}
	tr := listen(t, "127.0.0.1:0", &streamtransport.Options{TLS: config, DialTLS: valid})
	tr.OnRefused(func(_ transport.Addr, err error) { refusals <- err })
	if _, err := tr.Dial(t.Context(), tr.Addr().WithServerName("localhost")); err == nil {
		t.Fatal("Dial succeeded, want an error")
	}
	nodetest.Mistake{Rule: "must not panic: no client"}.Want(t, "Options.TLS", <-refusals)
}
