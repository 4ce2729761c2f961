package config

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// certify writes ca.pem, node.pem and node.key to dir. The node's certificate is valid for the given DNS names.
func certify(t *testing.T, dir string, names ...string) {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, DNSNames: names,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	write(t, dir, "node.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	write(t, dir, "node.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

// write creates a file in dir and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestTLSFiles(t *testing.T) {
	good := t.TempDir()
	certify(t, good, "node.test")
	for _, c := range []struct {
		name string
		save func(string) string // mangles each file as an editor or shell might
		want string              // expected in the error; empty for success
	}{
		{name: "plain", save: func(s string) string { return s }},
		{name: "byte-order mark", save: func(s string) string { return "\ufeff" + s }},
		{name: "Windows", save: func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }},
		{name: "UTF-16", save: utf16LE},
		{name: "text before", save: func(s string) string { return "Bag Attributes\n" + s }},
		{name: "empty", save: func(string) string { return "" }, want: "/ca.pem has no certificate in PEM"},
	} {
		dir := t.TempDir()
		for _, name := range []string{"ca.pem", "node.pem", "node.key"} {
			text, err := os.ReadFile(filepath.Join(good, name))
			if err != nil {
				t.Fatal(err)
			}
			write(t, dir, name, c.save(string(text)))
		}
		s := Settings{ca: dir + "/ca.pem", cert: dir + "/node.pem", key: dir + "/node.key"}
		if _, err := s.TLS(slog.New(slog.DiscardHandler)); !strings.Contains(errorText(err), c.want) || (err != nil) != (c.want != "") {
			t.Errorf("%s: error %v, want %q in it", c.name, err, c.want)
		}
		if c.want != "" {
			continue
		}
		s.cert, s.key = s.key, s.cert
		if _, err := s.TLS(slog.New(slog.DiscardHandler)); !strings.Contains(errorText(err), "node.key has no certificate: ") {
			t.Errorf("%s: error %v of a key in place of a certificate, want the file in it", c.name, err)
		}
	}
}

func TestSharedKeys(t *testing.T) {
	const key, short = "oCBnXyRC5C2lpCW/9xhdxYxVUyhLYMSrFWIpjCVPhUo=", "c2hvcnQ="
	for _, c := range []struct {
		name, text string
		ca         string
		want       string // expected in the error; empty for success
	}{
		{name: "one", text: key + "\n"},
		{name: "two, with a comment", text: "# new\n" + key + "\n\n" + key},
		{name: "Windows", text: utf16LE(key + "\r\n")},
		{name: "empty", want: "shared.key: set shared keys: no key: the --shared-keys file must have"},
		{name: "a password", text: key + "\nsecret!\n", want: "shared.key:2: invalid base64: the --shared-keys file must have"},
		{name: "too short", text: short, want: "it has 5 bytes, want at least 16"},
		{name: "certificates, too", text: key, ca: "ca.pem", want: "both certificates and shared keys"},
	} {
		s := Settings{sharedKeys: write(t, t.TempDir(), "shared.key", c.text), ca: c.ca}
		config, err := s.TLS(slog.New(slog.DiscardHandler))
		if !strings.Contains(errorText(err), c.want) || (err != nil) != (c.want != "") {
			t.Errorf("%s: error %v, want %q in it", c.name, err, c.want)
		}
		if err == nil && config == nil {
			t.Errorf("%s: the node uses no TLS", c.name)
		}
	}
	s := Settings{sharedKeys: filepath.Join(t.TempDir(), "none")}
	if _, err := s.TLS(slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a missing key file did not cause an error")
	}
}

// TestWatchTLS replaces a node's certificate but not its private key, and checks how often the mismatch is logged.
func TestWatchTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, renewed := t.TempDir(), t.TempDir()
		certify(t, dir, "node.test")
		s := Settings{ca: dir + "/ca.pem", cert: dir + "/node.pem", key: dir + "/node.key"}
		config, err := s.TLS(slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		var logs bytes.Buffer
		stop := WatchTLS(config, slog.New(slog.NewTextHandler(&logs, nil)))
		synctest.Wait()
		if logs.Len() > 0 {
			t.Errorf("the files are fine, and the node logs %s", &logs)
		}
		certify(t, renewed, "node.test")
		if err := os.Rename(renewed+"/node.pem", s.cert); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + time.Second)
		stop()
		const mismatch = "node.pem has no certificate for the private key in "
		if n := strings.Count(logs.String(), mismatch); n != 1 {
			t.Errorf("after a minute, the node has logged %d times a key mismatch, want 1: %s", n, &logs)
		}
		logs.Reset()
		stop = WatchTLS(config, slog.New(slog.NewTextHandler(&logs, nil)))
		time.Sleep(3*time.Hour + time.Minute)
		stop()
		const want = 5 // immediately, once an hour, and once more when the message changes to include the expiry
		if n := strings.Count(logs.String(), mismatch); n != want {
			t.Errorf("in three hours, it has logged that %d times, want %d: %s", n, want, &logs)
		}
	})
}

// TestServerName checks that --tls-server-name lets a node accept a certificate that has a shared name but no
// address.
func TestServerName(t *testing.T) {
	dir := t.TempDir()
	certify(t, dir, "gossip.example")
	for name, want := range map[string]bool{"": false, "gossip.example": true, "web.example": false} {
		s := Settings{ca: dir + "/ca.pem", cert: dir + "/node.pem", key: dir + "/node.key", serverName: name}
		config, err := s.TLS(slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		node, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: config})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		_, err = node.Dial(t.Context(), node.Addr().WithServerName("7f000001.addr.dc1.consul"))
		if (err == nil) != want {
			t.Errorf("--tls-server-name=%s: error %v, want a link: %t", name, err, want)
		}
	}
}
