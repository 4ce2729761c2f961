package quic

import (
	"context"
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

// A listener is a net.Listener that returns a conn for each QUIC connection whose peer has opened a stream.
type listener struct {
	*quic.Listener
	conns  chan net.Conn
	ctx    context.Context // done when the listener is closed or has failed
	cancel context.CancelCauseFunc
	work   sync.WaitGroup
}

func newListener(incoming *quic.Listener) *listener {
	l := &listener{Listener: incoming, conns: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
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
	return l
}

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
