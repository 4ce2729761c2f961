package streamtransport

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/plugin"
)

// Authenticated is an optional interface for the connections of [Options.Listener] and [Options.Dialer]. A
// connection that is already secure, such as a QUIC stream or an SSH channel, implements it to report who the peer
// is, so that gossip.Admission can check the peer. Implement it on both the dialed and the accepted connections. Without it,
// the peer has no names. It is ignored if [Options.TLS] is set.
type Authenticated interface {
	net.Conn

	// PeerNames returns the names that the connection has verified for the peer, or none if the peer is not
	// authenticated. The node trusts the names, so never return a name that the peer has merely claimed.
	//
	// PeerNames is called once, after data has been read from the connection. It must not block. The transport
	// copies the result.
	PeerNames() []string
}

// CertificateNames returns the names in the peer's verified certificate, as the transport does for [Options.TLS]:
// its URIs, or else its common name, or else its DNS names. It returns nil if crypto/tls did not verify the
// certificate. Use it to implement [Authenticated] for a protocol that is based on TLS.
func CertificateNames(state tls.ConnectionState) []string {
	return slices.Clone(endpoint.Identities(&state))
}

// identify records the peer's authenticated names. The handshake must be complete.
func (l *link) identify() {
	if l.usesTLS() {
		state := l.conn.(*tls.Conn).ConnectionState()
		l.names = CertificateNames(state)
		l.trackKeys(&state)
	} else if a, ok := guard.Inner(l.raw).(Authenticated); ok && !l.peer.Plaintext {
		names := guard.Ask(l.raw, "Authenticated.PeerNames", a.PeerNames)
		l.names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	}
	if len(l.names) > 0 {
		l.peer.Identity, l.peer.AllNames = l.names[0], plugin.JoinNames(l.names)
	}
}

// trackKeys lets transport.Keyring.CloseRemoved close the link.
func (l *link) trackKeys(state *tls.ConnectionState) {
	config := l.transport.opts.TLS
	if !l.isAccepted {
		config = cmp.Or(l.transport.opts.DialTLS, config)
	}
	l.untrackKeys = endpoint.TrackKeys(config, state, func() {
		l.keyRemoved.Store(true)
		l.raw.Close()
	})
}
