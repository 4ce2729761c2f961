package tlstest_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
)

// serve accepts TLS connections until the test finishes, and returns its address. It sends one byte to each client
// whose certificate it accepts.
func serve(t *testing.T, config *tls.Config) string {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	// The goroutines must end with the test. They read crypto/rand.Reader, which a later simulation replaces.
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { <-t.Context().Done(); conn.Close() })
			wg.Go(func() {
				defer conn.Close()
				if _, err := conn.Write([]byte{1}); err == nil {
					io.Copy(io.Discard, conn)
				}
			})
		}
	})
	return l.Addr().String()
}

// dial connects to a server started by serve. The client presents a certificate from the given CA, and does not
// verify the server.
func dial(t *testing.T, address string, authority *testca.Authority) (tls.ConnectionState, error) {
	t.Helper()
	config := authority.Mutual(t, nil)
	config.InsecureSkipVerify = true
	return dialWith(address, config)
}

// ioTimeout limits the life of a test's connection, so that a server that stays silent fails the test instead of
// hanging it.
const ioTimeout = 30 * time.Second

// handshake opens a TLS connection whose reads and writes fail after ioTimeout.
func handshake(address string, config *tls.Config) (*tls.Conn, error) {
	deadline := time.Now().Add(ioTimeout)
	conn, err := tls.DialWithDialer(&net.Dialer{Deadline: deadline}, "tcp", address, config)
	if err == nil {
		conn.SetDeadline(deadline)
	}
	return conn, err
}

// dialWith connects to a server and reads one byte. With TLS 1.3, only a read reveals that the server has rejected
// the client's certificate.
func dialWith(address string, config *tls.Config) (tls.ConnectionState, error) {
	conn, err := handshake(address, config)
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer conn.Close()
	_, err = io.ReadFull(conn, make([]byte, 1))
	return conn.ConnectionState(), err
}

// TestLoadTLSReadsFilesAgain changes the files of a server while it runs.
func TestLoadTLSReadsFilesAgain(t *testing.T) {
	one, two, dir := testca.New(t), testca.New(t), t.TempDir()
	ca, cert, key := one.Save(t, dir, testca.Named("first"))
	config, err := transport.LoadTLS(ca, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	server := serve(t, config)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	oldCA, oldKey := read(ca), read(key)
	two.Save(t, dir, testca.Named("second"))
	newCA, newCert, newKey := read(ca), read(cert), read(key)
	for _, step := range []struct {
		name          string
		ca, cert, key string
		one, two      bool   // whether the server accepts clients of the first and the second CA
		shows         string // the name in the server's certificate
	}{
		{"a renewed certificate, too early", oldCA, newCert, newKey, true, false, "first"},
		{"the authorities overlap", oldCA + newCA, newCert, newKey, true, true, "second"},
		{"truncated CA certificate", newCA + oldCA[:len(oldCA)/2], newCert, newKey, true, true, "second"},
		{"no authority", "", newCert, newKey, true, true, "second"},
		{"a key without its certificate", oldCA, newCert, oldKey, true, false, "second"},
		{"the old authority is removed", newCA, newCert, newKey, false, true, "second"},
	} {
		write(ca, step.ca)
		write(cert, step.cert)
		write(key, step.key)
		for _, client := range []struct {
			authority *testca.Authority
			accepted  bool
		}{{one, step.one}, {two, step.two}} {
			state, err := dial(t, server, client.authority)
			if (err == nil) != client.accepted {
				t.Errorf("%s: the client gets error %v, want success: %t", step.name, err, client.accepted)
			}
			if err == nil && state.PeerCertificates[0].Subject.CommonName != step.shows {
				t.Errorf("%s: the server shows the certificate of %q, want %q", step.name, state.PeerCertificates[0].Subject, step.shows)
			}
		}
	}
	if err := os.Remove(cert); err != nil {
		t.Fatal(err)
	}
	if _, err := dial(t, server, two); err != nil {
		t.Errorf("the certificate is missing: %v", err)
	}
}

// TestLoadTLSNamesFileOfExpiredCertificate checks that the error names the file when a certificate has expired and
// its replacement cannot be read.
func TestLoadTLSNamesFileOfExpiredCertificate(t *testing.T) {
	template := testca.Named("node")
	template.NotBefore, template.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	ca, cert, key := testca.New(t).Save(t, t.TempDir(), template)
	config, err := transport.LoadTLS(ca, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	if _, err := config.GetClientCertificate(nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("as a client: error %v, want one that names the missing file", err)
	}
	if _, err := config.GetCertificate(nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("as a server: error %v, want one that names the missing file", err)
	}
}

// TestLoadTLSResumesNoSession checks that a client whose CA has been removed cannot reconnect by resuming a TLS
// session.
func TestLoadTLSResumesNoSession(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		t.Run(tls.VersionName(version), func(t *testing.T) {
			one, dir := testca.New(t), t.TempDir()
			config, err := transport.LoadTLS(one.Save(t, dir, nil))
			if err != nil {
				t.Fatal(err)
			}
			server := serve(t, config)
			client := one.Mutual(t, nil)
			client.InsecureSkipVerify = true
			client.MaxVersion, client.ClientSessionCache = version, tls.NewLRUClientSessionCache(0)
			for range 2 {
				if state, err := dialWith(server, client); err != nil || state.DidResume {
					t.Fatalf("error %v, resumed: %t, want a new session", err, state.DidResume)
				}
			}
			testca.New(t).Save(t, dir, nil)
			if state, err := dialWith(server, client); err == nil {
				t.Errorf("the server accepts the client, resumed: %t", state.DidResume)
			}
		})
	}
}
