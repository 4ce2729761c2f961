package quic

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// streamTimeout is how long a peer may take to open its stream after the handshake.
const streamTimeout = 10 * time.Second

// A conn is a QUIC connection and its only stream.
type conn struct {
	*quic.Stream
	session *quic.Conn
}

var _ streamtransport.Authenticated = (*conn)(nil)

func (c *conn) LocalAddr() net.Addr  { return c.session.LocalAddr() }
func (c *conn) RemoteAddr() net.Addr { return c.session.RemoteAddr() }

// PeerNames returns the names in the peer's verified certificate, for gossip.Admission.
func (c *conn) PeerNames() []string {
	return streamtransport.CertificateNames(c.session.ConnectionState().TLS)
}

// Read and Write can report a rejected certificate, because a TLS 1.3 client finishes its handshake before the
// server has checked the client's certificate.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Stream.Read(p)
	return n, markUnauthorized(err)
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Stream.Write(p)
	return n, markUnauthorized(err)
}

// Close closes the whole connection. Closing the stream would end only one direction, and would not unblock Read.
func (c *conn) Close() error { return c.session.CloseWithError(0, "") }

// markUnauthorized wraps transport.ErrUnauthorized around err if the TLS handshake failed on either side.
func markUnauthorized(err error) error {
	if e, ok := errors.AsType[*quic.TransportError](err); ok && e.ErrorCode.IsCryptoError() {
		return fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
	}
	return err
}

// A listener is a net.Listener that returns a conn for each QUIC connection whose peer has opened a stream,
// and a refusedConn for each failed handshake.
type listener struct {
	*quic.Listener
	conns  chan net.Conn
	ctx    context.Context // done when the listener is closed or has failed
	cancel context.CancelCauseFunc
	work   sync.WaitGroup
}

// newListener starts to accept connections on t.
func newListener(t *quic.Transport, config *tls.Config) (*listener, error) {
	l := &listener{conns: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	t.ConnContext = l.watchHandshake
	incoming, err := t.Listen(config, quicConfig())
	if err != nil {
		l.cancel(err)
		return nil, err
	}
	l.Listener = incoming
	l.work.Go(func() {
		for {
			// After Close, Accept still returns the queued connections, so that awaitStream can close them.
			session, err := incoming.Accept(context.Background())
			if err != nil {
				l.cancel(err)
				return
			}
			l.work.Go(func() { l.awaitStream(session) }) // a silent peer must not delay the others
		}
	})
	return l, nil
}

// watchHandshake passes a refusedConn to Accept if the TLS handshake of a new connection fails. The listener of quic-go
// returns only the connections that succeed, so the node would otherwise log nothing about a peer with the wrong key.
func (l *listener) watchHandshake(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
	context.AfterFunc(ctx, func() {
		// A QUIC error wraps net.ErrClosed, which streamtransport does not report, so keep only its text.
		if err := markUnauthorized(context.Cause(ctx)); errors.Is(err, transport.ErrUnauthorized) {
			closed, _ := net.Pipe()
			closed.Close()
			c := &refusedConn{Conn: closed, from: client.RemoteAddr,
				err: fmt.Errorf("TLS handshake failed; check the certificate or shared key of both nodes: %v", context.Cause(ctx))}
			select {
			case l.conns <- c:
			case <-l.ctx.Done():
			}
		}
	})
	return ctx, nil
}

// A refusedConn stands for a connection whose handshake has failed. Reading from it returns the reason, which
// streamtransport reports to the node; see [transport.Refuser].
type refusedConn struct {
	net.Conn // closed
	from     net.Addr
	err      error
}

func (c *refusedConn) Read([]byte) (int, error) { return 0, c.err }
func (c *refusedConn) RemoteAddr() net.Addr     { return c.from }

// awaitStream passes the peer's stream to Accept, or else closes the connection.
func (l *listener) awaitStream(session *quic.Conn) {
	ctx, cancel := context.WithTimeout(l.ctx, streamTimeout)
	defer cancel()
	if stream, err := session.AcceptStream(ctx); err == nil {
		select {
		case l.conns <- &conn{Stream: stream, session: session}:
			return
		case <-ctx.Done():
		}
	}
	session.CloseWithError(0, "")
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	}
}

func (l *listener) Close() error {
	l.cancel(net.ErrClosed)
	err := l.Listener.Close()
	l.work.Wait()
	return err
}
