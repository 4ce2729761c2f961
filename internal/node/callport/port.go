package callport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// maxRefusedCalls is the maximum number of refused call connections that stay open so that their peers can read the
// reason.
const maxRefusedCalls = 64

// A Port holds the call connections of one node. It implements hook.Conns, which documents Dial, Check and LogError. It
// is safe for concurrent use, except where a method says otherwise.
type Port struct {
	cfg  Config
	loop Loop // only the event loop may use it

	ctx    context.Context // done when the node stops
	cancel context.CancelFunc

	refused atomic.Int64  // number of open incoming connections that were refused
	members atomic.Int64  // number of live descriptors
	serial  atomic.Uint64 // numbers links and dials, so that a simulation can order their goroutines

	open    callLinks
	tickets tickets
	relays  relays

	mu       sync.Mutex    // guards the fields below
	admitted int           // number of open incoming connections that were admitted
	idle     chan struct{} // nil until the node stops; closed when no admitted connection remains
}

// New returns the port of a node that has not started yet.
func New(cfg Config) *Port {
	p := &Port{cfg: cfg, relays: relays{retiring: make(chan struct{}), retired: make(chan struct{})}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Attach connects p to the event loop, which must call it before it runs any function that was passed to Config.Post.
func (p *Port) Attach(loop Loop) { p.loop = loop }

// SetMembers records the number of live descriptors.
func (p *Port) SetMembers(n int) { p.members.Store(int64(n)) }

// server returns the function that serves call connections, or nil if the node does not use package calls.
func (p *Port) server() func(*hook.Conn) { return p.cfg.Extensions.Callbacks().Serve }

// HandshakeSlots returns the number of extra incoming links that the node allows for calls. Until its Hello arrives, a
// call connection looks like a gossip link, so without a slot for each member, calls from all members together would
// make Gossip.accept close gossip links that are in their own handshake. A hub needs the slots in order to relay.
func (p *Port) HandshakeSlots(isHub bool) int64 {
	if p.server() == nil && !isHub {
		return 0
	}
	return min(p.members.Load(), hook.MaxConns)
}

// Drain refuses new requests. It returns a channel that is closed when the calls in progress have finished, or nil if the
// node does not use package calls.
func (p *Port) Drain() <-chan struct{} {
	if drain := p.cfg.Extensions.Callbacks().Drain; drain != nil {
		return drain()
	}
	return nil
}

// Stop refuses new connections, aborts the node's own calls and cancels its handlers.
func (p *Port) Stop() {
	p.mu.Lock()
	p.idle = make(chan struct{})
	if p.admitted == 0 {
		p.cfg.Extensions.Close()
		close(p.idle)
	}
	p.mu.Unlock()
	if stop := p.cfg.Extensions.Callbacks().Stop; stop != nil {
		stop()
	}
	p.cancel()
}

// Wait follows Stop. It blocks until the callers have their responses and have closed their connections, or until the
// timeout has elapsed.
func (p *Port) Wait(timeout time.Duration) {
	if !isClosed(p.idle) {
		expired := make(chan struct{})
		defer p.cfg.Extensions.AfterFunc(timeout, func() { close(expired) })()
		select {
		case <-p.idle:
		case <-expired:
		}
	}
	p.cfg.Extensions.Close()
}

var errTooManyCallers = fmt.Errorf("this node has reached its limit of %d callers", hook.MaxConns)

// admit counts an incoming connection, or returns the reason to refuse it.
func (p *Port) admit() wire.Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.idle != nil:
		return wire.Leaving
	case p.server() == nil:
		return wire.NoHandlers
	case p.admitted >= hook.MaxConns:
		p.cfg.Extensions.Report(hook.Problem{Text: "call connections are refused", Cause: errTooManyCallers,
			Advice: "Spread the calls over more members."})
		return wire.Busy
	}
	p.admitted++
	return 0
}

// release is called when an admitted connection has closed.
func (p *Port) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.admitted--
	if p.admitted == 0 && p.idle != nil {
		close(p.idle)
	}
}

func (p *Port) LogError(text, method string, peer uint64, name string, err error) {
	p.cfg.Report(nodelog.Event{Level: slog.LevelError, Text: text, Err: err, Args: []any{"method", method}, Variant: method,
		Peer: nodelog.Peer{NodeID: peer, Name: cmp.Or(name, p.cfg.Members.Name(peer))}})
}

func (p *Port) Check(c *hook.Conn) error {
	switch {
	case p.cfg.Members.IsBarred(c.NodeID):
		return p.cfg.Errors.Barred
	case !p.sameCluster(c.Cluster):
		return p.cfg.Errors.OtherCluster
	case c.Self != p.cfg.Self():
		return errors.New("this node has switched to a new ID")
	}
	return p.checkRelays(c.Link.(*callLink), c.NodeID)
}

// resume lets a simulation order the goroutines that have become runnable together. The number n tells them apart.
func (p *Port) resume(what string, n uint64) {
	if p.cfg.Scheduler != nil {
		p.cfg.Scheduler.Gate(fmt.Sprint("call connection ", what, " ", n))
	}
}

// HandOver takes over an incoming link whose first frame asked for a call connection. The peer has the given address.
// HandOver returns false if the node has stopped.
func (p *Port) HandOver(conn *remote.Link, addr transport.Addr, frame []byte) bool {
	return p.cfg.Extensions.Go("serve calls", func() {
		p.serve(p.watch(conn, addr, false), frame)
	})
}

// serve responds to the Hello in frame, and handles the connection k until it closes or gets a new owner.
func (p *Port) serve(k *callLink, frame []byte) {
	isPassedOn := false
	defer func() {
		if !isPassedOn {
			k.Close()
		}
	}()
	g, err := p.parseGreeting(frame, k.names)
	if err != nil {
		p.refuse(k, nodelog.Peer{Addr: k.addr}, wire.Corrupt)
		return
	}
	c, why := p.introduce(p.cfg.Self(), k, g, false)
	switch {
	case why != 0:
	case g.route.To != 0 && g.route.To != c.Self:
		why = p.relay(k, g)
	case g.route.Ticket != 0:
		if isPassedOn = p.redeem(k, g.route.Ticket); !isPassedOn {
			why = wire.NoRoute
		}
	default:
		if why = p.admit(); why == 0 {
			defer p.release()
			k.mayLeadToCaller.Store(true)
			if p.respond(k, p.hello(c.Self, wire.Admitted, 0), false) == nil {
				p.server()(c)
			}
		}
	}
	if why != 0 {
		p.refuse(k, nodelog.Peer{NodeID: c.NodeID, Name: c.Name, Addr: c.Addr}, why)
	}
}

// refuse tells peer why it is refused, and notifies the node.
func (p *Port) refuse(k *callLink, peer nodelog.Peer, why wire.Refusal) {
	p.cfg.Refused(peer, why)
	defer p.refused.Add(-1)
	// The link closes whether or not this succeeds.
	_ = p.respond(k, p.hello(p.cfg.Self(), wire.Refused, why), p.refused.Add(1) <= maxRefusedCalls)
}

// respond sends hello over k. If linger is set, it then waits for the peer to close the link, because closing it from
// this side could discard the Hello. It gives up after Timers.Dial.
func (p *Port) respond(k *callLink, hello []byte, linger bool) error {
	defer p.cfg.Clock.Source.AfterFunc(p.cfg.DialTimeout, k.closeLater).Stop()
	err := k.Send(hello)
	if err == nil && linger {
		_, err = k.Recv()
	}
	return err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
