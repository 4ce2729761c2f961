package quic_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// An authority is a CA for tests. For brevity, its certificates all have the CA's own key.
type authority struct {
	key  ed25519.PrivateKey
	cert *x509.Certificate
	file string // path of the CA's certificate
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &authority{key: key, cert: &x509.Certificate{
		Subject: pkix.Name{CommonName: "CA " + rand.Text()}, IsCA: true, BasicConstraintsValid: true,
	}}
	a.file = a.issue(t, a.cert)
	return a
}

// load returns the configuration that transport.LoadTLS gives for a new certificate with the given name.
func (a *authority) load(t *testing.T, name string) *tls.Config {
	t.Helper()
	cert := a.issue(t, &x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{{127, 0, 0, 1}}})
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		t.Fatal(err)
	}
	config, err := transport.LoadTLS(a.file, cert, save(t, "PRIVATE KEY", key))
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// issue signs template and returns the path of the certificate.
func (a *authority) issue(t *testing.T, template *x509.Certificate) string {
	t.Helper()
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, a.key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	return save(t, "CERTIFICATE", der)
}

// save writes a PEM file and returns its path.
func save(t *testing.T, kind string, der []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
