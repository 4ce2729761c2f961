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
	"google.golang.org/grpc/keepalive"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
)

const (
	// handshakeTime is how long a connection may take to become one of gRPC.
	handshakeTimeout = 20 * time.Second

	// idleTime is how long a connection may be there without a stream: who dials opens one at once, and
	// closes the connection with it.
	idleTimeout = time.Minute

	// maxUnused is how many connections may be there without a link.
	maxUnused = 256

	// pingTime is how often a client may send a ping of gRPC's keepalive. The least that clients have it set
	// to is 10 s; gRPC's 5 minutes would end their links.
	minPingInterval = 5 * time.Second

	// An own server has one service, and a node opens one stream on a connection, with next to no
	// metadata. These limits leave room for ordinary clients, and stop those that open too many streams.
	maxStreams     = 100      // of one connection
	maxHeaderBytes = 64 << 10 // of one stream
)

// server is a gRPC server that can be stopped at once.
type server struct {
	grpc     *grpc.Server
	listener listener
	conns    connSet
}

func newServer(o Options, refused func(net.Conn, error)) *server {
	s := &server{listener: listener{o.Listener}}
	opts := []grpc.ServerOption{
		grpc.Creds(serverCreds{o.ServerCredentials, &s.conns, refused}),
		grpc.ReadBufferSize(readBuffer),
		grpc.InitialWindowSize(streamWindow),
		grpc.InitialConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	}
	opts = append(opts, o.ServerOptions...)
	opts = append(opts,
		grpc.ForceServerCodecV2(codec{}),
		grpc.MaxRecvMsgSize(o.MaxFrame),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.WaitForHandlers(true),
	)
	s.grpc = grpc.NewServer(opts...)
	return s
}

// stop returns when all connections are closed, by their peers or, after drainTime, from here.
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

// arrivals are the open connections of a server. Some may carry no link: those in their handshake, which
// gRPC's Stop waits for, and those of peers that open no stream, or none that comes to anything.
type connSet struct {
	mu   sync.Mutex    // guards open, and the fields from and links of each
	open []*serverConn // oldest first
}

// arrival is what gRPC reads and writes after the handshake. It does not take the place of raw before: gRPC
// sets TCP_USER_TIMEOUT on a *net.TCPConn only, and credentials may need the type of a listener's
// connections.
type serverConn struct {
	net.Conn          // returned by the handshake
	raw      net.Conn // returned by the listener
	all      *connSet
	from     net.Addr // nil during the handshake
	links    int      // that the connection carries
}

// add notes a connection. It closes the oldest one without a link if there are more than maxUnused, so that
// strangers who say nothing neither keep a peer out nor take all files.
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

// carries counts a link on the connection from an address, until ended is called. Connections over TCP and
// Unix sockets differ in their addresses, which are pointers. Of others with one address, any will do: what
// counts is how many have no link.
func (s *connSet) addLink(from net.Addr) (remove func()) {
	if !reflect.ValueOf(from).Comparable() {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var found *serverConn // with the fewest links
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

// abort closes the connections that may still be in their handshake.
func (s *connSet) abort() {
	s.mu.Lock()
	open := slices.Clone(s.open)
	s.mu.Unlock()
	for _, a := range open {
		a.raw.Close()
	}
}

// RemoteAddr returns the same pointer each time, by which carries finds the connection.
func (a *serverConn) RemoteAddr() net.Addr { return a.from }

// Close removes the connection from the arrivals last: over TLS, it may wait for the peer until abort closes
// raw.
func (a *serverConn) Close() error {
	defer a.all.remove(a)
	return a.Conn.Close()
}

// SyscallConn lets gRPC's channelz read the options of the socket.
func (a *serverConn) SyscallConn() (syscall.RawConn, error) {
	if c, ok := a.raw.(syscall.Conn); ok {
		return c.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// listener has gRPC try again after errors that pass.
type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, markTemporary(err)
	}
	return conn, nil
}

// retried returns err, an error of a listener's Accept, as one that gRPC tries again after, unless the
// listener is done for. Left alone, gRPC ends its server for good when memory is short or a network interface
// goes down for a moment.
func markTemporary(err error) error {
	if endpoint.IsTemporary(err) {
		return temporaryError{err}
	}
	return err
}

// passing is an error that gRPC takes for temporary.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }

func (p temporaryError) Unwrap() error { return p.error }

// serverCreds notes the connections of a server. It reports the errors of TLS handshakes, which gRPC keeps to
// itself.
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
	from := conn.RemoteAddr() // may wait for the header of the PROXY protocol, so it comes before Lock
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	a.Conn, a.from = conn, from
	return a, info, nil
}

func (c serverCreds) Clone() credentials.TransportCredentials {
	return serverCreds{c.TransportCredentials.Clone(), c.conns, c.refused}
}
