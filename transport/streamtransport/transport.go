package streamtransport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// backlog is the maximum number of links that can wait for Accept. Further links are closed.
	backlog = 64

	// maxHandshakes is the maximum number of incoming connections that can be in their handshake. Beyond that, the
	// oldest one is closed, so that clients that connect and stay silent cannot lock out real peers.
	maxHandshakes = 256

	// handshakeTimeout limits the handshake of an incoming connection.
	handshakeTimeout = 10 * time.Second

	// acceptRetryDelay is how long the transport waits after a temporary error from the listener.
	acceptRetryDelay = 50 * time.Millisecond
)

// Transport is a [transport.Transport] over byte streams. Create one with [Listen]. It is safe for concurrent use.
type Transport struct {
	opts      Options
	doubt     error       // the result of CheckAddr
	acceptTLS *tls.Config // TLS configuration for accepted links; nil means plaintext
	accepted  chan *link
	closing   context.Context
	cancel    context.CancelFunc // cancels t.closing; called by shutdown
	work      sync.WaitGroup     // counts the serve goroutine and the handshakes that it starts

	// A concurrent Close waits on stopped until the first has closed the links. Waiting inside a sync.Once would stop the time
	// in package synctest, although closing the listener may take time.
	stop    sync.Once // creates stopped
	stopped chan struct{}

	mu          sync.Mutex            // guards the fields below
	conns       map[net.Conn]struct{} // all open connections; nil once the transport is closed
	handshaking []net.Conn            // incoming connections still in their handshake, oldest first
	failure     error                 // the listener error that shut the transport down, if any
	onRefused   func(from transport.Addr, err error)
}

var (
	_ transport.Refuser          = (*Transport)(nil)
	_ transport.FrameLimiter     = (*Transport)(nil)
	_ transport.PlaintextAllower = (*Transport)(nil)
)

// Listen returns a Transport that accepts links at address, which is either "host:port" for TCP or "unix:" followed
// by a socket path. Port 0 picks a free port, and an empty host means all interfaces. Closing the Transport removes
// the socket file, and Listen replaces a stale socket file left by a crash.
//
// Any address other than a loopback address or a Unix socket needs an Options.TLS that verifies clients, such as one from
// transport.Keyring or transport.LoadTLS. Otherwise the error wraps gossip.ErrConfig, unless Options.AllowPlaintext is
// set. The same applies to an Options.Listener, unless its Addr is a loopback address, or its network is "unix" or that of a
// pipe, such as "pipe" or "bufconn".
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
	hasDialer := opts != nil && opts.Dialer != nil
	var ifExposed error
	if !o.AllowPlaintext {
		ifExposed = endpoint.CheckClients(o.TLS, "streamtransport")
	}
	listener, choice, err := endpoint.Listen(address, o.Listener, o.Advertise, hasDialer, ifExposed)
	if err != nil {
		return nil, err
	}
	o.Listener, o.Advertise = listener, choice.Addr
	t := &Transport{opts: o, doubt: choice.Doubt, accepted: make(chan *link, backlog), conns: make(map[net.Conn]struct{})}
	if o.TLS != nil {
		config := endpoint.AcceptTLS(o.TLS)
		if !o.AllowPlaintext && endpoint.IsExposed(listener.Addr()) {
			config = endpoint.RequireClients(config)
		}
		t.acceptTLS = guard.TLS(config)
	}
	t.closing, t.cancel = context.WithCancel(context.Background())
	t.work.Go(t.serve)
	return t, nil
}

// Addr returns the address that peers dial.
func (t *Transport) Addr() transport.Addr { return t.opts.Advertise }

// CheckAddr returns an error if [Listen] had to pick Addr among the machine's addresses, and other machines may be unable
// to reach it: it is a guess, or a loopback address. The error is meant to be logged as a warning, and setting
// [Options.Advertise] prevents it. CheckAddr performs no I/O.
func (t *Transport) CheckAddr() error { return t.doubt }

// MaxFrame returns Options.MaxFrame.
func (t *Transport) MaxFrame() int { return t.opts.MaxFrame }

