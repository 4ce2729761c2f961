package grpctransport

import (
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/transport"
)

// Listen returns a Transport that accepts links on a dedicated gRPC server, which serves only the gossip service.
//
// The address is either "host:port" for TCP or "unix:" followed by a socket path; on Linux, "unix:@name" is an
// abstract socket. Port 0 picks a free port, and an empty host means all interfaces. Closing the Transport removes
// the socket file, and Listen replaces a stale socket file left by a crash.
//
// Any address other than a loopback address or a Unix socket needs an Options.TLS that verifies clients, such as one from
// transport.Keyring or transport.LoadTLS, or Options.ServerCredentials. Otherwise the error wraps gossip.ErrConfig, unless
// Options.AllowPlaintext is set. The same applies to an Options.Listener, unless its Addr is a loopback address, or its
// network is "unix" or that of a pipe, such as "pipe" or "bufconn".
func Listen(address string, opts *Options) (*Transport, error) {
	t, err := listen(address, opts)
	if err != nil {
		return nil, fmt.Errorf("listen for gossip on %q: %w", address, err)
	}
	return t, nil
}

func listen(address string, opts *Options) (*Transport, error) {
	if err := opts.checkListen(address); err != nil {
		return nil, err
	}
	o := opts.orDefault()
	hasDialer := opts != nil && opts.Dialer != nil
	listener, choice, err := endpoint.Listen(address, o.Listener, o.Advertise, hasDialer, opts.checkClients())
	if err != nil {
		return nil, err
	}
	o.Listener, o.Advertise = listener, choice.Addr
	needsCredentials := !o.AllowPlaintext && endpoint.IsExposed(listener.Addr())
	var ifUnverified error
	switch {
	case needsCredentials && o.TLS != nil:
		o.ServerCredentials = credentials.NewTLS(guard.TLS(endpoint.RequireClients(endpoint.AcceptTLS(o.TLS))))
	case needsCredentials:
		ifUnverified = errServerCredentials
	}
	t := newTransport(o)
	t.ifUnverified = ifUnverified
	t.server = newServer(o, needsCredentials, t.refused, func(err error) { t.report(t.Addr(), err) })
	t.register(t.server.grpc)
	t.work.Go(func() { t.shutdown(t.server.grpc.Serve(t.server.listener)) })
	return t, nil
}

// Register adds the gossip service to s, a server that the application shares with its other services, and returns
// the Transport for it. Peers dial advertise, which must include a host and a port. Call Register before s starts
// serving, and only once per server; otherwise gRPC terminates the program.
//
// A stream becomes a link only if its client is verified, whatever its address: s has verified its certificate against a CA,
// or it has a key of the transport.Keyring from which Options.TLS comes. Other streams get status UNAUTHENTICATED. If the Options
// have no credentials with which to dial, the error wraps gossip.ErrConfig. Options.AllowPlaintext lifts both rules.
//
// The credentials, limits, keepalive settings and interceptors of s apply to incoming links. If s limits messages
// to less than 4 MiB, set Options.MaxFrame to that limit.
//
// Closing the Transport closes the gossip streams and rejects new ones with status UNAVAILABLE, but does not stop
// s. To stop s gracefully, close the Transport first, because GracefulStop waits for all streams and a link never
// finishes on its own. As with any service, a peer that does not read its data blocks GracefulStop until Stop is
// called.
func Register(s grpc.ServiceRegistrar, advertise transport.Addr, opts *Options) (*Transport, error) {
	var errs []error
	if s == nil {
		errs = append(errs, errors.New("nil server"))
	}
	if advertise.IsZero() {
		errs = append(errs, errors.New("no address to advertise"))
	}
	errs = append(errs, endpoint.CheckAdvertised(advertise), opts.checkRegister())
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("register gossip: %w", err)
	}
	o := opts.orDefault()
	o.Advertise = advertise
	t := newTransport(o)
	if !o.AllowPlaintext {
		t.ifUnverified = errSharedServer
	}
	t.register(s)
	return t, nil
}

func (t *Transport) register(s grpc.ServiceRegistrar) {
	connect := connectDesc
	connect.Handler = func(_ any, s grpc.ServerStream) error { return t.handle(s) }
	file := gossipgrpc.File_gossip_gossippb_gossipgrpc_gossip_service_proto
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: string(file.Services().ByName("Gossip").FullName()),
		HandlerType: (*transport.Transport)(nil),
		Methods:     []grpc.MethodDesc{{MethodName: "Gossip", Handler: t.handleUnary}},
		Streams:     []grpc.StreamDesc{connect},
		Metadata:    file.Path(), // lets gRPC's reflection service find the .proto file
	}, t)
}

// connectDesc describes the Connect stream, for both the client and the server.
var connectDesc = grpc.StreamDesc{StreamName: "Connect", ServerStreams: true, ClientStreams: true}

// handle is the handler for the Connect stream. It blocks for as long as the link is open, because returning from
// the handler is the only way for a gRPC server to close a stream.
func (t *Transport) handle(s grpc.ServerStream) error {
	return t.serve(s.Context(), t.newLink(requestType, responseType), s)
}
