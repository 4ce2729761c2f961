package grpctransport

import (
	"errors"
	"net"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
)

const (
	// handshakeTimeout limits the TLS and HTTP/2 handshakes of an incoming connection.
	handshakeTimeout = 20 * time.Second

	// idleTimeout is how long a connection may stay open without a stream. A gossip node opens its stream
	// immediately, and closes the connection together with the stream.
	idleTimeout = time.Minute

	// maxUnused is the maximum number of open connections that carry no link.
	maxUnused = 256

	// minPingInterval is the shortest allowed interval between a client's keepalive pings. gRPC clients can ping as
	// often as every 10 seconds, so the server's default of 5 minutes would close their links.
	minPingInterval = 5 * time.Second

	// A gossip node opens one stream per connection, with very little metadata. These limits are generous enough
	// for ordinary gRPC clients, but stop clients that open too many streams.
	maxStreams     = 100      // concurrent streams per connection
	maxHeaderBytes = 64 << 10 // bytes of metadata per stream
)

// server is the dedicated gRPC server that Listen starts. It tracks its connections so that it can stop promptly.
type server struct {
	grpc     *grpc.Server
	listener *listener
	conns    connSet
}

// newServer returns the server for o. If needsCredentials is set, o.ServerOptions cannot replace o.ServerCredentials.
func newServer(o Options, needsCredentials bool, refused func(net.Conn, error), report func(error)) *server {
	s := &server{listener: &listener{Listener: o.Listener, report: report}}
	creds := grpc.Creds(serverCreds{o.ServerCredentials, &s.conns, refused})
	opts := []grpc.ServerOption{
		creds,
		grpc.ReadBufferSize(readBuffer),
		grpc.InitialWindowSize(streamWindow),
		grpc.InitialConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	}
	opts = append(opts, o.ServerOptions...)
	if needsCredentials {
		opts = append(opts, creds)
	}
	opts = append(opts,
		grpc.ForceServerCodecV2(codec{}),
		grpc.MaxRecvMsgSize(o.MaxFrame),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.WaitForHandlers(true),
	)
	s.grpc = grpc.NewServer(opts...)
	return s
}

// stop shuts the server down gracefully, and forcibly closes any connections that are still open after
// drainTimeout. It returns when all connections are closed.
func (s *server) stop() {
	stopped := make(chan struct{})
	timer := time.AfterFunc(drainTimeout, func() {
		defer close(stopped)
		s.conns.abort()
		s.grpc.Stop()
	})
	s.grpc.GracefulStop()
	if !timer.Stop() {
		<-stopped
	}
}

// connSet tracks the open connections of a server, including those that carry no link. A connection has no link
// while it is in its handshake, or if its client has not opened a gossip stream. Tracking connections during the
// handshake lets the server close them, instead of having gRPC's Stop wait for them.
type connSet struct {
	mu   sync.Mutex    // guards the list below, and serverConn.from and serverConn.links
	open []*serverConn // oldest first
}

// serverConn wraps a connection after its handshake, so that connSet can track it. Wrapping it before the handshake
// would hide its concrete type. That type matters, because gRPC sets TCP_USER_TIMEOUT only on a *net.TCPConn, and
// credentials may expect the type that the listener returns.
type serverConn struct {
	net.Conn          // returned by the handshake
	raw      net.Conn // returned by the listener
	all      *connSet
	from     net.Addr // the remote address; nil during the handshake
	links    int      // the number of links on this connection
}

// add starts tracking a connection. If more than maxUnused connections carry no link, add closes the oldest of
// those, so that silent clients can neither lock out real peers nor exhaust file descriptors.
func (s *connSet) add(raw net.Conn) *serverConn {
	a := &serverConn{raw: raw, all: s}
	s.mu.Lock()
	s.open = append(s.open, a)
	unused := slices.DeleteFunc(slices.Clone(s.open), func(a *serverConn) bool { return a.links > 0 })
	s.mu.Unlock()
	for _, a := range unused[:max(0, len(unused)-maxUnused)] {
		a.raw.Close()
		s.remove(a)
	}
	return a
}

