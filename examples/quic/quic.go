// Package quic is a transport that connects gossip nodes over QUIC, using github.com/quic-go/quic-go. It shows how
// to put streamtransport on a protocol that is already secure, so that gossip.Admission sees the names in each
// peer's certificate.
//
//	t, err := quic.Listen("10.0.0.1:7946", tlsConfig, nil)
//	if err != nil {
//		return err
//	}
//	g, err := gossip.New(gossip.Config{Transport: t, ...})
//
// A node uses one UDP socket. Each link is a QUIC connection with one stream, so links do not share flow control.
// UDP has no connection refusal: dialing a node that is down fails only after a timeout of five seconds.
package quic

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// protocol is the ALPN protocol name, which QUIC requires.
const protocol = "grapevine"

// Options configures a [Transport]. The zero value and a nil *Options are valid.
type Options struct {
	// Advertise is the "host:port" that peers dial. Empty means the listening address, which then must not be a
	// wildcard.
	Advertise string
}

// Transport is a [transport.Transport] whose links are QUIC connections. Its address has the network "udp". It also
// dials addresses of the network "tcp" over UDP, because that is what the resolvers of package resolver return. It
// is safe for concurrent use.
type Transport struct {
	*streamtransport.Transport
	socket *net.UDPConn
	quic   *quic.Transport
	tls    *tls.Config

	closing sync.Once
}

// Listen returns a Transport that accepts links at the UDP address "host:port". Port 0 picks a free port. opts may
// be nil.
//
// config secures both dialed and accepted links; create it with transport.LoadTLS or transport.Keyring. A peer's
// certificate must be valid for config.ServerName or, if that is empty, for the dialed host. Resolvers that use DNS
// return IP addresses, so set ServerName if your certificates contain no IP addresses. Dialed links keep using the
// CAs that config was created with. Beyond loopback, a config that does not verify clients is gossip.ErrConfig.
func Listen(address string, config *tls.Config, opts *Options) (*Transport, error) {
	if opts == nil {
		opts = new(Options)
	}
	t, err := listen(address, config, opts.Advertise)
	if err != nil {
		return nil, fmt.Errorf("listen for gossip over QUIC on %q: %w", address, err)
	}
	return t, nil
}

func listen(address string, config *tls.Config, advertise string) (*Transport, error) {
	if config == nil {
		return nil, errors.New("QUIC requires a TLS configuration")
	}
	local, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return nil, err
	}
	if !local.IP.IsLoopback() && !verifiesClients(config) {
		return nil, fmt.Errorf("%w: the TLS configuration does not verify clients, so anyone could read and write all entries: "+
			"create it with transport.LoadTLS or transport.Keyring", gossip.ErrConfig)
	}
	if advertise != "" {
		if _, _, err := net.SplitHostPort(advertise); err != nil {
			return nil, fmt.Errorf("invalid Options.Advertise: %w", err)
		}
	} else if local.IP == nil || local.IP.IsUnspecified() {
		return nil, errors.New("peers cannot dial a wildcard address: set Options.Advertise")
	}
	socket, err := net.ListenUDP("udp", local)
	if err != nil {
		return nil, err
	}
	if advertise == "" {
		advertise = socket.LocalAddr().String()
	}
	t := &Transport{socket: socket, quic: &quic.Transport{Conn: socket}, tls: withProtocol(config)}
	accepting := t.tls
	if !local.IP.IsLoopback() {
		accepting = requireClients(accepting)
	}
	l, err := newListener(t.quic, accepting)
	if err != nil {
		return nil, errors.Join(err, t.release())
	}
	t.Transport, err = streamtransport.Listen("", &streamtransport.Options{
		Listener: l, Dialer: t.dial, Advertise: transport.MakeAddr("udp", advertise),
		AllowPlaintext: true, // QUIC has already encrypted each connection, and verified its client
	})
	if err != nil {
		return nil, errors.Join(err, l.Close(), t.release())
	}
	return t, nil
}

// verifiesClients reports whether a server with the given configuration may reject a client for its certificate.
func verifiesClients(c *tls.Config) bool {
	return c.ClientAuth == tls.RequireAndVerifyClientCert && c.ClientCAs != nil || c.GetConfigForClient != nil ||
		c.ClientAuth != tls.NoClientCert && (c.VerifyConnection != nil || c.VerifyPeerCertificate != nil)
}