// AllowsPlaintext reports whether both Options.AllowPlaintext and Options.TLS are set.
func (t *Transport) AllowsPlaintext() bool { return t.opts.AllowPlaintext && t.opts.TLS != nil }

// OnRefused registers f to be called for each incoming connection that does not become a link, for example because
// its TLS handshake failed or the peer speaks another protocol. Clients that just disconnect, as health checks do,
// are not reported. A gossip node calls OnRefused itself to log these events.
//
// While the listener cannot accept connections, as when the process has no file descriptors left, f is also called
// every ten seconds, with the transport's own address as from. A transport from package msgtransport reports the state
// of its broker with that address too.
func (t *Transport) OnRefused(f func(from transport.Addr, err error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onRefused = f
}

// Accept returns the next link that a peer has dialed. If the listener fails permanently, the transport closes, and
// the error wraps both transport.ErrClosed and the listener's error.
func (t *Transport) Accept() (transport.Link, error) {
	select {
	case <-t.closing.Done(): // do not return queued links, because they are closed too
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
// The error wraps ctx.Err() if ctx is done, and transport.ErrClosed if t is closed. Otherwise it wraps the error
// from the Dialer or the TLS handshake. It also wraps transport.ErrUnauthorized if either side rejects the other's
// certificate.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, &to)
	if err != nil {
		return nil, endpoint.DialError(to, endpoint.ExplainDial(err, t.opts.TLS, t.opts.DialTLS))
	}
	return l, nil
}

// dial may change *to, as connect does.
func (t *Transport) dial(ctx context.Context, to *transport.Addr) (*link, error) {
	if err := cmp.Or(t.closedErr(), ctx.Err()); err != nil {
		return nil, err
	}
	// Canceling ctx or closing the transport aborts the dial. The derived context has no deadline, because a
	// net.Dialer can notice a deadline just before ctx.Err() reports it, and would then return an error that does
	// not wrap ctx.Err().
	dialing, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(ctx.Err()) })()
	defer context.AfterFunc(t.closing, func() { cancel(transport.ErrClosed) })()
	l, err := t.connect(dialing, to, false)
	if t.AllowsPlaintext() && endpoint.AnsweredInPlaintext(err) {
		l, err = t.connect(dialing, to, true)
	}
	if err == nil {
		return l, nil
	}
	if cause := cmp.Or(context.Cause(dialing), t.closedErr()); cause != nil {
		if callout.IsMistake(err) {
			return nil, errors.Join(cause, err)
		}
		return nil, cause
	}
	return nil, hideContext(err)
}

// connect opens a connection and performs the handshake, without the configured TLS if skipTLS is set. It gives up when
// ctx is done. If the Dialer has chosen a node for the address "*", connect changes *to to the address of that node.
func (t *Transport) connect(ctx context.Context, to *transport.Addr, skipTLS bool) (*link, error) {
	conn, err := t.opts.Dialer(ctx, to.WithServerName(""))
	if err != nil {
		return nil, err
	}
	if named, ok := conn.(plugin.NamedConn); ok && to.String() == plugin.AnyNode {
		*to = transport.MakeAddr(to.Network(), string(named.ServerName())).WithServerName(to.ServerName())
	}
	conn = guard.NewConn(conn)
	if !t.track(conn) {
		conn.Close()
		return nil, transport.ErrClosed
	}
	l := &link{transport: t, raw: conn, peer: transport.Peer{Addr: to.WithServerName(""), Plaintext: skipTLS}}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = l.handshake(ctx, *to)
	if err == nil {
		err = guard.EndHandshake(conn)
	}
	if !stop() || err != nil {
		l.Close()
		return nil, errors.Join(cmp.Or(guard.MistakeOf(conn), err), ctx.Err())
	}
	return l, nil
}

// hideContext flattens err to plain text if it wraps a context error. Such an error comes from a context inside the
// Dialer, and the caller must not mistake it for the cancellation of its own context.
func hideContext(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return errors.New(err.Error())
	}
	return err
}

