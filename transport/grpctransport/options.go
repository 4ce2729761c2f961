package grpctransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

const minMaxFrame = 64 << 10

// DefaultMaxFrame is the maximum frame size in bytes when Options.MaxFrame is zero. It is gRPC's default receive
// limit of 4 MiB, minus 4 KiB for any overhead that a proxy counts toward that limit.
const DefaultMaxFrame = 4<<20 - 4<<10

// Options configures a [Transport]. The zero value and a nil *Options give plaintext links without authentication, which
// [Listen] allows only within one machine, and [Register] refuses. Listen and Register do not retain or modify the Options.
type Options struct {
	// MaxFrame is the maximum size in bytes of a frame that is sent or received. Zero means [DefaultMaxFrame],
	// which is 4 KiB less than 4 MiB. Any other value must be at least 65,536.
	//
	// A node rejects writes whose entry would not fit in a frame. Sending a larger frame returns
	// transport.ErrFrameTooLarge and leaves the link open. Receiving a larger frame closes the link, so use the
	// same value on all nodes of a cluster.
	//
	// MaxFrame sets gRPC's message size limit for dialed links and for the server that Listen starts. A server
	// passed to Register has its own limits, grpc.MaxRecvMsgSize (4 MiB by default) and grpc.MaxSendMsgSize, which
	// this package cannot read. If either is below MaxFrame, larger frames close their links, so set MaxFrame to
	// the smaller of the two.
	MaxFrame int

	// TLS secures both dialed and accepted links. Nil means that DialCredentials and ServerCredentials apply, which
	// default to plaintext. If TLS is set, those two fields must be nil.
	//
	// The configuration must have a certificate. Create it from PEM files with transport.LoadTLS, or from shared keys
	// with transport.Keyring. The peer's name is verified as described for DialCredentials. With Register, the
	// shared server has its own credentials for accepted links. If TLS verifies clients by callbacks instead of CAs, as the configuration of
	// a Keyring does, Register also calls them for each accepted link.
	TLS *tls.Config

	// DialTLS, if not nil, is used instead of TLS for dialed links. It is for applications that have separate
	// server and client configurations. It must have a certificate if TLS requires client certificates. With
	// Register, DialTLS may be set without TLS.
	DialTLS *tls.Config

	// DialCredentials secure dialed links, for example with credentials.NewTLS. Nil means plaintext.
	//
	// Unless the credentials specify a server name, the peer's certificate is verified against the ServerName of
	// the dialed address, which resolvers set. If that is empty, it is verified against the address's host, or
	// "localhost" for a Unix socket.
	DialCredentials credentials.TransportCredentials

	// DialOptions are applied to the grpc.ClientConn of each dialed link, after this package's own options. Use
	// them for keepalive settings, or for interceptors and per-RPC credentials that add headers.
	DialOptions []grpc.DialOption

	// Dialer opens the connection for a dialed link. Nil means a dialer that supports the networks "tcp" and "unix" and
	// tries all addresses of a host name. Unlike gRPC's default dialer, it does not use an HTTP proxy.
	//
	// The context is canceled when the dial attempt is over. A net.Dialer reliably tries all addresses only if its
	// Timeout is set, for example to 4 seconds.
	Dialer func(ctx context.Context, to transport.Addr) (net.Conn, error)

	// The remaining fields configure the server that Listen starts. Register returns an error if any of them is
	// set, except for AllowPlaintext.

	// Advertise is the address that Addr returns and that peers dial. The zero Addr means the listening address. A
	// TCP address without a port gets the listening port, unless Dialer is set.
	//
	// If the listening address is a wildcard, such as ":7946", Listen picks one of the machine's addresses: the
	// private address on the default route's interface, or else that of another network card, or the only address there
	// is. It avoids the addresses that are known to work only on their own machine. If the choice is ambiguous,
	// Listen returns an error that lists the candidates.
	Advertise transport.Addr

	// AllowPlaintext lets anyone who can reach the node join the cluster. Without it, Listen refuses an address that
	// other machines can reach, unless TLS or ServerCredentials are set, and then admits only verified clients.
	//
	// Together with TLS, it lets the transport also link to peers without TLS, so that encryption can be turned on or
	// off one node at a time; see [transport.PlaintextAllower]. The transport then accepts both kinds of connection. It
	// dials with TLS, and dials again in plaintext only if the peer responds in plaintext, never after a timeout or a
	// rejected certificate or key.
	//
	// With Register or ServerCredentials, it lets every client that the server admits join the cluster. Set it if an interceptor,
	// a service mesh or credentials other than TLS authenticate the clients. It changes neither what that server accepts nor how links
	// are dialed, so to turn encryption on or off, use Listen with TLS until all nodes have changed.
	AllowPlaintext bool

	// ServerCredentials secure accepted links. Nil means plaintext. Setting only one of DialCredentials and
	// ServerCredentials is usually a mistake, so Listen returns an error. If it is intended, set the other to
	// insecure.NewCredentials().
	//
	// Beyond loopback, a stream becomes a link only if the credentials have verified the client's certificate against a CA, or
	// AllowPlaintext is set. Other streams get status UNAUTHENTICATED. For shared keys or a verifying callback, use TLS instead.
	ServerCredentials credentials.TransportCredentials

	// ServerOptions are applied after this package's own options and override them, except for the codec, the
	// maximum message size and the handshake timeout.
	//
	// Use ServerCredentials instead of grpc.Creds, which has no effect beyond loopback unless AllowPlaintext is set. With
	// grpc.Creds, the number of silent connections is not limited, and they can delay Close by 20 seconds. To check a header,
	// install both a stream and a unary interceptor, because a call of the unary method Gossip also becomes a link.
	ServerOptions []grpc.ServerOption

	// Listener, if not nil, supplies incoming connections, and the address passed to Listen must be empty. The
	// Transport takes ownership of the listener and closes it.
	Listener net.Listener
}