// requireClients returns a configuration like config that admits no client without verifying its certificate, whatever
// GetConfigForClient returns.
func requireClients(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
		if config.GetConfigForClient != nil {
			if chosen, err = config.GetConfigForClient(hello); err != nil {
				return nil, err
			}
		}
		chosen = cmp.Or(chosen, config).Clone()
		verifyPeer, verifyConnection := chosen.VerifyPeerCertificate, chosen.VerifyConnection
		hasCallback := verifyPeer != nil || verifyConnection != nil
		replacesCAs := hasCallback && (chosen.ClientAuth == tls.RequestClientCert || chosen.ClientAuth == tls.RequireAnyClientCert)
		trustsAnyCA := !hasCallback && chosen.ClientCAs == nil // the system's CAs issue certificates to anyone
		chosen.SessionTicketsDisabled = true                   // a resumed session would skip VerifyPeerCertificate
		chosen.VerifyConnection = func(s tls.ConnectionState) error {
			switch {
			case len(s.PeerCertificates) == 0, len(s.VerifiedChains) == 0 && !replacesCAs, trustsAnyCA:
				return errors.New("the client has presented no certificate that TLS has verified: set ClientCAs, and tls.RequireAndVerifyClientCert")
			case verifyConnection != nil:
				return verifyConnection(s)
			}
			return nil
		}
		return chosen, nil
	}
	return c
}

func quicConfig() *quic.Config {
	return &quic.Config{
		MaxIncomingStreams:    1,
		MaxIncomingUniStreams: -1,
		// QUIC closes an idle connection, but a link must stay open without traffic.
		KeepAlivePeriod: 5 * time.Second,
	}
}

// withProtocol returns a copy of config that negotiates protocol. A configuration from transport.LoadTLS replaces
// itself for each client, so the replacement needs the same change.
func withProtocol(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.NextProtos = []string{protocol}
	if forClient := c.GetConfigForClient; forClient != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := forClient(hello)
			if chosen == nil || err != nil {
				return nil, err
			}
			return withProtocol(chosen), nil
		}
	}
	return c
}

func (t *Transport) dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	if to.Network() != "udp" && to.Network() != "tcp" {
		return nil, fmt.Errorf("QUIC cannot dial the network %q", to.Network())
	}
	host, port, err := net.SplitHostPort(to.String())
	if err != nil {
		return nil, err
	}
	remote, err := t.lookup(ctx, host, port)
	if err != nil {
		return nil, err
	}
	config := t.tls.Clone()
	if config.ServerName == "" {
		config.ServerName = host
	}
	session, err := t.quic.Dial(ctx, net.UDPAddrFromAddrPort(remote), config, quicConfig())
	if err != nil {
		return nil, markUnauthorized(err)
	}
	stream, err := session.OpenStreamSync(ctx)
	if err != nil {
		session.CloseWithError(0, "")
		return nil, markUnauthorized(err)
	}
	return &conn{Stream: stream, session: session}, nil
}

// lookup returns the first address of host that the socket can reach. Unlike net.ResolveUDPAddr, it honors ctx.
func (t *Transport) lookup(ctx context.Context, host, port string) (netip.AddrPort, error) {
	family := "ip"
	if local := t.socket.LocalAddr().(*net.UDPAddr).IP; local.To4() != nil {
		family = "ip4"
	} else if !local.IsUnspecified() {
		family = "ip6"
	}
	number, err := net.DefaultResolver.LookupPort(ctx, "udp", port)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, family, host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ips[0].Unmap(), uint16(number)), nil
}

// Close closes all links and the socket. It does not wait for peers.
func (t *Transport) Close() (err error) {
	// Close the links first, because they need the socket to notify their peers.
	t.closing.Do(func() { err = errors.Join(t.Transport.Close(), t.release()) })
	return err
}

// release stops the goroutines of quic-go and closes the socket.
func (t *Transport) release() error { return errors.Join(t.quic.Close(), t.socket.Close()) }
