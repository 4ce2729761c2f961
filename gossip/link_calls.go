package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// callVersion is the protocol version in the Hello of a call connection.
	callVersion = 1

	// maxRefusedCalls is the maximum number of refused call connections that stay open so that their peers can read
	// the reason.
	maxRefusedCalls = 64

	// A dial whose connection closes before the peer's Hello is tried callDialAttempts times, after a backoff that
	// starts at callDialBackoff. A listener may close connections when very many arrive together.
	callDialAttempts = 5
	callDialBackoff  = 20 * time.Millisecond
)

// A callPort performs the handshake of call connections, which the core never sees, and hands them to package calls.
// It implements hook.Conns, which documents its exported methods. It is safe for concurrent use.
type callPort struct {
	*env
	extensions *hook.Node
	roster     *roster
	snapshot   *atomic.Pointer[snapshot]
	refusalOf  func(*link, *wire.Frame) wire.Refusal
	nodeName   func(NodeID) string
	waitUntil  func(ctx context.Context, done <-chan struct{}, what string) error
	resolvers  atomic.Pointer[seeds.Finder] // nil until the node runs; only for functions passed to inbox.call

	refused atomic.Int64 // number of open incoming connections that were refused
	members atomic.Int64 // number of live descriptors

	mu       sync.Mutex    // guards the fields below
	admitted int           // number of open incoming connections that were admitted
	idle     chan struct{} // nil until the node stops; closed when no admitted connection remains
}

// server returns the function that serves call connections, or nil if the node does not use package calls.
func (p *callPort) server() func(*hook.Conn) { return p.extensions.Callbacks().Serve }

// handshakeSlots returns the number of extra incoming links that the node allows for calls. Until its Hello arrives, a
// call connection looks like a gossip link, so without a slot for each member, calls from all members together would
// make Gossip.accept close gossip links that are in their own handshake.
func (p *callPort) handshakeSlots() int64 {
	if p.server() == nil {
		return 0
	}
	return min(p.members.Load(), hook.MaxConns)
}

// drain refuses new requests, and waits until the calls in progress have finished.
func (p *callPort) drain(ctx context.Context) error {
	if drain := p.extensions.Callbacks().Drain; drain != nil {
		return p.waitUntil(ctx, drain(), "the calls in progress have finished")
	}
	return nil
}

// stop refuses new connections, aborts the node's own calls and cancels its handlers.
func (p *callPort) stop() {
	p.mu.Lock()
	if p.idle = make(chan struct{}); p.admitted == 0 {
		p.extensions.Close()
		close(p.idle)
	}
	p.mu.Unlock()
	if stop := p.extensions.Callbacks().Stop; stop != nil {
		stop()
	}
}

// wait follows stop. It blocks until the callers have their responses and have closed their connections, or until the
// timeout has elapsed.
func (p *callPort) wait(timeout time.Duration) {
	if !isClosed(p.idle) {
		expired := make(chan struct{})
		defer p.extensions.AfterFunc(timeout, func() { close(expired) })()
		select {
		case <-p.idle:
		case <-expired:
		}
	}
	p.extensions.Close()
}

// admit counts an incoming connection, or returns the reason to refuse it.
func (p *callPort) admit() wire.Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.idle != nil:
		return wire.Leaving
	case p.server() == nil:
		return wire.NoHandlers
	case p.admitted >= hook.MaxConns:
		return wire.Busy
	}
	p.admitted++
	return 0
}

// release is called when an admitted connection has closed.
func (p *callPort) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.admitted--; p.admitted == 0 && p.idle != nil {
		close(p.idle)
	}
}

func (p *callPort) LogError(text, method string, peer uint64, err error) {
	p.report(nodelog.Event{Level: slog.LevelError, Text: text, Err: err, Args: []any{"method", method}, Variant: method,
		Peer: Peer{NodeID: NodeID(peer), Name: p.nodeName(NodeID(peer))}.logged()})
}

func (p *callPort) Check(c *hook.Conn) error {
	switch {
	case p.roster.isBarred(c.NodeID):
		return ErrBarred
	case !p.sameCluster(c.Cluster):
		return ErrOtherCluster
	case NodeID(c.Self) != p.self():
		return errors.New("this node has switched to a new ID")
	}
	return nil
}

