package endpoint_test

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
)

// Without ClientCAs, package tls verifies a client against the system's CAs, which issue certificates to anyone.
func TestSystemCAsAloneDoNotCount(t *testing.T) {
	chain := []*x509.Certificate{{}}
	verified := tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	for _, tt := range []struct {
		name       string
		chosen     *tls.Config
		isAdmitted bool
	}{
		{name: "no ClientCAs", chosen: &tls.Config{}},
		{name: "ClientCAs", chosen: &tls.Config{ClientCAs: x509.NewCertPool()}, isAdmitted: true},
		{name: "callback", chosen: &tls.Config{VerifyConnection: func(tls.ConnectionState) error { return nil }}, isAdmitted: true},
	} {
		tt.chosen.ClientAuth = tls.RequireAndVerifyClientCert
		server := endpoint.RequireClients(&tls.Config{
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return tt.chosen, nil },
		})
		config, err := server.GetConfigForClient(new(tls.ClientHelloInfo))
		if err != nil {
			t.Fatal(err)
		}
		if err := config.VerifyConnection(verified); (err == nil) != tt.isAdmitted {
			t.Errorf("%s: VerifyConnection = %v, want the client to be admitted: %t", tt.name, err, tt.isAdmitted)
		}
	}
}