func (o *Options) orDefault() Options {
	var c Options
	if o != nil {
		c = *o
	}
	if c.MaxFrame == 0 {
		c.MaxFrame = DefaultMaxFrame
	}
	if c.DialCredentials == nil {
		c.DialCredentials = insecure.NewCredentials()
	}
	// Only the server credentials are built here. Transport.client builds the credentials for each dialed link.
	if c.TLS != nil {
		c.ServerCredentials = credentials.NewTLS(guard.TLS(endpoint.AcceptTLS(c.TLS)))
		if c.AllowPlaintext {
			c.ServerCredentials = optionalTLS{c.ServerCredentials}
		}
	}
	if c.ServerCredentials == nil {
		c.ServerCredentials = insecure.NewCredentials()
	}
	if c.Dialer == nil {
		c.Dialer = endpoint.Dial
	} else {
		c.Dialer = guard.Dialer("Options.Dialer", c.Dialer)
	}
	return c
}

func (o *Options) checkListen(address string) error {
	if o == nil {
		o = new(Options)
	}
	var addrErr, credsErr error
	switch {
	case o.Listener == nil && address == "":
		addrErr = errors.New("an address or a Listener is required")
	case o.Listener != nil && address != "":
		addrErr = errors.New("an address and a Listener are mutually exclusive")
	}
	if (o.DialCredentials == nil) != (o.ServerCredentials == nil) {
		credsErr = errors.New("DialCredentials and ServerCredentials must be set together")
	}
	return errors.Join(o.checkShared(), endpoint.CheckTLS(o.TLS, o.DialTLS), addrErr,
		endpoint.CheckAdvertised(o.Advertise), credsErr)
}

// isSecure reports whether c is anything other than nil or insecure.NewCredentials().
func isSecure(c credentials.TransportCredentials) bool {
	return c != nil && c.Info().SecurityProtocol != "insecure"
}

// checkClients returns the error with which Listen refuses an address beyond loopback, or nil if any address will do.
func (o *Options) checkClients() error {
	if o == nil {
		o = new(Options)
	}
	if o.AllowPlaintext || isSecure(o.ServerCredentials) {
		return nil
	}
	return endpoint.CheckClients(o.TLS, "grpctransport")
}

func (o *Options) checkRegister() error {
	if o == nil {
		o = new(Options)
	}
	errs := []error{o.checkShared()}
	if o.TLS != nil {
		errs = append(errs, endpoint.CheckTLS(o.TLS, o.DialTLS))
	}
	if !o.AllowPlaintext && o.TLS == nil && o.DialTLS == nil && !isSecure(o.DialCredentials) {
		errs = append(errs, fmt.Errorf("%w: %w: %s", plugin.ErrConfig, endpoint.ErrNoTLS, sharedRemedy))
	}
	for _, field := range []struct {
		name string
		set  bool
	}{
		{"Advertise", !o.Advertise.IsZero()},
		{"ServerCredentials", o.ServerCredentials != nil},
		{"ServerOptions", len(o.ServerOptions) > 0},
		{"Listener", o.Listener != nil},
	} {
		if field.set {
			errs = append(errs, fmt.Errorf("%s is only valid with Listen", field.name))
		}
	}
	return errors.Join(errs...)
}

// checkShared validates the options that apply to both Listen and Register, and reports all problems together.
func (o *Options) checkShared() error {
	var errs []error
	if o.MaxFrame != 0 && o.MaxFrame < minMaxFrame {
		errs = append(errs, fmt.Errorf("MaxFrame %d is less than %d", o.MaxFrame, minMaxFrame))
	}
	if o.TLS != nil && (o.DialCredentials != nil || o.ServerCredentials != nil) {
		errs = append(errs, errors.New("TLS cannot be combined with DialCredentials or ServerCredentials"))
	}
	if o.DialTLS != nil && o.DialCredentials != nil {
		errs = append(errs, errors.New("DialTLS cannot be combined with DialCredentials"))
	}
	return errors.Join(errs...)
}
