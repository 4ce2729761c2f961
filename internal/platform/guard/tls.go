package guard

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/grapevine-go/grapevine/internal/callout"
)

// TLS returns a configuration like config, in which a mistake of a callback that chooses or verifies a certificate fails
// the handshake. It does not modify config, which may be nil.
func TLS(config *tls.Config) *tls.Config {
	if config == nil || config.GetConfigForClient == nil && config.GetCertificate == nil && config.GetClientCertificate == nil &&
		config.VerifyPeerCertificate == nil && config.VerifyConnection == nil {
		return config
	}
	c := config.Clone()
	if f := c.GetConfigForClient; f != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			hello.Conn = Inner(hello.Conn) // the callback may expect the type that its listener returns
			chosen, err := Call("tls.Config.GetConfigForClient", func() (*tls.Config, error) { return f(hello) })
			return TLS(chosen), err
		}
	}
	if f := c.GetCertificate; f != nil {
		c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			hello.Conn = Inner(hello.Conn)
			return Call("tls.Config.GetCertificate", func() (*tls.Certificate, error) { return f(hello) })
		}
	}
	if f := c.GetClientCertificate; f != nil {
		c.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			const method = "tls.Config.GetClientCertificate"
			cert, err := Call(method, func() (*tls.Certificate, error) { return f(request) })
			if cert == nil && err == nil { // package tls would panic
				err = callout.Mistake(method, "returned neither a certificate nor an error, but must return one of them")
			}
			return cert, err
		}
	}
	if f := c.VerifyPeerCertificate; f != nil {
		c.VerifyPeerCertificate = func(raw [][]byte, chains [][]*x509.Certificate) error {
			_, err := Call("tls.Config.VerifyPeerCertificate", withoutValue(func() error { return f(raw, chains) }))
			return err
		}
	}
	if f := c.VerifyConnection; f != nil {
		c.VerifyConnection = func(state tls.ConnectionState) error {
			_, err := Call("tls.Config.VerifyConnection", withoutValue(func() error { return f(state) }))
			return err
		}
	}
	return c
}
