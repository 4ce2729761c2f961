package testca_test

import (
	"crypto/x509"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
)

func TestMutual(t *testing.T) {
	a := testca.New(t)
	for _, tt := range []struct {
		name     string
		template *x509.Certificate
		trusted  *testca.Authority
		host     string
		ok       bool
	}{
		{"defaults", nil, a, "localhost", true},
		{"an address", testca.Named("one"), a, "127.0.0.1", true},
		{"a name of its own", &x509.Certificate{DNSNames: []string{"db.test"}}, a, "db.test", true},
		{"another name", &x509.Certificate{DNSNames: []string{"db.test"}}, a, "localhost", false},
		{"another authority", nil, testca.New(t), "localhost", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			config := a.Mutual(t, tt.template)
			for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
				_, err := config.Certificates[0].Leaf.Verify(x509.VerifyOptions{
					Roots: tt.trusted.Mutual(t, nil).RootCAs, DNSName: tt.host, KeyUsages: []x509.ExtKeyUsage{usage},
				})
				if (err == nil) != tt.ok {
					t.Errorf("Verify = %v, want success: %t", err, tt.ok)
				}
			}
		})
	}
}