// sameCluster reports whether a peer with the given cluster ID may connect. An empty ID is not known yet.
func (p *callPort) sameCluster(id string) bool {
	own := p.snapshot.Load().cluster
	return id == "" || own == "" || id == own
}

// hello encodes this node's half of the handshake.
func (p *callPort) hello(self uint64, verdict wire.Verdict, why wire.Refusal) []byte {
	s := p.snapshot.Load()
	return wire.AppendHello(nil, self, wire.Addr{}, &wire.Hello{
		MinVersion: callVersion, MaxVersion: callVersion, ClusterID: s.cluster, Incarnation: s.incarnation,
		Name: p.cfg.Name, Caps: wire.CapCalls, Reason: wire.ForCalls, Verdict: verdict, Refusal: why,
	}, verdict != wire.Asked)
}

// introduce describes the peer that sent the Hello in f over k, and returns the reason to refuse it, or 0.
func (p *callPort) introduce(self uint64, k *link, f *wire.Frame) (*hook.Conn, wire.Refusal) {
	h := f.Hello
	c := &hook.Conn{Link: k.conn, NodeID: f.NodeID, Incarnation: h.Incarnation, Name: sanitizeName(h.Name),
		Cluster: h.ClusterID, Addr: k.addr, Names: k.names, Caps: h.Caps, Self: self}
	switch why := p.refusalOf(k, f); {
	case h.MinVersion > callVersion || h.MaxVersion < callVersion:
		return c, wire.Version
	case why != 0:
		return c, why
	case !p.sameCluster(h.ClusterID):
		return c, wire.OtherCluster
	case f.NodeID == 0 || k.dialed == (h.Verdict == wire.Asked): // Admission.NodeID cannot check a peer without an ID
		return c, wire.Misbehaved
	case f.NodeID == self:
		return c, wire.Self
	}
	return c, 0
}

// handOver takes over the incoming link k, whose first frame f asked for a call connection. It returns false if the
// node has stopped.
func (p *callPort) handOver(k *link, f *wire.Frame) bool {
	return p.extensions.Go("serve calls", func() {
		defer closeLink(k.conn)
		c, why := p.introduce(uint64(p.self()), k, f)
		if why == 0 {
			why = p.admit()
		}
		if why != 0 {
			p.refuse(c, why)
			return
		}
		defer p.release()
		if p.respond(c, wire.Admitted, 0, false) == nil {
			p.server()(c)
		}
	})
}

// refuse tells the peer of c why it is refused, and reports the reasons that need an operator's attention.
func (p *callPort) refuse(c *hook.Conn, why wire.Refusal) {
	if reason := refusalErrors[why]; reason != nil {
		err := &RefusedError{Peer: Peer{NodeID: NodeID(c.NodeID), Name: c.Name, Addr: c.Addr}, Reason: reason}
		p.stats.refused.add(why)
		p.report(nodelog.Event{Level: slog.LevelWarn, Text: "call connection refused", Peer: err.Peer.logged(), Err: err,
			Notify: p.cfg.Observer.refused(err)})
	}
	defer p.refused.Add(-1)
	_ = p.respond(c, wire.Refused, why, p.refused.Add(1) <= maxRefusedCalls) // the link closes either way
}

// respond sends this node's Hello over c. If linger is set, it then waits for the peer to close the link, because
// closing it from this side could discard the Hello. It gives up after Timers.Dial.
func (p *callPort) respond(c *hook.Conn, verdict wire.Verdict, why wire.Refusal, linger bool) error {
	defer p.cfg.Clock.AfterFunc(p.cfg.Timers.Dial, func() { p.closeLater(c.Link) }).Stop()
	return tasks.Guard(func() error {
		err := c.Link.Send(p.hello(c.Self, verdict, why))
		if err == nil && linger {
			_, err = c.Link.Recv()
		}
		return err
	})
}

// closeLater closes conn without blocking. If the node has stopped, closing the Transport has the same effect.
func (p *callPort) closeLater(conn transport.Link) {
	p.extensions.Go("abort call handshake", func() { closeLink(conn) })
}

