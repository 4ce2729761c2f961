package calls

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// MaxPayload is the default for [Options.MaxSize], the maximum size of an encoded request or response, in bytes:
	// 60 KiB. It is the same for every transport.
	MaxPayload = wire.MaxCallPayload

	// MaxName is the maximum length of the name of a method, in bytes: 128.
	MaxName = wire.MaxCallMethod

	// MaxPending is the maximum number of calls of one method that a node can have in progress to one other member.
	// Further calls fail with [ErrBusy]. Once all methods together have MaxPending calls in progress to a member, only
	// a method that has few of those calls can make more. For example, if one method hangs with MaxPending calls, a
	// second method can still have 128, and each further method somewhat fewer.
	MaxPending = 512
)

// An Endpoint makes and handles the calls of one node. Get it with [For]. It is safe for concurrent use, and need not
// be closed: it stops with its node.
type Endpoint struct {
	g    *gossip.Gossip
	node *hook.Node

	serial atomic.Uint64 // numbers calls and jobs, so that a simulation can order their goroutines

	mu       sync.Mutex // guards the fields below, and the mutable fields of every conn, call, handler and job
	stopped  bool
	handlers map[string]*handler
	conns    []*conn                 // the open connections in both directions, oldest first
	outgoing map[gossip.NodeID]*conn // the elements of conns that this node dialed, and that are not retired
	local    map[*job]struct{}       // the calls of this node to itself that are in progress

	handlersPeak shrink.Peak
	ticker       clock.Timer   // nil while there are no connections
	tickedAt     time.Duration // the monotonic time of the latest tick
	stats        Stats
	methods      methodTable

	// The state of the shutdown; see shutdown.go.
	calling    int           // number of calls that have been started and have not returned
	drained    chan struct{} // nil until the node drains; closed when isDrained is set
	isDrained  bool
	stopLinger func() bool // stops the timer that closes the last connections; nil while there is no such timer
}

// For returns the Endpoint of the node g, which is the same each time. It may be called before, during and after Run,
// and starts no goroutine.
func For(g *gossip.Gossip) *Endpoint {
	node := hook.Of(g)
	return hook.Attach(node, func(c *hook.Callbacks) *Endpoint {
		e := &Endpoint{g: g, node: node, handlers: map[string]*handler{},
			outgoing: map[gossip.NodeID]*conn{}, local: map[*job]struct{}{}}
		c.Serve, c.Drain, c.Stop = e.serveConn, e.drain, e.stop
		return e
	})
}

// gate calls [hook.Host.Gate] with a description of the call, which only a simulation needs.
func (e *Endpoint) gate(what string, n uint64, request []byte) {
	if e.node.Scheduler != nil {
		e.node.Gate(fmt.Sprintf("call %s %d %x", what, n, crc32.ChecksumIEEE(request)))
	}
}

// Members returns the members that are alive or suspect, including the local node, sorted by ID. The list is complete
// once [gossip.Gossip.WaitReady] has returned. The caller may modify the returned slice.
func (e *Endpoint) Members() []members.Member {
	view, _ := members.New(e.g, nil) // fails only for a nil node
	var living []members.Member
	for _, m := range view.Members() {
		// A View that is not running does not know when a suspicion arrived, so the node decides who has failed.
		if e.node.Incarnation(uint64(m.NodeID)) != 0 {
			m.State = min(m.State, members.StateSuspect)
			living = append(living, m)
		}
	}
	return living
}

// serveConn handles an incoming connection until it closes.
func (e *Endpoint) serveConn(link *hook.Conn) {
	c := e.newConn(gossip.NodeID(link.NodeID))
	c.link = link
	e.mu.Lock()
	e.add(c)
	if e.stopped {
		c.goAway()
	}
	e.mu.Unlock()
	c.closeAfter(c.run)
}

// contextError returns an error that wraps both ctx.Err() and the cause of ctx.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}
