package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/transport"
)

// Backlog is the maximum number of links that can wait for Accept. Further peers are refused with status
// RESOURCE_EXHAUSTED, which their first Recv returns.
const Backlog = 64

// Transport is a [transport.Transport] over gRPC. Create one with [Listen] or [Register]. It is safe for concurrent
// use.
type Transport struct {
	opts     Options
	server   *server // the server that Listen started; nil for a Transport from Register
	accepted chan *link
	closing  chan struct{}
	stop     sync.Once
	work     sync.WaitGroup // counts open client connections and running handlers

	// The field ifUnverified is the error for a stream that fails endpoint.VerifyClient. It is nil if clients need no
	// credentials, or if the handshakes of Options.TLS have already applied that rule.
	ifUnverified error

	mu      sync.Mutex         // guards the fields below
	links   map[*link]struct{} // all open links; nil once the transport is closed
	failure error              // the error with which the server stopped unexpectedly, if any

	onRefused func(from transport.Addr, err error) // set by OnRefused; may be nil
}

var (
	_ transport.FrameLimiter     = (*Transport)(nil)
	_ transport.Refuser          = (*Transport)(nil)
	_ transport.PlaintextAllower = (*Transport)(nil)
)

func newTransport(opts Options) *Transport {
	return &Transport{
		opts:     opts,
		accepted: make(chan *link, Backlog),
		closing:  make(chan struct{}),
		links:    make(map[*link]struct{}),
	}
}

// Addr returns the address that peers dial.
func (t *Transport) Addr() transport.Addr { return t.opts.Advertise }

// MaxFrame returns Options.MaxFrame. It does not reflect the message size limits of a server passed to [Register],
// which also apply.
func (t *Transport) MaxFrame() int { return t.opts.MaxFrame }

// AllowsPlaintext reports whether the Transport is from [Listen], and both Options.AllowPlaintext and Options.TLS are set.
func (t *Transport) AllowsPlaintext() bool {
	return t.server != nil && t.opts.AllowPlaintext && t.opts.TLS != nil
}

// Accept returns the next link that a peer has dialed, in order of arrival. If the listener of a Transport from
// [Listen] fails permanently, the transport closes all of its links, and the error wraps both transport.ErrClosed
// and the listener's error.
func (t *Transport) Accept() (transport.Link, error) {
	if err := t.closedErr(); err != nil {
		return nil, err
	}
	select {
	case l := <-t.accepted:
		return l, nil
	case <-t.closing:
		return nil, t.closedErr()
	}
}

// serve attaches the stream s to l, queues l for Accept, and blocks until l closes. It closes l when ctx is done.
// The result is the RPC's final status.
func (t *Transport) serve(ctx context.Context, l *link, s stream) error {
	l.release = func() { t.untrack(l) }
	l.attach(ctx, s, transport.MakeAddr("grpc", "unknown"))
	l.peer.Plaintext = t.AllowsPlaintext() && tlsState(ctx) == nil
	if !t.track(l) {
		return errStopping
	}
	defer t.work.Done()
	defer l.terminate(nil)
	defer l.trackKeys(ctx, t.opts.TLS)()
	if l.isDone() && errors.Is(l.cause, errKeyRemoved) {
		t.report(l.peer.Addr, endpoint.ErrKeyRemoved)
		return l.cause
	}
	if err := t.checkClient(ctx); err != nil {
		t.report(l.peer.Addr, err)
		return status.Error(codes.Unauthenticated, err.Error())
	}
	// Send the response header now. Otherwise gRPC would send it only with the first frame, and a client that waits
	// for the header would block until then.
	if s, ok := s.(grpc.ServerStream); ok {
		if err := s.SendHeader(nil); err != nil {
			return err
		}
	}
	if p, ok := peer.FromContext(ctx); ok && t.server != nil {
		defer t.server.conns.addLink(p.Addr)()
	}
	select {
	case t.accepted <- l:
	default:
		return status.Errorf(codes.ResourceExhausted, "%d links wait to be accepted", Backlog)
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		l.terminate(status.FromContextError(context.Cause(ctx)).Err())
	}
	<-l.done
	switch {
	case t.closedErr() != nil:
		return errStopping
	case errors.Is(l.cause, io.EOF): // the peer closed its half of the stream normally
		return nil
	default:
		return l.cause
	}
}