func (s *connSet) remove(a *serverConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(b *serverConn) bool { return a == b })
}

// addLink increments the link count of the connection that has the given remote address. It returns a function that
// decrements the count again.
//
// For TCP and Unix sockets, the address is a pointer that identifies one connection. On other networks, several
// connections may have equal addresses. The link can be counted on any of them, because only the number of
// connections without a link matters.
func (s *connSet) addLink(from net.Addr) (remove func()) {
	if !reflect.ValueOf(from).Comparable() {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var found *serverConn // the matching connection with the fewest links
	for _, a := range s.open {
		if a.from == from && (found == nil || a.links < found.links) {
			found = a
		}
	}
	if found == nil {
		return func() {}
	}
	found.links++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		found.links--
	}
}

// abort closes all tracked connections, including those still in their handshake.
func (s *connSet) abort() {
	s.mu.Lock()
	open := slices.Clone(s.open)
	s.mu.Unlock()
	for _, a := range open {
		a.raw.Close()
	}
}

// RemoteAddr returns the same pointer on every call, so that addLink can use it to identify the connection.
func (a *serverConn) RemoteAddr() net.Addr { return a.from }

// Close closes the connection and only then stops tracking it. Closing a TLS connection can block on the peer, and
// connSet.abort must still be able to find the connection to unblock it.
func (a *serverConn) Close() error {
	defer a.all.remove(a)
	return a.Conn.Close()
}

// SyscallConn lets gRPC's channelz read the socket options.
func (a *serverConn) SyscallConn() (syscall.RawConn, error) {
	if c, ok := a.raw.(syscall.Conn); ok {
		return c.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// listener wraps a net.Listener so that gRPC retries Accept after temporary errors. Without it, gRPC would stop the
// server permanently when memory runs low or a network interface briefly goes down.
type listener struct {
	net.Listener
	report   func(error) // receives the notices about temporary errors, which gRPC does not expose
	failures endpoint.AcceptFailures
}

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if endpoint.IsTemporary(err) {
		if notice := l.failures.Notice(err); notice != nil {
			l.report(notice)
		}
		return nil, temporaryError{err}
	}
	return conn, err
}

// temporaryError is an error that gRPC treats as temporary.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }

func (p temporaryError) Unwrap() error { return p.error }

// serverCreds wraps the server's credentials to track its connections, and to report TLS handshake errors, which
// gRPC does not expose.
type serverCreds struct {
	credentials.TransportCredentials
	conns   *connSet
	refused func(net.Conn, error)
}

func (c serverCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	a := c.conns.add(raw)
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		c.conns.remove(a)
		if c.Info().SecurityProtocol == "tls" && !errors.Is(err, credentials.ErrConnDispatched) {
			c.refused(raw, err)
		}
		return conn, info, err
	}
	// Call RemoteAddr before locking, because it may block while a listener waits for a PROXY protocol header.
	from := conn.RemoteAddr()
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	a.Conn, a.from = conn, from
	return a, info, nil
}

func (c serverCreds) Clone() credentials.TransportCredentials {
	return serverCreds{c.TransportCredentials.Clone(), c.conns, c.refused}
}

// optionalTLS wraps a server's TLS credentials so that they also accept plaintext connections.
type optionalTLS struct {
	credentials.TransportCredentials
}

func (c optionalTLS) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, isTLS, err := endpoint.Sniff(raw) // gRPC has set the deadline to handshakeTimeout
	switch {
	case err != nil:
		return nil, nil, err
	case isTLS:
		return c.TransportCredentials.ServerHandshake(conn)
	}
	return insecure.NewCredentials().ServerHandshake(conn)
}

func (c optionalTLS) Clone() credentials.TransportCredentials {
	return optionalTLS{c.TransportCredentials.Clone()}
}
