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

// CheckTLS validates a transport's two TLS configurations: Options.TLS, passed as "accepting", and Options.DialTLS,
// passed as "dialing". If both are nil, links use plaintext, which is valid.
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

// The interface loaded gives access to the certificate files behind a configuration from transport.LoadTLS, so that
// they can be reloaded. LoadTLS stores its implementation in the configuration's ClientSessionCache field.
type loaded interface {
	Renew(*tls.Config)
	CheckClient(*tls.Config) error
}

// DialTLS returns the TLS configuration for one dialed link. It clones the configuration "dialing" or, if that is
// nil, the configuration "accepting". If the original came from transport.LoadTLS, the clone trusts the CAs that
// are currently in the CA file.
func DialTLS(accepting, dialing *tls.Config) *tls.Config {
	config := cmp.Or(dialing, accepting).Clone()
	if l, ok := config.ClientSessionCache.(loaded); ok {
		l.Renew(config)
	}
	return config
}

// AcceptTLS returns the TLS configuration for accepted links, based on the transport's TLS option.
//
// A configuration from transport.LoadTLS has a GetConfigForClient function that returns a copy of the original,
// which would discard any changes that the application made in a clone. AcceptTLS replaces that function with one
// that preserves those changes and still reloads the CA file for each link.
func AcceptTLS(config *tls.Config) *tls.Config {
	l, isLoaded := config.ClientSessionCache.(loaded)
	if config.GetConfigForClient == nil && !isLoaded {
		return config
	}
	c := config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		// The configuration came from transport.LoadTLS, but the application has set GetConfigForClient to nil, as
		// LoadTLS advises for a modified clone. That turns off the reloading of the CA file, so reload it here.
		if config.GetConfigForClient == nil {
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
			// If Renew clears GetConfigForClient, the function was the one that LoadTLS installed, so use the
			// refreshed clone. Otherwise it is the application's own function, whose result is returned below.
			l.Renew(own)
			if own.GetConfigForClient == nil {
				return own, nil
			}
		}
		return chosen, nil
	}
	return c
}

// The interface keyed gives access to the transport.Keyring behind a configuration. Keyring.TLS stores its
// implementation in the configuration's ClientSessionCache field.
type keyed interface {
	Track(state *tls.ConnectionState, closeLink func()) (stop func())
}

// TrackKeys arranges for Keyring.CloseRemoved to call closeLink, if config came from a transport.Keyring and the link
// whose handshake resulted in state has used a removed key. It may call closeLink before it returns. The caller must call
// stop when the link has closed.
func TrackKeys(config *tls.Config, state *tls.ConnectionState, closeLink func()) (stop func()) {
	if config != nil {
		if k, ok := config.ClientSessionCache.(keyed); ok {
			return k.Track(state, closeLink)
		}
	}
	return func() {}
}

// ErrKeyRemoved is the reason for which Keyring.CloseRemoved closes a link.
var ErrKeyRemoved = errors.New("the link used a shared key that has been removed")

// CertifiedHost converts a host to the form that appears in certificates. It encodes international names with
// [lookup.ASCII], and removes an IPv6 zone, such as "%eth0" in "fe80::1%eth0", which is meaningful only on this
// machine.
func CertifiedHost(host string) string {
	host, _, _ = strings.Cut(host, "%")
	return lookup.ASCII(host)
}

// Explain adds a readable explanation to err if it is a TLS alert by which the peer rejects this node's
// certificate. It returns other errors unchanged.
func Explain(err error) error {
	if IsRejection(err) {
		return fmt.Errorf("the peer does not accept this node's certificate or shared key: %w", err)
	}
	return err
}

// ExplainDial is like [Explain], but for a dial error. Its other arguments are the transport's Options.TLS and
// Options.DialTLS. If the node's certificate came from transport.LoadTLS and is missing the clientAuth extended key
// usage, the returned error gives that as the reason.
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

// IsRejection reports whether err is a TLS alert by which the peer rejects this node's certificate. It has to match
// the error's text, because package tls does not export the type of these alerts.
func IsRejection(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate")
}

// Identities returns the names in the peer's verified certificate: its URIs if it has any, otherwise its common
// name, and otherwise its DNS names. It never mixes kinds of names, because some CAs validate only one kind.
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
