package grpctransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

const minMaxFrame = 64 << 10

// DefaultMaxFrame is the limit of a frame in bytes where [Options] sets none. It is gRPC's default limit of a
// received message, 4 MiB, less 4 KiB for whatever a proxy on the way counts in.
const DefaultMaxFrame = 4<<20 - 4<<10

// Options are the optional parts of a [Transport]. The zero value, or a nil *Options, is ready to use:
// plaintext, to and from whoever is there. Neither [Listen] nor [Register] keeps or changes the caller's
// Options.
type Options struct {
	// MaxFrame is the limit of a frame in bytes, both ways: at least 65,536; zero means DefaultMaxFrame. A
	// node refuses to write infos that do not fit. A Send of more returns transport.ErrFrameTooLarge and
	// leaves the link up; a peer that sends more loses the link, so give all nodes of a network the same.
	// It is the message limit of dialled streams and of an own server. An embedder's server has limits of
	// its own, grpc.MaxRecvMsgSize, 4 MiB unless set, and grpc.MaxSendMsgSize, which gRPC does not show.
	// Where they are less than MaxFrame, larger frames end the links that carry them: set MaxFrame to the
	// least of them, so that no node writes such infos.
	MaxFrame int

	// TLS secures the links that this node dials and those that it accepts, and needs a certificate.
	// transport.LoadTLS makes it from PEM files, and a transport.Keyring from shared keys. Nil leaves that to
	// DialCredentials and ServerCredentials, which must be nil otherwise. With Register, TLS is for dialled
	// links only: the embedder's server has credentials of its own. The name that TLS verifies is the same as
	// with DialCredentials.
	TLS *tls.Config

	// DialTLS takes the place of TLS for the links that this node dials, in programs that have one
	// configuration for servers and one for clients. Nil means TLS. It needs a certificate if TLS requires
	// one of clients. With Register, it needs no TLS beside it.
	DialTLS *tls.Config

	// DialCredentials secure the links this node dials: credentials.NewTLS(…), for example. Nil means
	// plaintext. The name that TLS verifies is the ServerName of the dialled address, which resolvers set, or
	// else its host ("localhost" for a Unix socket), unless the credentials name another.
	DialCredentials credentials.TransportCredentials

	// DialOptions are applied after this package's own, to the grpc.ClientConn of each dialled link:
	// keepalive, or interceptors and per-call credentials, which can add headers.
	DialOptions []grpc.DialOption

	// Dialer opens the connection under a dialled link; ctx ends when the attempt does. Nil knows the networks
	// "tcp" and "unix", tries all addresses of a name and, unlike gRPC left alone, asks no HTTP proxy. A
	// net.Dialer tries them all only if it has a Timeout, such as 4 s.
	Dialer func(ctx context.Context, to transport.Addr) (net.Conn, error)

	// The rest is for Listen. Register refuses it: there, the embedder's server decides.

	// Advertise is the address that Addr returns and peers dial. The zero Addr means the address listened on.
	// If that is the wildcard, as in ":7946", it means the machine's address: a private one on the interface
	// of the default route, or the only one there is. Where several would do, the error of Listen names them.
	Advertise transport.Addr

	// ServerCredentials secure the links this node accepts. Nil means plaintext. To secure only one of the
	// two directions is most often a mistake and an error; insecure.NewCredentials() says that it is meant.
	ServerCredentials credentials.TransportCredentials

	// ServerOptions are applied to the own server after this package's own, which they replace, save for the
	// codec, the message limit and the time for handshakes, which come last. Set ServerCredentials rather
	// than grpc.Creds: with that, nothing limits clients that say nothing, and they may delay Close by 20
	// seconds. To check what peers send along, such as a header, set interceptors for both streams and
	// calls: a call of the RPC Gossip becomes a link, too.
	ServerOptions []grpc.ServerOption

	// Listener is where the own server accepts connections, in place of an address, which must be "" then. It
	// belongs to the Transport, which closes it.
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
	if c.TLS != nil { // client makes the credentials of dialled links
		accepting := c.TLS.Clone()
		if !slices.Contains(accepting.NextProtos, "h2") { // gRPC 1.66 adds it only where GetConfigForClient is nil
			accepting.NextProtos = append(slices.Clone(accepting.NextProtos), "h2")
		}
		c.ServerCredentials = credentials.NewTLS(endpoint.AcceptTLS(accepting))
	}
	if c.ServerCredentials == nil {
		c.ServerCredentials = insecure.NewCredentials()
	}
	if c.Dialer == nil {
		c.Dialer = endpoint.Dial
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

func (o *Options) checkRegister() error {
	if o == nil {
		return nil
	}
	errs := []error{o.checkShared()}
	if o.TLS != nil {
		errs = append(errs, endpoint.CheckTLS(o.TLS, o.DialTLS))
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

// checkShared returns all that is wrong with the options that Listen and Register share.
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
