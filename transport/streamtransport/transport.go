package streamtransport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// backlog is how many links may wait for an Accept. The transport ends those above.
	backlog = 64

	// maxGreeting is how many accepted connections may be in their handshake. If there are more, the
	// oldest of them ends, so that strangers who say nothing keep no peer out.
	maxHandshakes = 256

	// greetingTime is how long the handshake of a connection may take.
	handshakeTimeout = 10 * time.Second

	// pause is how long the transport waits after an error of the listener that passes by itself.
	acceptRetryDelay = 50 * time.Millisecond
)

// Transport is a [transport.Transport] over streams of bytes. Make one with [Listen]. Its methods may
// be called by any number of goroutines at once.
type Transport struct {
	opts      Options
	acceptTLS *tls.Config // of accepted links; nil means plaintext
	accepted  chan *link
	closing   context.Context
	cancel    context.CancelFunc // ends life; called by shut
	work      sync.WaitGroup     // the goroutines of the transport: serve, and what it starts

	mu          sync.Mutex            // guards what follows
	conns       map[net.Conn]struct{} // that are open; nil once the transport is closed
	handshaking []net.Conn            // those accepted ones that are in their handshake, the oldest first
	failure     error                 // why the listener failed
	onRefused   func(from transport.Addr, err error)
}

var (
	_ transport.Refuser      = (*Transport)(nil)
	_ transport.FrameLimiter = (*Transport)(nil)
)

// Listen makes a Transport that accepts links at address: "host:port" for TCP, where port 0 is one
// that is free and no host means all interfaces, or "unix:" and the path of a socket. The file of a
// socket goes when the Transport is closed; Listen replaces one that a crash has left.
func Listen(address string, opts *Options) (*Transport, error) {
	t, err := listen(address, opts)
	if err != nil {
		return nil, fmt.Errorf("listen for gossip on %q: %w", address, err)
	}
	return t, nil
}

func listen(address string, opts *Options) (*Transport, error) {
	o, err := opts.orDefault(address)
	if err != nil {
		return nil, err
	}
	if o.Listener, o.Advertise, err = endpoint.Listen(address, o.Listener, o.Advertise); err != nil {
		return nil, err
	}
	t := &Transport{opts: o, accepted: make(chan *link, backlog), conns: make(map[net.Conn]struct{})}
	if o.TLS != nil {
		t.acceptTLS = endpoint.AcceptTLS(o.TLS)
	}
	t.closing, t.cancel = context.WithCancel(context.Background())
	t.work.Go(t.serve)
	return t, nil
}

// Addr returns the address that peers dial.
func (t *Transport) Addr() transport.Addr { return t.opts.Advertise }

// MaxFrame returns Options.MaxFrame.
func (t *Transport) MaxFrame() int { return t.opts.MaxFrame }

// OnRefused has f called with each connection that was accepted and has not become a link: its TLS
// handshake failed, or the peer speaks something else. A peer that has just hung up, as health checks
// do, is no such case. A node with this transport sets f itself, for its log.
func (t *Transport) OnRefused(f func(from transport.Addr, err error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onRefused = f
}

// Accept returns the next link that a peer has dialled. If the listener fails for good, the transport
// closes, and the error wraps that of the listener beside transport.ErrClosed.
func (t *Transport) Accept() (transport.Link, error) {
	select {
	case <-t.closing.Done(): // links may be left, but they have ended
	default:
		select {
		case l := <-t.accepted:
			return l, nil
		case <-t.closing.Done():
		}
	}
	return nil, t.closedErr()
}

// Dial connects to the node whose Addr is to, and waits for its greeting.
//
// An error wraps ctx.Err() if ctx has ended and transport.ErrClosed if t is closed. Otherwise it wraps
// the error of the Dialer or of the TLS handshake, and transport.ErrUnauthorized if one end does not
// accept the certificate of the other.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, to)
	if err != nil {
		return nil, endpoint.DialError(to, endpoint.ExplainDial(err, t.opts.TLS, t.opts.DialTLS))
	}
	return l, nil
}

func (t *Transport) dial(ctx context.Context, to transport.Addr) (*link, error) {
	if err := cmp.Or(t.closedErr(), ctx.Err()); err != nil {
		return nil, err
	}
	// Both ctx and Close end a dial. The context has no deadline, since a net.Dialer may see that
	// before ctx.Err() does, and returns an error that wraps something else.
	dialing, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(ctx.Err()) })()
	defer context.AfterFunc(t.closing, func() { cancel(transport.ErrClosed) })()
	l, err := t.connect(dialing, to)
	if err == nil {
		return l, nil
	}
	if cause := cmp.Or(context.Cause(dialing), t.closedErr()); cause != nil {
		return nil, cause
	}
	return nil, hideContext(err)
}

