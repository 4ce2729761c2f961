package endpoint

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

// These errors are the reasons for which a transport refuses to listen beyond loopback.
var (
	ErrNoTLS     = errors.New("without keys or TLS, anyone who can connect could read and write all entries")
	ErrAnyClient = errors.New("the TLS configuration does not verify clients, so anyone who can connect could read and write all entries")
)

// MakeKey is the first step of the advice in an error about a missing key.
const MakeKey = `make a key with "openssl rand -base64 32", and put that same key in the variable CLUSTER_KEY on every machine`

// CheckClients returns nil if a transport with the given Options.TLS accepts only authenticated peers. Otherwise it returns
// the error with which the transport refuses an address beyond loopback. That error wraps [plugin.ErrConfig], and either
// [ErrNoTLS] or [ErrAnyClient]. The argument pkg is the name of the transport's package.
func CheckClients(config *tls.Config, pkg string) error {
	const otherwise = "\n\tor listen on 127.0.0.1 if all nodes run on this machine" +
		"\n\tor set Options.AllowPlaintext if you trust everyone on the network, or if your Options.Listener authenticates its clients"
	switch {
	case config == nil:
		return fmt.Errorf("%w: %w\n\t%s"+
			"\n\tthen load it: keys, err := transport.NewKeyring([]byte(os.Getenv(\"CLUSTER_KEY\")))"+
			"\n\tand pass it to Listen: &%s.Options{TLS: keys.TLS()}%s", plugin.ErrConfig, ErrNoTLS, MakeKey, pkg, otherwise)
	case !verifiesClients(config):
		return fmt.Errorf("%w: %w\n\tcreate Options.TLS with transport.LoadTLS, or set its ClientCAs, and its ClientAuth to "+
			"tls.RequireAndVerifyClientCert%s", plugin.ErrConfig, ErrAnyClient, otherwise)
	}
	return nil
}

// verifiesClients reports whether a server with the given configuration may reject a client for its certificate. The
// application's callbacks cannot be inspected, so they are assumed to do that.
func verifiesClients(c *tls.Config) bool {
	_, isLoaded := c.ClientSessionCache.(loaded) // AcceptTLS then uses the fields of c, despite GetConfigForClient
	return c.ClientAuth == tls.RequireAndVerifyClientCert ||
		c.ClientAuth != tls.NoClientCert && (c.VerifyConnection != nil || c.VerifyPeerCertificate != nil) ||
		c.GetConfigForClient != nil && !isLoaded
}

// RequireClients returns a configuration like config for a listener that needs credentials. It completes [CheckClients], which
// cannot know what GetConfigForClient will return, or whether a callback accepts a client without a certificate. The result
// makes an optional certificate mandatory, and fails the handshake if nothing would verify that certificate.
func RequireClients(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
		if config.GetConfigForClient != nil {
			if chosen, err = config.GetConfigForClient(hello); err != nil {
				return nil, err
			}
		}
		chosen = cmp.Or(chosen, config).Clone()
		chosen.GetConfigForClient = nil // package tls does not call it again
		switch chosen.ClientAuth {
		case tls.RequestClientCert:
			chosen.ClientAuth = tls.RequireAnyClientCert
		case tls.VerifyClientCertIfGiven:
			chosen.ClientAuth = tls.RequireAndVerifyClientCert
		}
		if !verifiesClients(chosen) {
			return nil, fmt.Errorf("%w: let GetConfigForClient return a configuration with ClientCAs and "+
				"tls.RequireAndVerifyClientCert, or set AllowPlaintext if you trust everyone on the network", ErrAnyClient)
		}
		return chosen, nil
	}
	return c
}

// IsExposed reports whether other machines may be able to connect to a listener with the given address. The type of the
// listener does not count, because a wrapper may only limit or count the connections.
//
// An address can be exposed if it names a host: it is a URL or an IP address, has a port, or belongs to an Internet protocol. Any
// other address is that of a pipe, a simulation or an inbox on a broker, each of which has its own guard.
func IsExposed(a net.Addr) bool {
	if a == nil {
		return true
	}
	network, address := a.Network(), a.String()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	port, _, _ = strings.Cut(port, "/") // as in "node-1:8080/gossip"
	_, err = strconv.ParseUint(port, 10, 32)
	namesHost := err == nil || net.ParseIP(host) != nil
	switch strings.TrimRight(strings.ToLower(network), "46") {
	case "unixpacket": // a path can look like a URL
		return false
	case "tcp", "udp", "http", "https", "ws", "wss":
		namesHost = true
	}
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		host, namesHost = u.Hostname(), true
	}
	return namesHost && !IsLocalOnly(network, net.JoinHostPort(host, "0"))
}
