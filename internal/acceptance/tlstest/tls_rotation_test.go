package tlstest_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// TestCheckTLSDuringRotation checks that CheckTLS is quiet at the last moment before cert-manager or SPIRE renews a
// certificate, and warns if the renewal does not happen.
func TestCheckTLSDuringRotation(t *testing.T) {
	const minute, hour, day, year = time.Minute, time.Hour, 24 * time.Hour, 365 * 24 * time.Hour
	type period struct{ total, left time.Duration }
	var none period
	root := period{10 * year, 5 * year}
	for _, tt := range []struct {
		name                         string
		ca, next, intermediate, leaf period // next is a second CA in the CA file
		warn                         bool
	}{
		{"cert-manager's default", root, none, none, period{90 * day, 30 * day}, false},
		{"cert-manager's example", root, none, none, period{90 * day, 15*day - hour}, false},
		{"cert-manager is stuck", root, none, none, period{90 * day, 12 * day}, true},
		{"the only CA expires, with short leaves", period{10 * year, 29 * day}, none, none, period{day, day}, true},
		{"the CA expires before the leaf", period{year, 29 * day}, root, none, period{90 * day, 60 * day}, true},
		{"SPIRE's defaults", period{day, 210 * minute}, period{day, 15 * hour}, none, period{hour, 30 * minute}, false},
		{"SPIRE's longest leaf", period{day, 121 * minute}, period{day, 14 * hour}, none, period{4 * hour, 2 * hour}, false},
		{"SPIRE's CA of a year", period{year, 7*day - hour}, period{year, 342 * day}, none, period{hour, 30 * minute}, false},
		{"SPIRE with an upstream CA", root, none, period{90 * day, 7*day - hour}, period{hour, 30 * minute}, false},
		{"SPIRE's agent is stuck", period{day, 20 * hour}, none, none, period{hour, 8 * minute}, true},
		{"SPIRE prepares no CA", period{day, 3 * hour}, none, none, period{hour, 50 * minute}, true},
		{"SPIRE activates no CA", period{day, 3 * hour}, period{day, 15 * hour}, none, period{hour, 50 * minute}, true},
		{"SPIRE's upstream CA is stuck", root, none, period{90 * day, 5 * day}, period{hour, 50 * minute}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				key := func(name string) ed25519.PrivateKey {
					seed := sha256.Sum256([]byte(name))
					return ed25519.NewKeyFromSeed(seed[:])
				}
				encode := func(kind string, der []byte, err error) string {
					if err != nil {
						t.Fatal(err)
					}
					return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
				}
				issue := func(by, name string, p period) string {
					if p == none {
						return ""
					}
					end := time.Now().Add(p.left)
					template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: end.Add(-p.total),
						NotAfter: end, IsCA: name != "node", BasicConstraintsValid: true}
					issuer := &x509.Certificate{Subject: pkix.Name{CommonName: by}}
					der, err := x509.CreateCertificate(rand.Reader, template, issuer, key(name).Public(), key(by))
					return encode("CERTIFICATE", der, err)
				}
				save := func(text string) string {
					path := filepath.Join(t.TempDir(), "file.pem")
					if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
					return path
				}
				issuer := "ca"
				if tt.intermediate != none {
					issuer = "intermediate"
				}
				der, err := x509.MarshalPKCS8PrivateKey(key("node"))
				config, err := transport.LoadTLS(save(issue("ca", "ca", tt.ca)+issue("next", "next", tt.next)),
					save(issue(issuer, "node", tt.leaf)+issue("ca", issuer, tt.intermediate)),
					save(encode("PRIVATE KEY", der, err)))
				if err != nil {
					t.Fatal(err)
				}
				if err := transport.CheckTLS(config); (err != nil) != tt.warn {
					t.Errorf("CheckTLS = %v, want a warning: %t", err, tt.warn)
				}
			})
		})
	}
}