// serve accepts connections until the listener is closed or fails permanently.
func (t *Transport) serve() {
	var failures endpoint.AcceptFailures
	for {
		conn, err := t.opts.Listener.Accept()
		notice, isNotice := err.(*plugin.Notice)
		switch {
		case isNotice:
			t.report(t.Addr(), notice)
		case err == nil:
			conn = guard.NewConn(conn)
			if t.beginHandshake(conn) {
				t.work.Go(func() { t.acceptLink(conn) })
			}
		case endpoint.IsTemporary(err):
			if notice := failures.Notice(err); notice != nil {
				t.report(t.Addr(), notice)
			}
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

// beginHandshake registers an incoming connection, and closes the oldest pending handshake if there are too many.
// If the transport is closed, it closes conn and returns false.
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

// acceptLink performs the handshake on an incoming connection and queues the resulting link for Accept.
func (t *Transport) acceptLink(conn net.Conn) {
	l := &link{transport: t, raw: conn, isAccepted: true}
	from := guard.Ask(conn, "net.Conn.RemoteAddr", func() transport.Addr { return remoteAddr(conn) })
	l.peer.Addr = cmp.Or(from, transport.MakeAddr("stream", "unknown"))
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	_, err := guard.Call("a key or callback of Options.TLS", func() (struct{}, error) {
		return struct{}{}, l.handshake(context.Background(), transport.Addr{})
	})
	if err == nil {
		// The peer's Dial has succeeded, so Accept returns the link even if the peer has closed it since.
		if err = conn.SetDeadline(time.Time{}); endpoint.IsDisconnect(err) {
			err = nil
		}
	}
	t.endHandshake(conn)
	if err == nil && guard.EndHandshake(conn) == nil {
		select {
		case t.accepted <- l:
			return
		default:
			err = fmt.Errorf("accept backlog is full (%d links)", backlog)
		}
	}
	l.Close()
	t.refused(l.peer.Addr, cmp.Or(guard.MistakeOf(conn), err))
}

// remoteAddr returns the address of the peer of conn, or the zero Addr if that is unknown.
func remoteAddr(conn net.Conn) transport.Addr {
	from := conn.RemoteAddr()
	if from == nil || from.Network() == "" {
		return transport.Addr{}
	}
	return transport.MakeAddr(from.Network(), cmp.Or(from.String(), "@")) // Unix socket clients have no address
}

// endHandshake removes conn from the list of pending handshakes.
func (t *Transport) endHandshake(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handshaking = slices.DeleteFunc(t.handshaking, func(c net.Conn) bool { return c == conn })
}

// refused calls the function registered with OnRefused, unless err only means that the connection was closed.
func (t *Transport) refused(from transport.Addr, err error) {
	if !endpoint.IsDisconnect(err) {
		t.report(from, endpoint.Explain(err))
	}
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

// track registers conn so that Close will close it. It returns false if the transport is already closed.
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

// closedErr returns an error wrapping transport.ErrClosed if the transport is closed, and nil otherwise.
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

// shutdown closes the listener and all connections. Calls after the first do nothing. listenerErr is the cause of the
// shutdown, or nil when the caller is Close.
func (t *Transport) shutdown(listenerErr error) error {
	t.mu.Lock()
	conns := t.conns
	if conns != nil {
		t.conns, t.failure = nil, listenerErr
	}
	t.mu.Unlock()
	if conns == nil {
		return nil
	}
	t.cancel()
	err := t.opts.Listener.Close()
	var mistake error
	for conn := range conns {
		if err := conn.Close(); callout.IsMistake(err) {
			mistake = err
		}
	}
	if listenerErr != nil {
		return nil // the listener had already failed, so an error from closing it is irrelevant
	}
	return cmp.Or(mistake, err)
}

// Close closes the listener and all links. It does not wait for peers.
func (t *Transport) Close() error {
	var err error
	isFirst := false
	t.stop.Do(func() { isFirst, t.stopped = true, make(chan struct{}) })
	if isFirst {
		err = t.shutdown(nil)
		close(t.stopped)
	}
	<-t.stopped
	t.work.Wait()
	for {
		select {
		case l := <-t.accepted: // has no other owner, and a Keyring may still refer to it
			l.Close()
		default:
			return err
		}
	}
}
