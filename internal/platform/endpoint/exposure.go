package endpoint

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

// These errors are the reasons for which a transport refuses to listen beyond loopback.
var (
	ErrNoTLS     = errors.New("without keys or TLS, anyone who can connect could read and write all entries")
	ErrAnyClient = errors.New("the TLS configuration does not verify clients, so anyone who can connect could read and write all entries")
)

// MakeKey is the first step of the advice in an error about a missing key.
const MakeKey = `make a key with "openssl rand -base64 32", and put that same key in the variable CLUSTER_KEY on every machine`

// CheckClients returns the error with which a transport refuses an exposed address, if its Options.TLS is evidently not meant to
// verify clients. That error wraps [plugin.ErrConfig], and either [ErrNoTLS] or [ErrAnyClient]. The argument pkg is the name of the
// transport's package.
//
// CheckClients only reports a mistake early. Whatever it returns, [VerifyClient] decides on each client.
func CheckClients(config *tls.Config, pkg string) error {
	const otherwise = "\n\tor listen on 127.0.0.1 if all nodes run on this machine" +
		"\n\tor set Options.AllowPlaintext if you trust everyone on the network, or if your Options.Listener authenticates its clients or stays within this machine"
	switch {
	case config == nil:
		return fmt.Errorf("%w: %w\n\t%s"+
			"\n\tthen load it: keys, err := transport.NewKeyring([]byte(os.Getenv(\"CLUSTER_KEY\")))"+
			"\n\tand pass it to Listen: &%s.Options{TLS: keys.TLS()}%s", plugin.ErrConfig, ErrNoTLS, MakeKey, pkg, otherwise)
	case !mayVerifyClients(config):
		return fmt.Errorf("%w: %w\n\tcreate Options.TLS with transport.LoadTLS, or set its ClientCAs, and its ClientAuth to "+
			"tls.RequireAndVerifyClientCert%s", plugin.ErrConfig, ErrAnyClient, otherwise)
	}
	return nil
}

// mayVerifyClients reports whether a server with the given configuration is meant to verify its clients.
func mayVerifyClients(c *tls.Config) bool {
	_, isLoaded := c.ClientSessionCache.(loaded) // AcceptTLS then uses the fields of c, despite GetConfigForClient
	return c.ClientAuth == tls.RequireAndVerifyClientCert && c.ClientCAs != nil ||
		c.ClientAuth != tls.NoClientCert && hasCallback(c) || c.GetConfigForClient != nil && !isLoaded
}

func hasCallback(c *tls.Config) bool {
	return c.VerifyConnection != nil || c.VerifyPeerCertificate != nil
}

// verifiesByCallback reports whether the callbacks of c take the place of CAs, as the callback of a transport.Keyring does. With
// any other ClientAuth, a callback may rely on a CA, and its approval alone proves nothing.
func verifiesByCallback(c *tls.Config) bool {
	return c != nil && hasCallback(c) && (c.ClientAuth == tls.RequestClientCert || c.ClientAuth == tls.RequireAnyClientCert)
}

// errUnverified is the reason for which VerifyClient refuses a client that no callback has judged.
var errUnverified = errors.New("the client has presented no certificate that TLS has verified: give it one, and set ClientCAs and " +
	"tls.RequireAndVerifyClientCert, also in the result of GetConfigForClient; or set AllowPlaintext if you trust everyone on the network")

// VerifyClient is the rule that admits a client to a listener that needs credentials. It returns nil only if the client has
// presented a certificate, and either a CA has verified it, or the callbacks of the node's own configuration accept it.
//
// A handshake does not record that a callback has accepted the certificate, so VerifyClient calls the callbacks itself. The state
// is nil for a connection without TLS. The configuration may be nil too.
func VerifyClient(state *tls.ConnectionState, own *tls.Config) error {
	switch {
	case state == nil || len(state.PeerCertificates) == 0:
		return errUnverified
	case len(state.VerifiedChains) > 0:
		return nil
	case !verifiesByCallback(own):
		return errUnverified
	}
	if own.VerifyPeerCertificate != nil {
		var raw [][]byte
		for _, c := range state.PeerCertificates {
			raw = append(raw, c.Raw)
		}
		if err := own.VerifyPeerCertificate(raw, nil); err != nil {
			return err
		}
	}
	if own.VerifyConnection != nil {
		return own.VerifyConnection(*state)
	}
	return nil
}

// RequireClients returns a configuration like config, in which every handshake must pass [VerifyClient], whichever
// configuration GetConfigForClient chooses. The system's CAs alone do not count, because they issue certificates to anyone. A
// client that is refused gets a TLS alert.
func RequireClients(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		own := config
		if config.GetConfigForClient != nil {
			forClient, err := config.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			own = cmp.Or(forClient, config)
		}
		chosen := own.Clone()
		// A ticket may be from another server with the same ticket keys. The resumed session would have the chains that this
		// other server has verified, and would skip VerifyPeerCertificate.
		chosen.SessionTicketsDisabled = true
		if verifiesByCallback(own) { // VerifyClient calls them
			chosen.VerifyPeerCertificate, chosen.VerifyConnection = nil, nil
		}
		next := chosen.VerifyConnection
		chosen.VerifyConnection = func(state tls.ConnectionState) error {
			if own.ClientCAs == nil && !hasCallback(own) {
				return errUnverified
			}
			if err := VerifyClient(&state, own); err != nil || next == nil {
				return err
			}
			return next(state)
		}
		return chosen, nil
	}
	return c
}

// BrokerNetwork is the network in the Addr of a listener on a message broker, which the broker's own credentials guard.
const BrokerNetwork = "inbox"

// IsExposed reports whether a listener with the given address needs credentials. Every listener does, unless its address shows that
// only this machine can connect. The type of the listener does not count, because a wrapper may only limit or count the connections.
func IsExposed(a net.Addr) bool {
	if a == nil {
		return true
	}
	switch a.Network() {
	case "unixpacket", "pipe", "memory", "bufconn", "sim", BrokerNetwork: // IsLocalOnly knows "unix" and "mem"
		return false
	}
	host := a.String()
	if u, err := url.Parse(host); err == nil && u.Host != "" {
		host = u.Hostname()
	} else if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return !IsLocalOnly(a.Network(), net.JoinHostPort(host, "0"))
}
