package tlstest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A stage is how far a node has come in turning on encryption.
type stage string

const (
	plain    stage = "plain"    // no credentials
	allowing stage = "allowing" // credentials and AllowPlaintext
	strict   stage = "strict"   // credentials only
)

type dialFunc = func(context.Context, transport.Addr) (net.Conn, error)

// openAt opens a transport of the given kind and stage on l. It ignores config at the stage plain.
func openAt(k kind, s stage, config *tls.Config, l net.Listener, dial dialFunc) (transport.Transport, error) {
	if s == plain {
		config = nil
	}
	if k.name == "grpctransport" {
		return grpctransport.Listen("", &grpctransport.Options{TLS: config, AllowPlaintext: s == allowing, Listener: l, Dialer: dial})
	}
	return streamtransport.Listen("", &streamtransport.Options{TLS: config, AllowPlaintext: s == allowing, Listener: l, Dialer: dial})
}

// listenAt is openAt on a loopback port. The transport is closed when the test finishes.
func listenAt(t *testing.T, k kind, s stage, config *tls.Config, dial dialFunc) transport.Transport {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	tr, err := openAt(k, s, config, l, dial)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	watchdog := time.AfterFunc(time.Minute, func() { tr.Close() }) // ends a blocked Accept or Recv
	t.Cleanup(func() { watchdog.Stop() })
	return tr
}

// A wiretap records what a transport writes to the connections that it dials.
type wiretap struct {
	mu      sync.Mutex
	written []byte
}

func (w *wiretap) dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", to.String())
	return tappedConn{conn, w}, err
}

// saw reports whether any of the texts was written.
func (w *wiretap) saw(texts ...string) (found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, text := range texts {
		found = found || bytes.Contains(w.written, []byte(text))
	}
	return found
}

// sawPlaintext reports whether either transport has begun a plaintext connection.
func (w *wiretap) sawPlaintext() bool { return w.saw("grapevine/1", "PRI * HTTP/2") }

type tappedConn struct {
	net.Conn
	tap *wiretap
}

func (c tappedConn) Write(b []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.written = append(c.tap.written, b...)
	c.tap.mu.Unlock()
	return c.Conn.Write(b)
}

// carries reports whether a frame with the given text gets from one side of a link to the other.
func carries(from, to transport.Link, text string) bool {
	if from.Send([]byte(text)) != nil {
		return false
	}
	frame, err := to.Recv()
	return err == nil && string(frame) == text
}

// TestStagesLink dials from every stage to every stage, and compares what the links report with what is on the wire.
func TestStagesLink(t *testing.T) {
	config := testca.New(t).Mutual(t, testca.Named("node"))
	for _, k := range kinds {
		for _, tt := range []struct {
			from, to stage
			want     string
		}{
			{plain, plain, "plaintext"}, {plain, allowing, "plaintext"}, {plain, strict, "refused"},
			{allowing, plain, "plaintext"}, {allowing, allowing, "TLS"}, {allowing, strict, "TLS"},
			{strict, plain, "refused"}, {strict, allowing, "TLS"}, {strict, strict, "TLS"},
		} {
			t.Run(k.name+"/"+string(tt.from+" to "+tt.to), func(t *testing.T) {
				t.Parallel()
				tap := new(wiretap)
				from, to := listenAt(t, k, tt.from, config, tap.dial), listenAt(t, k, tt.to, config, nil)
				if tt.want == "refused" {
					if _, err := from.Dial(t.Context(), to.Addr()); err == nil || tt.from == strict && tap.sawPlaintext() {
						t.Errorf("Dial = %v, plaintext sent: %t, want an error and no fallback", err, tap.sawPlaintext())
					}
					return
				}
				dialed, accepted := link(t, from, to)
				if !carries(dialed, accepted, "a secret frame") || !carries(accepted, dialed, "a reply") {
					t.Fatal("the link does not carry frames")
				}
				isPlain := tt.want == "plaintext"
				if got := tap.saw("a secret frame"); got != isPlain {
					t.Errorf("the frame is readable on the wire: %t, want %t", got, isPlain)
				}
				for l, s := range map[transport.Link]stage{dialed: tt.from, accepted: tt.to} {
					if p := l.Peer(); p.Plaintext != (isPlain && s == allowing) || (p.Identity == "") != isPlain {
						t.Errorf("the %s side of a %s link has the peer %+v", s, tt.want, p)
					}
				}
			})
		}
	}
}

// TestNoFallbackWithoutEvidence checks that a dial does not fall back to plaintext after any failure other than a
// response in plaintext, although both nodes allow plaintext.
func TestNoFallbackWithoutEvidence(t *testing.T) {
	ca := testca.New(t)
	trusted, untrusted := ca.Mutual(t, nil), testca.New(t).Mutual(t, nil)
	untrusted.RootCAs = ca.Pool
	for _, k := range kinds {
		for name, pair := range map[string][2]*tls.Config{
			"another key":        {keyring(t, key("a")).TLS(), keyring(t, key("b")).TLS()},
			"untrusted server":   {trusted, untrusted},
			"untrusted client":   {untrusted, trusted},
			"key to certificate": {keyring(t, key("a")).TLS(), trusted},
		} {
			t.Run(k.name+"/"+name, func(t *testing.T) {
				tap := new(wiretap)
				from, to := listenAt(t, k, allowing, pair[0], tap.dial), listenAt(t, k, allowing, pair[1], nil)
				if _, err := from.Dial(t.Context(), to.Addr()); !errors.Is(err, transport.ErrUnauthorized) || tap.sawPlaintext() {
					t.Errorf("Dial = %v, plaintext sent: %t, want ErrUnauthorized and no fallback", err, tap.sawPlaintext())
				}
			})
		}
		t.Run(k.name+"/peer hangs up", func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			var serving sync.WaitGroup
			defer serving.Wait()
			defer l.Close()
			serving.Go(func() {
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					conn.SetDeadline(time.Now().Add(time.Minute))
					io.ReadFull(conn, make([]byte, 1))
					conn.Close()
				}
			})
			tap := new(wiretap)
			_, err = listenAt(t, k, allowing, trusted, tap.dial).Dial(t.Context(), transport.MakeAddr("tcp", l.Addr().String()))
			if err == nil || tap.sawPlaintext() {
				t.Errorf("Dial = %v, plaintext sent: %t, want an error and no fallback", err, tap.sawPlaintext())
			}
		})
	}
}

// TestSilentClientDelaysNobody checks that waiting for the first byte of one connection blocks neither other
// connections nor Close.
func TestSilentClientDelaysNobody(t *testing.T) {
	config := keyring(t, key("a")).TLS()
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			to := listenAt(t, k, allowing, config, nil)
			silent, err := net.Dial("tcp", to.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			link(t, listenAt(t, k, plain, nil, nil), to)
			link(t, listenAt(t, k, strict, config, nil), to)
			var timeout net.Error
			silent.SetDeadline(time.Now().Add(10 * time.Millisecond))
			if _, err := silent.Read(make([]byte, 1)); !errors.As(err, &timeout) || !timeout.Timeout() {
				t.Errorf("the silent connection ended with %v before the other links were accepted", err)
			}
			to.Close()
			silent.SetDeadline(time.Now().Add(5 * time.Second)) // less than the timeout of a handshake
			if _, err := silent.Read(make([]byte, 1)); errors.As(err, &timeout) && timeout.Timeout() {
				t.Error("Close left the silent connection open")
			}
		})
	}
}
