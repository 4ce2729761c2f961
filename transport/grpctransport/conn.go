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

// readBuffer is the size in bytes of what gRPC reads a connection into. Over TLS the buffer is there as long
// as the connection, and at gRPC's 32 KiB would be most of what an idle link costs; smaller costs nothing
// measurable, as large reads go past it. Write buffers are pooled, and smaller ones cost twice the system
// calls.
const readBuffer = 4 << 10

// These are HTTP/2's flow control windows in bytes, at both ends. A window that is left to gRPC grows to 16
// MiB: a peer that is slow for a moment has its link full of frames that are out of date, and pings that
// measure the bandwidth go over idle links. gRPC renews a window when a quarter of it is used, so over a
// round trip of 40 ms, this one lets 18 MB pass in a second, and 5 MB over 150 ms. An idle link takes no
// memory for it.
const (
	streamWindow = 1 << 20          // what a peer may send before it is received
	connWindow   = 2 * streamWindow // what may be on its way, which costs the receiver nothing
)

// drainTime is how long a connection that is closed may take to carry what was sent before.
const drainTimeout = 100 * time.Millisecond

// conn is what carries a dialled link.
type conn struct {
	grpc  *grpc.ClientConn
	plain bool       // without TLS
	mu    sync.Mutex // guards what follows
	raw   []net.Conn // all that were opened: most often one
	err   error      // why the last one did not come about; nil: it did, or none was tried
}

// note keeps err, of a connection that is being made, for explain.
func (c *conn) recordErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
}

// explain returns status, which is gRPC's for a call that failed, with its cause where that is known: gRPC
// has it as a text only, in several others.
func (c *conn) explain(status error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err == nil && len(c.raw) > 0 && c.plain:
		return fmt.Errorf("connected without TLS: %w", status) // which the peer may want: it hangs up then, and does not say so
	case c.err == nil, errors.Is(c.err, context.DeadlineExceeded), errors.Is(c.err, context.Canceled):
		return status // the end of a context of gRPC's own would be taken for that of the caller's
	}
	return &dialError{status: status, cause: c.err}
}

// close closes c when what was sent is written, or after drainTime.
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
	if left { // After a GOAWAY, gRPC closes the connection when the peer has read what was sent, and Close knows nothing of it.
		<-aborted
	}
}

// dialError is a status that speaks with the words of its cause, and wraps both.
type dialError struct{ status, cause error }

func (e *dialError) Error() string { return e.cause.Error() }

func (e *dialError) Unwrap() []error {
	errs := []error{e.status, e.cause}
	var certificate *tls.CertificateVerificationError
	if errors.As(e.cause, &certificate) || isAlert(e.cause) {
		errs = append(errs, transport.ErrUnauthorized)
	}
	return errs
}

// isAlert reports whether err is how package tls says that the peer has ended the handshake.
func isAlert(err error) bool {
	var alert *net.OpError
	return errors.As(err, &alert) && alert.Op == "remote error"
}

// target returns what gRPC is told to dial, of which it makes the :authority and the name that TLS verifies.
// Where the connection goes is up to the Dialer.
func target(to transport.Addr) string {
	address, name := to.String(), to.ServerName()
	switch {
	case name != "":
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			port = "443" // which gRPC takes for granted, too
		}
		address = net.JoinHostPort(name, port)
	case to.Network() == "unix":
		return "unix:" + url.PathEscape(address) // its authority is "localhost": a path is none
	}
	if host, port, err := net.SplitHostPort(address); err == nil {
		address = net.JoinHostPort(endpoint.CertifiedHost(host), port)
	}
	return "passthrough:///" + url.PathEscape(address)
}

// alertCreds has Dial say why a server refused this node's certificate. With TLS 1.3 the server looks at it
// when the handshake is over for the client, whose first write may fail with "broken pipe" before it has read
// the reason.
type alertCreds struct {
	credentials.TransportCredentials
	recordErr func(error) // is told of a handshake that failed
}

func (c alertCreds) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		c.recordErr(err)
		return nil, nil, err
	}
	return &alertConn{Conn: conn, recordErr: c.recordErr, read: make(chan struct{})}, info, nil
}

func (c alertCreds) Clone() credentials.TransportCredentials {
	return alertCreds{c.TransportCredentials.Clone(), c.recordErr}
}

// alertConn is a connection whose Write fails with the error of the first Read, if there is one. gRPC has a
// Read under way before it writes.
type alertConn struct {
	net.Conn
	recordErr func(error) // is told of an alert of the server
	once      sync.Once
	read      chan struct{} // closed when the first Read has returned
	err       error         // its error
}

func (c *alertConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.once.Do(func() {
		if isAlert(err) {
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
