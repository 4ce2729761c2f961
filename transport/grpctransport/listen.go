package grpctransport

import (
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// Listen makes a Transport that accepts links on a gRPC server of its own, at address: "host:port" for TCP,
// where port 0 is one that is free and no host means all interfaces, or "unix:" and the path of a socket (on
// Linux also "unix:@name", without a file). The file of a socket goes when the Transport is closed; Listen
// replaces one that a crash has left. The server has the gossip service only.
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
	var err error
	if o.Listener, o.Advertise, err = endpoint.Listen(address, o.Listener, o.Advertise); err != nil {
		return nil, err
	}
	t := newTransport(o)
	t.server = newServer(o, t.refused)
	t.register(t.server.grpc)
	t.work.Go(func() { t.shutdown(t.server.grpc.Serve(t.server.listener)) })
	return t, nil
}

// Register makes a Transport of s, an embedder's server, by adding the gossip service to whatever s serves.
// As with every service, that must come before s serves; gRPC ends the program otherwise, or if s has a
// gossip service already. Peers dial advertise, which names a host and a port. For links to this node, the
// credentials, limits, keepalive and interceptors of s hold. If s takes or sends less than 4 MiB a message,
// set Options.MaxFrame to that.
//
// Close ends the streams of the gossip service and refuses new ones, with the status UNAVAILABLE; s it leaves
// alone. To stop s gracefully, call Close first: GracefulStop waits for every stream, and a link is one that
// does not end. As with any service, a peer that does not read what it was sent holds GracefulStop up until
// Stop.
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
		Metadata:    file.Path(), // for server reflection
	}, t)
}

// connectDesc is what both ends of a link know of its stream.
var connectDesc = grpc.StreamDesc{StreamName: "Connect", ServerStreams: true, ClientStreams: true}

// handle is the life of an accepted link: gRPC offers no other way to end a server's stream than to return.
func (t *Transport) handle(s grpc.ServerStream) error {
	return t.serve(s.Context(), t.newLink(requestType, responseType), s)
}