// connect opens a connection and greets the peer, until ctx ends.
func (t *Transport) connect(ctx context.Context, to transport.Addr) (*link, error) {
	conn, err := t.opts.Dialer(ctx, to.WithServerName(""))
	if err != nil {
		return nil, err
	}
	if conn == nil {
		return nil, errors.New("the Dialer returned neither a connection nor an error")
	}
	if conn = comparableConn(conn); !t.track(conn) {
		conn.Close()
		return nil, transport.ErrClosed
	}
	l := &link{transport: t, raw: conn, peer: transport.Peer{Addr: to.WithServerName("")}}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = l.handshake(ctx, to)
	if !stop() || err != nil {
		l.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return l, nil
}

// distinct returns conn in a form that can be the key of a map. Its type may be a struct that cannot.
func comparableConn(conn net.Conn) net.Conn {
	if reflect.ValueOf(conn).Comparable() {
		return conn
	}
	return &struct{ net.Conn }{conn}
}

// hideContext returns err so that it wraps no end of a context: the one that the caller has is fine.
func hideContext(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return errors.New(err.Error())
	}
	return err
}

func (t *Transport) serve() {
	for {
		conn, err := t.opts.Listener.Accept()
		switch {
		case err == nil:
			if conn = comparableConn(conn); t.beginHandshake(conn) {
				t.work.Go(func() { t.acceptLink(conn) })
			}
		case endpoint.IsTemporary(err):
			select {
			case <-time.After(acceptRetryDelay):
			case <-t.closing.Done():
			}
		default:
			t.shutdown(err)
			return
		}
	}
}

// begin notes an accepted connection whose handshake begins. It ends the oldest one if there are too
// many, and reports whether t is open.
func (t *Transport) beginHandshake(conn net.Conn) bool {
	if !t.track(conn) {
		conn.Close()
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handshaking = append(t.handshaking, conn)
	if len(t.handshaking) > maxHandshakes {
		t.handshaking[0].Close()
		t.handshaking = t.handshaking[1:]
	}
	return true
}

func (t *Transport) acceptLink(conn net.Conn) {
	l := &link{transport: t, raw: conn, isAccepted: true}
	l.peer.Addr = transport.MakeAddr("stream", "unknown")
	if from := conn.RemoteAddr(); from != nil && from.Network() != "" {
		l.peer.Addr = transport.MakeAddr(from.Network(), cmp.Or(from.String(), "@")) // who dials a Unix socket has none
	}
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	err := l.handshake(context.Background(), transport.Addr{})
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	t.endHandshake(conn)
	if err == nil {
		select {
		case t.accepted <- l:
			return
		default:
			err = fmt.Errorf("accept backlog is full (%d links)", backlog)
		}
	}
	l.Close()
	t.refused(l.peer.Addr, err)
}

// greeted notes that the handshake of an accepted connection is over.
func (t *Transport) endHandshake(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handshaking = slices.DeleteFunc(t.handshaking, func(c net.Conn) bool { return c == conn })
}

// refused tells whoever asked by OnRefused, unless the peer has just hung up.
func (t *Transport) refused(from transport.Addr, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return
	}
	t.mu.Lock()
	f := t.onRefused
	t.mu.Unlock()
	if f != nil {
		f(from, endpoint.Explain(err))
	}
}

// track has Close close conn. It reports whether t is open.
func (t *Transport) track(conn net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conns == nil {
		return false
	}
	t.conns[conn] = struct{}{}
	return true
}

func (t *Transport) untrack(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, conn)
}

// closedErr returns the error of an operation on a closed transport, nil if it is open.
func (t *Transport) closedErr() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.conns != nil:
		return nil
	case t.failure != nil:
		return fmt.Errorf("%w: %w", transport.ErrClosed, t.failure)
	}
	return transport.ErrClosed
}

// shut closes the listener and all connections, unless that has been done. failure is why, nil if by
// Close.
func (t *Transport) shutdown(failure error) error {
	t.mu.Lock()
	conns := t.conns
	if conns != nil {
		t.conns, t.failure = nil, failure
	}
	t.mu.Unlock()
	if conns == nil {
		return nil
	}
	t.cancel()
	err := t.opts.Listener.Close()
	for conn := range conns {
		conn.Close()
	}
	if failure != nil {
		return nil // the listener is gone
	}
	return err
}

// Close closes the listener and all links. It waits for no peer.
func (t *Transport) Close() error {
	err := t.shutdown(nil)
	t.work.Wait()
	return err
}
