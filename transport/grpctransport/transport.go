package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// Backlog is how many links may wait for an Accept. A peer that dials when they are that many is refused with
// the status RESOURCE_EXHAUSTED, which it finds in its first Recv.
const Backlog = 64

// Transport is a [transport.Transport] over gRPC. Make one with [Listen] or [Register]. Its methods may be
// called by any number of goroutines at once.
type Transport struct {
	addr     transport.Addr
	opts     Options
	server   *server // nil on an embedder's server
	accepted chan *link
	closing  chan struct{}
	stop     sync.Once
	work     sync.WaitGroup // of a dialled link until its connection is closed, of a handler until it returns

	mu      sync.Mutex         // guards what follows
	links   map[*link]struct{} // that have not ended; nil once closed
	failure error              // why the own server stopped by itself

	onRefused func(from transport.Addr, err error) // nil: nobody asked
}

var (
	_ transport.FrameLimiter = (*Transport)(nil)
	_ transport.Refuser      = (*Transport)(nil)
)

func newTransport(opts Options) *Transport {
	return &Transport{
		addr:     opts.Advertise,
		opts:     opts,
		accepted: make(chan *link, Backlog),
		closing:  make(chan struct{}),
		links:    make(map[*link]struct{}),
	}
}

// Addr returns the address that peers dial.
func (t *Transport) Addr() transport.Addr { return t.addr }

// MaxFrame returns Options.MaxFrame. After [Register], the limits of the embedder's server, which gRPC does
// not show, hold besides: see there.
func (t *Transport) MaxFrame() int { return t.opts.MaxFrame }

// Accept returns the next link that a peer dialled, in the order of their arrival. If the own server's
// listener fails for good, the transport closes its links as Close does, and the error of Accept wraps that
// of the listener beside transport.ErrClosed.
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

// serve attaches s to l, hands l to Accept, and waits for its end, or that of ctx, which is l's then.
func (t *Transport) serve(ctx context.Context, l *link, s stream) error {
	l.release = func() { t.untrack(l) }
	l.attach(ctx, s, transport.MakeAddr("grpc", "unknown"))
	if !t.track(l) {
		return errStopping
	}
	defer t.work.Done()
	defer l.terminate(nil)
	if s, ok := s.(grpc.ServerStream); ok { // an ordinary client would wait for the header until the first frame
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
	case errors.Is(l.cause, io.EOF): // the peer has said all it had to say
		return nil
	default:
		return l.cause
	}
}

// errStopping is what peers are told when the transport is closed.
var errStopping = status.Error(codes.Unavailable, "gossip is stopping")

// newLink returns a link that is yet to be attached, whose far end sends messages of one type and receives
// those of another.
func (t *Transport) newLink(received, sent protoreflect.Message) *link {
	return &link{
		maxFrame:     t.opts.MaxFrame,
		done:         make(chan struct{}),
		rx:           &frame{Message: received},
		tx:           &frame{Message: sent},
		retainFrames: grpc.EnableTracing, // its pages show the last messages of each stream
	}
}

// track makes Close end l and wait for work that is yet to be done. It reports whether t is open.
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

// closedErr returns the error of an operation on a closed transport, nil if it is open.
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

// shut ends Accept, Dial and all links, unless that has been done. A failure is its cause, if not nil.
func (t *Transport) shutdown(failure error) {
	t.mu.Lock()
	links := t.links
	if links != nil {
		t.links, t.failure = nil, failure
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

// Close ends all links, those dialled and those accepted, and every call. An own server stops, and has closed
// its connections when Close returns: each as soon as the peer's gRPC has confirmed what was sent, but after
// 100 milliseconds in any case. An embedder's server goes on, less its gossip streams. The error is nil.
func (t *Transport) Close() error {
	t.shutdown(nil)
	t.stop.Do(func() {
		if t.server != nil {
			t.server.stop()
		}
		t.work.Wait()
	})
	return nil
}

// OnRefused has f called with each connection to the own server whose TLS handshake fails, unless the peer
// has just hung up, as health checks do. On an embedder's server f is never called.
func (t *Transport) OnRefused(f func(from transport.Addr, err error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onRefused = f
}

// refused tells whoever asked by OnRefused.
func (t *Transport) refused(conn net.Conn, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return
	}
	t.mu.Lock()
	f := t.onRefused
	t.mu.Unlock()
	if from := conn.RemoteAddr(); f != nil {
		f(transport.MakeAddr(from.Network(), from.String()), endpoint.Explain(err))
	}
}
