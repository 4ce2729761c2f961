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

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// maxRefusedCalls is the maximum number of refused call connections that stay open so that their peers can read the
// reason.
const maxRefusedCalls = 64

// A callPort opens and accepts call connections, which the core never sees, and hands them to package calls after the
// handshake. It implements hook.Conns, which documents its exported methods. It is safe for concurrent use.
type callPort struct {
	*env
	extensions *hook.Node
	roster     *roster
	snapshot   *atomic.Pointer[snapshot]
	refusalOf  func(*link, *wire.Frame) wire.Refusal
	nodeName   func(NodeID) string
	waitUntil  func(ctx context.Context, done <-chan struct{}, what string) error

	// The loop sets these fields when it starts, and only the loop may use them.
	links     *links
	resolvers *seeds.Finder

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

// server returns the function that serves call connections, or nil if the node does not use package calls.
func (p *callPort) server() func(*hook.Conn) { return p.extensions.Callbacks().Serve }

// handshakeSlots returns the number of extra incoming links that the node allows for calls. Until its Hello arrives, a
// call connection looks like a gossip link, so without a slot for each member, calls from all members together would
// make Gossip.accept close gossip links that are in their own handshake. A hub needs the slots in order to relay.
func (p *callPort) handshakeSlots(isHub bool) int64 {
	if p.server() == nil && !isHub {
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
	p.cancel()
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

func (p *callPort) LogError(text, method string, peer uint64, name string, err error) {
	p.report(nodelog.Event{Level: slog.LevelError, Text: text, Err: err, Args: []any{"method", method}, Variant: method,
		Peer: Peer{NodeID: NodeID(peer), Name: cmp.Or(name, p.nodeName(NodeID(peer)))}.logged()})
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
	return p.checkRelays(c.Link.(*callLink), NodeID(c.NodeID))
}

// resume lets a simulation order the goroutines that have become runnable together. The number n tells them apart.
func (p *callPort) resume(what string, n uint64) {
	if p.sched != nil {
		p.gate(fmt.Sprint("call connection ", what, " ", n))
	}
}

// handOver takes over the incoming link k, whose first frame asked for a call connection. It returns false if the node
// has stopped.
func (p *callPort) handOver(k *link, frame []byte) bool {
	return p.extensions.Go("serve calls", func() {
		p.serve(p.watch(k.conn, k.addr, k.names, false), frame)
	})
}

// serve responds to the Hello in frame, and handles the connection k until it closes or gets a new owner.
func (p *callPort) serve(k *callLink, frame []byte) {
	isPassedOn := false
	defer func() {
		if !isPassedOn {
			remote.Close(k)
		}
	}()
	g, err := p.parseGreeting(frame, k.names)
	if err != nil {
		p.refuse(k, Peer{Addr: k.addr}, wire.Corrupt)
		return
	}
	c, why := p.introduce(uint64(p.self()), k, g, false)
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
		p.refuse(k, Peer{NodeID: NodeID(c.NodeID), Name: c.Name, Addr: c.Addr}, why)
	}
}

// refuse tells peer why it is refused, and reports the reasons that need an operator's attention.
func (p *callPort) refuse(k *callLink, peer Peer, why wire.Refusal) {
	if reason := refusalErrors[why]; reason != nil {
		err := &RefusedError{Peer: peer, Reason: reason}
		p.stats.refused.add(why)
		p.report(nodelog.Event{Level: slog.LevelWarn, Text: "call connection refused", Peer: peer.logged(), Err: err,
			Notify: p.cfg.Observer.refused(err)})
	}
	defer p.refused.Add(-1)
	// The link closes whether or not this succeeds.
	_ = p.respond(k, p.hello(uint64(p.self()), wire.Refused, why), p.refused.Add(1) <= maxRefusedCalls)
}

// respond sends hello over k. If linger is set, it then waits for the peer to close the link, because closing it from
// this side could discard the Hello. It gives up after Timers.Dial.
func (p *callPort) respond(k *callLink, hello []byte, linger bool) error {
	defer p.cfg.Clock.AfterFunc(p.cfg.Timers.Dial, k.closeLater).Stop()
	return tasks.Guard(func() error {
		err := k.Send(hello)
		if err == nil && linger {
			_, err = k.Recv()
		}
		return err
	})
}
