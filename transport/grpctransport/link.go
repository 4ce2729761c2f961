package grpctransport

import (
	"cmp"
	"context"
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
	"github.com/grapevine-go/grapevine/transport"
)

// stream is what the two kinds of streams of gRPC have in common.
type stream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// link is one stream. It ends once, with a cause, and ends the stream with it.
type link struct {
	maxFrame int
	release  func() // called once, when the link ends: lets go of what carries the stream
	once     sync.Once
	done     chan struct{}
	cause    error       // why the link ended, nil if by Close; to be read when ended is closed
	sendEOF  atomic.Bool // Send has found the stream ended by the peer, and RecvMsg knows why

	// Set by attach before anybody else has the link.
	stream stream
	peer   transport.Peer
	names  []string // under which TLS has authenticated the peer

	tx           *frame // of whoever is in Send
	sendErr      error  // likewise: what SendMsg failed with
	rx           *frame // of whoever is in Recv
	retainFrames bool   // somebody may look at a frame later on: each message has one of its own
}

var _ transport.Named = (*link)(nil)

// attach gives l its stream, whose context is ctx and whose far end is at addr unless gRPC knows better.
func (l *link) attach(ctx context.Context, s stream, addr transport.Addr) {
	l.stream, l.peer = s, transport.Peer{Addr: addr}
	if ctx.Value(http.ServerContextKey) != nil {
		l.stream, l.retainFrames = webStream{s, l.done}, true
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			l.names = endpoint.Identities(&info.State)
		}
		if len(l.names) > 0 {
			l.peer.Identity = l.names[0]
		}
		if a := p.Addr; a != nil && a.Network() != "" {
			l.peer.Addr = transport.MakeAddr(a.Network(), cmp.Or(a.String(), unnamed))
		}
	}
}

// unnamed is the address of a peer that has none: whoever dials a Unix socket, most often.
const unnamed = "@"

// emptied returns the frame for the next message: f, or another one where somebody may still look at f.
func (l *link) recycle(f *frame) *frame {
	if l.retainFrames {
		return &frame{Message: f.Message}
	}
	f.Reset()
	return f
}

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

// Send hands frame to gRPC, which keeps it until it is written.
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

// Recv returns the next frame, in memory that the next call gives back to gRPC.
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
		if l.rx.Message == requestType && status.Code(err) == codes.ResourceExhausted { // that a peer dialled, so it is a limit of this end
			err = fmt.Errorf("%w: %w", transport.ErrFrameTooLarge, err)
		}
	}
	if l.isDone() { // perhaps by a Close, after which gRPC may still have had a frame
		l.rx = l.recycle(l.rx)
		return nil, l.closedErr("recv from", err)
	}
	return l.rx.bytes, nil
}

// reason returns why the peer ended the stream, if a Close came between Send, which does not learn that, and
// Recv. The frames before it are lost, as they are after any Close.
func (l *link) reason() (err error) {
	for err == nil && l.cause == nil && l.sendEOF.Load() {
		l.rx = l.recycle(l.rx)
		err = l.stream.RecvMsg(l.rx) // does not wait: the stream has ended
	}
	return err
}

// Peer returns who is at the other end.
func (l *link) Peer() transport.Peer { return l.peer }

// Names returns the names in the certificate of the peer.
func (l *link) Names() []string { return l.names }

// Close ends the stream.
func (l *link) Close() error {
	l.terminate(nil)
	return nil
}

// closed returns the error of an operation on a link that has ended, or whose stream has, as err of gRPC
// says. io.EOF is no cause: from RecvMsg it says that the peer closed the link, from SendMsg that RecvMsg
// knows why.
func (l *link) closedErr(operation string, err error) error {
	if l.isDone() && (err == nil || errors.Is(err, io.EOF) || status.Code(err) == codes.Canceled) {
		err = l.cause // of which err came
	}
	switch code := status.Code(err); {
	case err == nil || errors.Is(err, io.EOF):
		return fmt.Errorf("%s %s: %w", operation, l.peer.Addr, transport.ErrClosed)
	case code == codes.PermissionDenied || code == codes.Unauthenticated: // as an interceptor of the peer says
		err = fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
	}
	return fmt.Errorf("%s %s: %w: %w", operation, l.peer.Addr, transport.ErrClosed, err)
}

// webStream is a stream of a server that net/http serves, through grpc.Server.ServeHTTP. There, a call that
// waits for the peer goes on when the handler has returned, and the return of the handler waits for it. So
// each call has a goroutine, which stays behind when the link ends, until the connection does.
type webStream struct {
	stream
	done <-chan struct{} // when the link has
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
