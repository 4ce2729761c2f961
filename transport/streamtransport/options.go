package streamtransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// DefaultMaxFrame is the limit of a frame in bytes where [Options] sets none.
const DefaultMaxFrame = 4 << 20

const minMaxFrame = 64 << 10

// Options are the optional parts of a [Transport]. The zero value, or a nil *Options, is ready to
// use: plaintext, to and from whoever is there. [Listen] neither keeps nor changes them.
type Options struct {
	// MaxFrame is the limit of a frame in bytes, both ways: at least 65,536; zero means
	// DefaultMaxFrame. A node refuses to write infos that do not fit. A Send of more returns
	// transport.ErrFrameTooLarge and leaves the link up. A peer that sends more loses the link, so give
	// all nodes of a network the same.
	MaxFrame int

	// TLS secures the links that this node dials and those that it accepts, and needs a certificate.
	// transport.LoadTLS makes it from PEM files, and a transport.Keyring from shared keys. Nil means
	// plaintext. If it has no ServerName, the node verifies the ServerName of the dialled address, which
	// resolvers set, or else its host ("localhost" for a Unix socket).
	TLS *tls.Config

	// DialTLS takes the place of TLS for the links that this node dials, in programs that have one
	// configuration for servers and one for clients. Nil means TLS. It needs a certificate if TLS
	// requires one of clients.
	DialTLS *tls.Config

	// Advertise is the address that Addr returns and peers dial. The zero Addr means the address
	// listened on. If that is the wildcard, as in ":7946", it means the machine's address: a private
	// one on the interface of the default route, or the only one there is. Where several would do,
	// the error of Listen names them.
	Advertise transport.Addr

	// Listener is where the node accepts connections, in place of an address, which must be "" then.
	// It belongs to the Transport, which closes it. If TLS is set, it accepts plain connections.
	Listener net.Listener

	// Dialer opens the connection under a dialled link; ctx ends when the attempt does. Nil knows the
	// networks "tcp" and "unix", and tries all addresses of a name. A net.Dialer does that only if it has a
	// Timeout, such as 4 s, since ctx has no deadline. If TLS is set, Dialer opens plain connections.
	Dialer func(ctx context.Context, to transport.Addr) (net.Conn, error)
}

// orDefault returns a copy of o with its defaults filled in, or all that is wrong with o.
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
