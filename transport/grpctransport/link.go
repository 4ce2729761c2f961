package grpctransport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/transport"
)

// stream is the part of grpc.ClientStream and grpc.ServerStream that a link uses.
type stream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// link implements [transport.Link] over one gRPC stream. Closing the link also closes the stream.
type link struct {
	maxFrame int
	release  func() // releases the stream and its connection; called once, by terminate
	once     sync.Once
	done     chan struct{}
	cause    error       // why the link closed, or nil for Close; valid once done is closed
	sendEOF  atomic.Bool // true if SendMsg returned io.EOF; RecvMsg then returns the final status

	// These fields are set by attach, before the link is returned from Dial or Accept.
	stream stream
	peer   transport.Peer
	names  []string // the names in the peer's verified TLS certificate

	tx      *frame // the outgoing message; used only by Send
	sendErr error  // the first error from SendMsg; used only by Send
	rx      *frame // the incoming message; used only by Recv
	// retainFrames is true if gRPC may still access a message after SendMsg or RecvMsg has returned. Each message
	// then needs a new frame.
	retainFrames bool
}

var _ transport.Named = (*link)(nil)

// attach binds l to the stream s, whose context is ctx. It uses addr as the peer's address if gRPC does not report
// one.
func (l *link) attach(ctx context.Context, s stream, addr transport.Addr) {
	l.stream, l.peer = s, transport.Peer{Addr: addr}
	if ctx.Value(http.ServerContextKey) != nil {
		l.stream, l.retainFrames = webStream{s, l.done}, true
	}
	if state := tlsState(ctx); state != nil {
		l.names = endpoint.Identities(state)
	}
	if len(l.names) > 0 {
		l.peer.Identity, l.peer.AllNames = l.names[0], plugin.JoinNames(l.names)
	}
	if p, ok := peer.FromContext(ctx); ok {
		if a := p.Addr; a != nil && a.Network() != "" {
			l.peer.Addr = transport.MakeAddr(a.Network(), cmp.Or(a.String(), unnamed))
		}
	}
}

// tlsState returns the state of the TLS connection under the stream whose context is ctx, or nil without TLS.
func tlsState(ctx context.Context) *tls.ConnectionState {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return &info.State
		}
	}
	return nil
}

// trackKeys lets transport.Keyring.CloseRemoved close l, whose stream has the context ctx, if config came from a
// Keyring. The caller must call stop when l has closed.
func (l *link) trackKeys(ctx context.Context, config *tls.Config) (stop func()) {
	state := tlsState(ctx)
	if state == nil {
		return func() {}
	}
	return endpoint.TrackKeys(config, state, func() { l.terminate(errKeyRemoved) })
}

// unnamed is the placeholder for a peer without an address, such as a Unix socket client.
const unnamed = "@"

// recycle returns an empty frame for the next message. It reuses f unless gRPC may still access f.
func (l *link) recycle(f *frame) *frame {
	if l.retainFrames {
		return &frame{Message: f.Message}
	}
	f.Reset()
	return f
}

// terminate closes the link and records the cause, which is nil for a local Close. Only the first call has an
// effect.
func (l *link) terminate(cause error) {
	l.once.Do(func() {
		l.cause = cause
		close(l.done)
		l.release()
	})
}

func (l *link) isDone() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// Send passes frame to gRPC, which retains it until it has been written.
func (l *link) Send(frame []byte) error {
	if l.isDone() || l.sendErr != nil {
		return l.closedErr("send to", l.sendErr)
	}
	if len(frame) > l.maxFrame {
		return fmt.Errorf("send %d bytes to %s: %w: the limit is %d", len(frame), l.peer.Addr, transport.ErrFrameTooLarge, l.maxFrame)
	}
	l.tx.set(frame)
	l.sendErr = l.stream.SendMsg(l.tx)
	l.tx = l.recycle(l.tx)
	if errors.Is(l.sendErr, io.EOF) {
		l.sendEOF.Store(true)
	}
	if l.sendErr != nil {
		return l.closedErr("send to", l.sendErr)
	}
	return nil
}

