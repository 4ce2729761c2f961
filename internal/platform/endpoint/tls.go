package endpoint

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
)

// CheckTLS returns what is wrong with the options TLS and DialTLS of a transport that accepts links. If
// both are nil, links are in plaintext.
func CheckTLS(accepting, dialing *tls.Config) error {
	switch {
	case accepting == nil && dialing != nil:
		return errors.New("DialTLS is set without TLS, so accepted links would be in plaintext")
	case accepting == nil:
		return nil
	case len(accepting.Certificates) == 0 && accepting.GetCertificate == nil &&
		accepting.GetConfigForClient == nil:
		return errors.New("TLS has no certificate")
	case dialing == nil || len(dialing.Certificates) > 0 || dialing.GetClientCertificate != nil:
		return nil
	case accepting.ClientAuth == tls.RequireAnyClientCert,
		accepting.ClientAuth == tls.RequireAndVerifyClientCert:
		return errors.New("DialTLS has no certificate, but TLS requires a client certificate")
	}
	return nil
}

// loaded is what a configuration of transport.LoadTLS has as its session cache.
type loaded interface {
	Renew(*tls.Config)
	CheckClient(*tls.Config) error
}

// DialTLS returns the configuration of one link that is dialled: a copy of the option DialTLS, or of TLS
// if DialTLS is nil. If that one is from transport.LoadTLS, the copy has the authorities that are in the
// file now.
func DialTLS(accepting, dialing *tls.Config) *tls.Config {
	config := cmp.Or(dialing, accepting).Clone()
	if l, ok := config.ClientSessionCache.(loaded); ok {
		l.Renew(config)
	}
	return config
}

// AcceptTLS returns the configuration of all links that are accepted, made of the option TLS. If that one
// is a clone of a configuration of transport.LoadTLS, each link obeys the clone, with the authorities that
// are in the file then. Its own GetConfigForClient would have the link obey the original.
func AcceptTLS(config *tls.Config) *tls.Config {
	l, isLoaded := config.ClientSessionCache.(loaded)
	if config.GetConfigForClient == nil && !isLoaded {
		return config
	}
	c := config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if config.GetConfigForClient == nil { // so that other servers obey the clone, too
			own := config.Clone()
			l.Renew(own)
			return own, nil
		}
		chosen, err := config.GetConfigForClient(hello)
		if err != nil || chosen == nil {
			return nil, err
		}
		if l, ok := chosen.ClientSessionCache.(loaded); ok {
			own := config.Clone()
			if l.Renew(own); own.GetConfigForClient == nil { // it was that of LoadTLS
				return own, nil
			}
		}
		return chosen, nil
	}
	return c
}

// CertifiedHost returns the host of an address as a certificate has it: see [lookup.ASCII] for names. The
// zone of an IPv6 address, such as eth0 in "fe80::1%eth0", matters on this machine only.
func CertifiedHost(host string) string {
	host, _, _ = strings.Cut(host, "%")
	return lookup.ASCII(host)
}

// Explain returns err with a reason that people understand, if it is the alert by which package tls of the
// peer refuses this node's certificate.
func Explain(err error) error {
	if IsRejection(err) {
		return fmt.Errorf("the peer does not accept this node's certificate or shared key: %w", err)
	}
	return err
}

// ExplainDial is Explain for a node that has dialled with the options TLS and DialTLS of its transport. It also
// says which usage a certificate of transport.LoadTLS lacks.
func ExplainDial(err error, accepting, dialing *tls.Config) error {
	config := cmp.Or(dialing, accepting)
	if config == nil || !IsRejection(err) {
		return err
	}
	if l, ok := config.ClientSessionCache.(loaded); ok {
		if usageErr := l.CheckClient(config); usageErr != nil {
			return fmt.Errorf("%w: %w", usageErr, err)
		}
	}
	return Explain(err)
}

// IsRejection reports whether err says that the peer does not accept this node's certificate. Package
// tls has a type for such errors that it does not export.
func IsRejection(err error) bool {
	var alert *net.OpError
	return errors.As(err, &alert) && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate")
}

// Identities returns the names in the peer's verified certificate: its URIs, or else its common name, or
// else its DNS names. Names of two kinds never count together, since some authorities check only one.
func Identities(state *tls.ConnectionState) []string {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	leaf := state.VerifiedChains[0][0]
	switch {
	case len(leaf.URIs) > 0:
		var names []string
		for _, uri := range leaf.URIs {
			names = append(names, uri.String())
		}
		return names
	case leaf.Subject.CommonName != "":
		return []string{leaf.Subject.CommonName}
	}
	return leaf.DNSNames
}
