package streamtransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/transport"
)

// DefaultMaxFrame is the maximum frame size in bytes when Options.MaxFrame is zero.
const DefaultMaxFrame = 4 << 20

const minMaxFrame = 64 << 10

// Options configures a [Transport]. The zero value and a nil *Options are valid, and give plaintext links without
// authentication, which [Listen] allows only within one machine. Listen does not retain or modify the Options.
type Options struct {
	// MaxFrame is the maximum size in bytes of a frame that is sent or received. Zero means [DefaultMaxFrame],
	// which is 4 MiB. Any other value must be at least 65,536.
	//
	// A node rejects writes whose entry would not fit in a frame. Sending a larger frame returns
	// transport.ErrFrameTooLarge and leaves the link open. Receiving a larger frame closes the link, so use the
	// same value on all nodes of a cluster.
	MaxFrame int

	// TLS secures both dialed and accepted links. Nil means plaintext. The configuration must have a certificate.
	// Create it from PEM files with transport.LoadTLS, or from shared keys with transport.Keyring.
	//
	// If TLS.ServerName is empty, the peer's certificate is verified against the ServerName of the dialed address,
	// which resolvers set. If that is empty too, it is verified against the address's host, or "localhost" for a
	// Unix socket.
	TLS *tls.Config

	// DialTLS, if not nil, is used instead of TLS for dialed links. It is for applications that have separate
	// server and client configurations. It must have a certificate if TLS requires client certificates.
	DialTLS *tls.Config

	// AllowPlaintext lets anyone who can reach the node join the cluster. Without it, Listen refuses an address that
	// other machines can reach, unless TLS verifies clients. Set it without TLS for a Listener that authenticates its
	// clients itself, which Listen cannot see.
	//
	// Together with TLS, it lets the transport also link to peers without TLS, so that encryption can be turned on or
	// off one node at a time; see [transport.PlaintextAllower]. The transport then accepts both kinds of connection. It
	// dials with TLS, and dials again in plaintext only if the peer responds in plaintext, never after a timeout or a
	// rejected certificate or key.
	AllowPlaintext bool

	// Advertise is the address that Addr returns and that peers dial. The zero Addr means the listening address. A
	// TCP address without a port gets the listening port, unless Dialer is set.
	//
	// If the listening address is a wildcard, such as ":7946", Listen picks one of the machine's addresses: the
	// private address on the default route's interface, or else that of another network card, or the only address there
	// is. It avoids the addresses that are known to work only on their own machine. If the choice is ambiguous,
	// Listen returns an error that lists the candidates.
	Advertise transport.Addr

	// Listener, if not nil, supplies incoming connections, and the address passed to Listen must be empty. The
	// Transport takes ownership of the listener and closes it. If TLS is set, the Transport adds it to
	// the listener's connections. Connections that are already secure can implement [Authenticated] instead, and then
	// need AllowPlaintext unless the listener is local; see [Listen].
	Listener net.Listener

	// Dialer opens the connection for a dialed link. Nil means a dialer that supports the networks "tcp" and "unix" and
	// tries all addresses of a host name.
	//
	// The context is canceled when the dial attempt is over. It has no deadline, so a net.Dialer moves on from an
	// unresponsive address only if its Timeout is set, for example to 4 seconds. If TLS is set, the Transport adds it
	// to the connection. A connection that is already secure can implement [Authenticated] instead.
	Dialer func(ctx context.Context, to transport.Addr) (net.Conn, error)
}

// orDefault returns a copy of o with the defaults filled in, and an error that lists every invalid option.
func (o *Options) orDefault(address string) (Options, error) {
	var c Options
	if o != nil {
		c = *o
	}
	if c.MaxFrame == 0 {
		c.MaxFrame = DefaultMaxFrame
	}
	if c.Dialer == nil {
		c.Dialer = endpoint.Dial
	} else {
		c.Dialer = guard.Dialer("Options.Dialer", c.Dialer)
	}
	var sizeErr, addrErr error
	if c.MaxFrame < minMaxFrame {
		sizeErr = fmt.Errorf("MaxFrame %d is less than %d", c.MaxFrame, minMaxFrame)
	}
	switch {
	case c.Listener == nil && (address == "" || address == "unix:"):
		addrErr = errors.New("an address or a Listener is required")
	case c.Listener != nil && address != "":
		addrErr = errors.New("an address and a Listener are mutually exclusive")
	}
	return c, errors.Join(sizeErr, endpoint.CheckTLS(c.TLS, c.DialTLS), addrErr, endpoint.CheckAdvertised(c.Advertise))
}
