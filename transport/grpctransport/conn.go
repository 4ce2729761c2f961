package grpctransport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// readBuffer is the size in bytes of gRPC's read buffer for each connection. With TLS, the buffer stays allocated
// as long as the connection is open, so gRPC's default of 32 KiB would be most of an idle link's memory. A smaller
// buffer has no measurable cost, because large reads bypass it. Write buffers keep their default size: they are
// pooled, and smaller ones double the number of system calls.
const readBuffer = 4 << 10

// These are the sizes in bytes of the HTTP/2 flow-control windows, for both sides of a link. Setting them turns off
// gRPC's automatic window sizing, which has two drawbacks. It grows a window up to 16 MiB, so that stale frames
// pile up when a peer is briefly slow, and it sends bandwidth-estimation pings on idle links.
//
// The receiver sends a window update only after consuming a quarter of the window, so about 750 KiB can be sent per
// round trip. That allows 18 MB/s at a round-trip time of 40 ms, and 5 MB/s at 150 ms. An idle link does not
// allocate this memory.
const (
	streamWindow = 1 << 20          // bytes that a peer may send before Recv consumes them
	connWindow   = 2 * streamWindow // bytes in flight on the connection; costs the receiver no memory
)

// drainTimeout is how long a closing connection may take to deliver the data that was already sent.
const drainTimeout = 100 * time.Millisecond

// conn is the client connection underneath a dialed link.
type conn struct {
	grpc  *grpc.ClientConn
	plain bool       // true if the connection does not use TLS
	mu    sync.Mutex // guards the fields below
	raw   []net.Conn // every network connection that gRPC has opened; usually just one
	err   error      // why the last connection attempt failed, or nil if it did not fail
}

// recordErr saves the result of a connection attempt, so that explainStatus can report it.
func (c *conn) recordErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
}

// explainStatus adds the underlying connection error, if known, to the gRPC status of a failed call. gRPC itself only
// embeds that error as text in a long message, where errors.Is cannot find it.
func (c *conn) explainStatus(status error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err == nil && len(c.raw) > 0 && c.plain:
		// A peer that requires TLS hangs up without saying why, so point out that TLS was not used.
		return fmt.Errorf("%w: %w", endpoint.ErrWithoutTLS, status)
	case c.err == nil, errors.Is(c.err, context.DeadlineExceeded), errors.Is(c.err, context.Canceled):
		// Do not wrap an error from one of gRPC's internal contexts: the caller would mistake it for the
		// cancellation of its own context.
		return status
	}
	return &dialError{status: status, cause: c.err}
}

// close closes the connection once pending data has been written, or after drainTimeout.
func (c *conn) close() {
	aborted := make(chan struct{})
	time.AfterFunc(drainTimeout, func() {
		defer close(aborted)
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, raw := range c.raw {
			raw.Close()
		}
	})
	left := c.grpc.GetState() == connectivity.Idle
	c.grpc.Close()
	// If the server has sent an HTTP/2 GOAWAY, the ClientConn was idle and no longer tracked the network
	// connection, so Close did not close it. That connection stays open until the peer has read the pending data.
	// Wait for the timer above to close it.
	if left {
		<-aborted
	}
}

// dialError wraps both a gRPC status and its underlying cause. Its message is the cause's message.
type dialError struct{ status, cause error }

func (e *dialError) Error() string { return e.cause.Error() }

func (e *dialError) Unwrap() []error {
	errs := []error{e.status, e.cause}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](e.cause); ok || endpoint.IsAlert(e.cause) {
		errs = append(errs, transport.ErrUnauthorized)
	}
	return errs
}

// target returns the gRPC target for an address. gRPC derives the :authority header and the TLS server name from
// the target, but the Dialer alone decides where to connect.
func target(to transport.Addr) string {
	address, name := to.String(), to.ServerName()
	switch {
	case name != "":
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			port = "443" // the default port that gRPC also assumes
		}
		address = net.JoinHostPort(name, port)
	case to.Network() == "unix":
		return "unix:" + url.PathEscape(address) // gRPC then uses "localhost" as the authority
	}
	if host, port, err := net.SplitHostPort(address); err == nil {
		address = net.JoinHostPort(endpoint.CertifiedHost(host), port)
	}
	return "passthrough:///" + url.PathEscape(address)
}

// alertCreds wraps TLS credentials so that Dial can report why a server rejected this node's certificate. In TLS
// 1.3, the server verifies the client's certificate after the client considers the handshake complete. The client's
// first write may then fail with "broken pipe" before it has read the server's alert.
type alertCreds struct {
	credentials.TransportCredentials
	recordErr func(error) // called with the error of a failed handshake
}

func (c alertCreds) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		c.recordErr(endpoint.MarkHandshake(err))
		return nil, nil, err
	}
	return &alertConn{Conn: conn, recordErr: c.recordErr, read: make(chan struct{})}, info, nil
}

func (c alertCreds) Clone() credentials.TransportCredentials {
	return alertCreds{c.TransportCredentials.Clone(), c.recordErr}
}

// alertConn is a TLS connection that reports why the server rejected it. If a Write fails, it returns the error of
// the first Read instead of its own, because the Read may have received the server's TLS alert. This works because
// gRPC starts reading before it writes.
type alertConn struct {
	net.Conn
	recordErr func(error) // called with a TLS alert from the server
	once      sync.Once
	read      chan struct{} // closed when the first Read has returned
	err       error         // the error from the first Read
}

func (c *alertConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.once.Do(func() {
		if endpoint.IsAlert(err) {
			c.recordErr(err)
		}
		c.err = err
		close(c.read)
	})
	return n, err
}

func (c *alertConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err == nil {
		return n, nil
	}
	select {
	case <-c.read:
		if c.err != nil {
			err = c.err
		}
	case <-time.After(drainTimeout):
	}
	return n, err
}