func (p *callPort) Dial(ctx context.Context, id uint64, addr transport.Addr) (*hook.Conn, error) {
	if p.roster.isBarred(id) {
		return nil, ErrBarred
	}
	limited, cancel := p.clock.WithTimeout(ctx, p.cfg.Timers.Dial)
	defer cancel()
	addr = p.withServerName(addr)
	for attempt := 1; ; attempt++ {
		c, err := p.dialOnce(limited, id, addr)
		switch {
		case err == nil:
			return c, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case limited.Err() != nil:
			return nil, fmt.Errorf("dial %s: %w", addr, timeoutError(p.cfg.Timers.Dial))
		case attempt == callDialAttempts || !errors.Is(err, errNoHello) || errors.Is(err, transport.ErrUnauthorized):
			return nil, err
		}
		// The jitter depends on the node's ID, so that callers that were turned away together do not return together.
		delay := backoff.New(callDialBackoff, time.Second).At(attempt - 1)
		jitter := time.Duration(wire.Hash(uint64(p.self()), id, uint64(attempt)) % uint64(delay))
		wait, stop := p.clock.WithTimeout(limited, delay+jitter)
		<-wait.Done()
		stop()
	}
}

// withServerName adds the host name that a resolver has found addr under, which TLS needs to verify the peer.
func (p *callPort) withServerName(addr transport.Addr) transport.Addr {
	r := p.resolvers.Load()
	if r == nil {
		return addr
	}
	named := make(chan transport.Addr, 1)
	p.inbox.call(func() { named <- r.WithServerName(toWire(addr)) })
	select {
	case addr = <-named:
	case <-p.stopped:
	}
	return addr
}

// dialOnce dials addr and exchanges Hellos. The error wraps errNoHello if the link closed in between.
func (p *callPort) dialOnce(ctx context.Context, id uint64, addr transport.Addr) (c *hook.Conn, err error) {
	k, self := &link{addr: addr, dialed: true}, uint64(p.self())
	var f *wire.Frame
	defer func() {
		if c == nil && k.conn != nil {
			closeLink(k.conn)
		}
	}()
	if err := tasks.Guard(func() (err error) {
		if k.conn, err = p.cfg.Transport.Dial(ctx, addr); err != nil {
			return err
		} else if k.conn == nil {
			return errors.New("Transport.Dial returned neither a link nor an error")
		}
		stop := context.AfterFunc(ctx, func() { p.closeLater(k.conn) })
		var raw []byte
		if err = k.conn.Send(p.hello(self, wire.Asked, 0)); err == nil {
			raw, err = k.conn.Recv()
		}
		if !stop() {
			return ctx.Err()
		} else if err != nil {
			return fmt.Errorf("%w: %w", errNoHello, err)
		}
		k.names = transport.Names(k.conn)
		if f, err = wire.Decode(raw, p.limits.peers); err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	if f.Hello == nil {
		return nil, errNoHello
	}
	conn, why := p.introduce(self, k, f)
	peer := Peer{NodeID: NodeID(f.NodeID), Name: conn.Name, Addr: addr, Dialed: true}
	switch h := f.Hello; {
	case f.NodeID != id:
		return nil, fmt.Errorf("the address %s now belongs to node %d", addr, f.NodeID)
	case why != 0:
		return nil, &RefusedError{Peer: peer, Reason: cmp.Or(refusalErrors[why], routineRefusals[why])}
	case !h.Caps.Has(wire.CapCalls): // the node was downgraded, and its new descriptor has not arrived yet
		return nil, hook.ErrUnsupported
	case h.Verdict == wire.Admitted:
		return conn, nil
	case h.Refusal == wire.NoHandlers:
		return nil, hook.ErrNoService
	case h.Refusal == wire.Leaving:
		return nil, hook.ErrStopping
	case h.Refusal == wire.Busy:
		return nil, hook.ErrFull
	default:
		return nil, &RefusedError{Peer: peer, ByPeer: true,
			Reason: cmp.Or(refusalErrors[h.Refusal], routineRefusals[h.Refusal], errUnknown)}
	}
}