// errStopping is the status that peers receive when the transport is closed.
var errStopping = status.Error(codes.Unavailable, "gossip is stopping")

// errKeyRemoved is the status of a link that transport.Keyring.CloseRemoved has closed. It is not UNAUTHENTICATED, which
// is permanent, because the peer may have another key.
var errKeyRemoved = status.Error(codes.Unavailable, endpoint.ErrKeyRemoved.Error())

// newLink returns a link that receives and sends the given message types. The caller must attach a stream to it.
func (t *Transport) newLink(received, sent protoreflect.Message) *link {
	return &link{
		maxFrame: t.opts.MaxFrame,
		done:     make(chan struct{}),
		rx:       &frame{Message: received},
		tx:       &frame{Message: sent},
		// With tracing on, gRPC keeps the recent messages of each stream for its trace pages, so frames must not be
		// reused.
		retainFrames: grpc.EnableTracing,
	}
}

// track registers l so that Close will close it, and adds one to t.work, which the caller must later mark as done.
// It does nothing and returns false if the transport is already closed.
func (t *Transport) track(l *link) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.links == nil {
		return false
	}
	t.links[l] = struct{}{}
	t.work.Add(1)
	return true
}

func (t *Transport) untrack(l *link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.links, l)
}

// closedErr returns an error wrapping transport.ErrClosed if the transport is closed, and nil otherwise.
func (t *Transport) closedErr() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.links != nil:
		return nil
	case t.failure != nil:
		return fmt.Errorf("%w: %w", transport.ErrClosed, t.failure)
	default:
		return transport.ErrClosed
	}
}

// shutdown closes all links and unblocks Accept and Dial. Calls after the first do nothing. serverErr is the cause of
// the shutdown, or nil when the caller is Close.
func (t *Transport) shutdown(serverErr error) {
	t.mu.Lock()
	links := t.links
	if links != nil {
		t.links, t.failure = nil, serverErr
	}
	t.mu.Unlock()
	if links == nil {
		return
	}
	close(t.closing)
	for l := range links {
		l.terminate(nil)
	}
}

// Close closes all dialed and accepted links, including unary calls in progress. It returns nil, unless a method of
// Options.Listener has broken its contract, for example by panicking.
//
// For a Transport from [Listen], Close also stops the server and closes its connections. Each connection closes
// when the peer has acknowledged the data sent on it, or after at most 100 milliseconds. A server passed to
// [Register] keeps running, without its gossip streams.
func (t *Transport) Close() error {
	t.stop.Do(func() {
		t.shutdown(nil)
		if t.server != nil {
			t.server.stop()
		}
		t.work.Wait()
	})
	if l, ok := t.opts.Listener.(*guard.Listener); ok {
		return l.Mistake() // gRPC discards the result of the listener's Close
	}
	return nil
}

// OnRefused registers f to be called for each incoming connection whose TLS handshake fails. Clients that just
// disconnect, as health checks do, are not reported. A Transport from [Register] does not see the handshakes.
// f is also called for each stream that is refused because its client is not verified.
//
// While the listener of [Listen] cannot accept connections, as when the process has no file descriptors left, f is also
// called every ten seconds, with the transport's own address as from.
func (t *Transport) OnRefused(f func(from transport.Addr, err error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onRefused = f
}

// refused calls the function registered with OnRefused, unless err only means that the connection was closed.
func (t *Transport) refused(conn net.Conn, err error) {
	if endpoint.IsDisconnect(err) {
		return
	}
	from := conn.RemoteAddr()
	t.report(transport.MakeAddr(from.Network(), from.String()), endpoint.Explain(err))
}

// report calls the function registered with OnRefused, if any.
func (t *Transport) report(from transport.Addr, err error) {
	t.mu.Lock()
	f := t.onRefused
	t.mu.Unlock()
	if f != nil {
		f(from, err)
	}
}