// Recv returns the next frame. The next call to Recv returns the frame's memory to gRPC's pool.
func (l *link) Recv() ([]byte, error) {
	l.rx = l.recycle(l.rx)
	if l.isDone() {
		return nil, l.closedErr("recv from", l.reason())
	}
	err := l.stream.RecvMsg(l.rx)
	if err == nil && len(l.rx.bytes) > l.maxFrame {
		err = status.Errorf(codes.ResourceExhausted, "frame of %d bytes, the limit is %d", len(l.rx.bytes), l.maxFrame)
	}
	if err != nil {
		l.terminate(err)
		// Only an accepted link receives Requests. On such a link, ResourceExhausted means that the frame exceeded
		// this node's own size limit.
		if l.rx.Message == requestType && status.Code(err) == codes.ResourceExhausted {
			err = fmt.Errorf("%w: %w", transport.ErrFrameTooLarge, err)
		}
	}
	// Check whether the link is closed even if RecvMsg succeeded, because gRPC may return a buffered frame after a
	// concurrent Close.
	if l.isDone() {
		l.rx = l.recycle(l.rx)
		return nil, l.closedErr("recv from", err)
	}
	return l.rx.bytes, nil
}

// reason returns the status with which the peer closed the stream. It is needed when Send has failed with io.EOF,
// which carries no status, and the caller closed the link before Recv could read the status. Any frames queued
// before the status are discarded, as they are after any Close.
func (l *link) reason() (err error) {
	for err == nil && l.cause == nil && l.sendEOF.Load() {
		l.rx = l.recycle(l.rx)
		err = l.stream.RecvMsg(l.rx) // does not block, because the stream has finished
	}
	return err
}

// Peer describes the remote side of the link.
func (l *link) Peer() transport.Peer { return l.peer }

// Names returns the names in the peer's certificate.
func (l *link) Names() []string { return l.names }

// Close closes the stream.
func (l *link) Close() error {
	l.terminate(nil)
	return nil
}

// closedErr returns the error for an operation on a closed link. The argument err is the error from gRPC, if any.
// io.EOF is omitted from the result because it is not a cause: from RecvMsg it means that the peer closed the link
// normally, and from SendMsg it means that RecvMsg has the real status.
func (l *link) closedErr(operation string, err error) error {
	if l.isDone() && (err == nil || errors.Is(err, io.EOF) || status.Code(err) == codes.Canceled) {
		err = l.cause // err is only a consequence of closing the link, so report the original cause
	}
	switch code := status.Code(err); {
	case err == nil || errors.Is(err, io.EOF):
		return fmt.Errorf("%s %s: %w", operation, l.peer.Addr, transport.ErrClosed)
	case code == codes.PermissionDenied || code == codes.Unauthenticated: // an interceptor on the peer rejected the link
		err = fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
	}
	err = printable.Error(err) // the peer chooses the text of a status
	return fmt.Errorf("%s %s: %w: %w", operation, l.peer.Addr, transport.ErrClosed, err)
}

// webStream wraps a server stream that net/http serves through grpc.Server.ServeHTTP. On such a stream, returning
// from the handler does not interrupt a blocked SendMsg or RecvMsg. To let Close unblock Send and Recv anyway,
// webStream runs each call on its own goroutine. That goroutine may outlive the link, until the connection closes.
type webStream struct {
	stream
	done <-chan struct{} // closed when the link closes
}

func (s webStream) SendMsg(m any) error { return s.await(s.stream.SendMsg, m) }

func (s webStream) RecvMsg(m any) error { return s.await(s.stream.RecvMsg, m) }

func (s webStream) await(call func(any) error, m any) error {
	done := make(chan error, 1)
	go func() { done <- call(m) }()
	select {
	case err := <-done:
		return err
	case <-s.done:
		return status.FromContextError(context.Canceled).Err()
	}
}
