package callport

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// A relay joins two call connections, and copies their frames without reading them. Everything after the handshake, such
// as request IDs and flow control, therefore works from end to end. This is rule K9.

const (
	// maxRelayed is the maximum number of connections that a node relays. Each needs two sockets.
	maxRelayed = 4096

	// maxRelays is the maximum number of relays that choose a path for one connection: the hub of a dial-only caller, and
	// that of a dial-only callee.
	maxRelays = 2

	// maxHubsTried bounds the paths that a faulty descriptor can cause. A node names at most three hubs.
	maxHubsTried = 3

	// maxRelayBatch is the maximum size of a batch of several frames, in bytes. A relay does not know the speed of the
	// path, so it uses the smallest size into which the ends split payloads.
	maxRelayBatch = 4 << 10

	// A relay closes a connection that has carried no frame for a period of relayIdle, which is longer than its ends keep
	// it. While the relay shuts down, the period is relayQuiet, within which a call in progress causes a heartbeat. A
	// connection that has already been silent for that long gets only relayLinger, for a request that is on its way.
	relayIdle   = 70 * time.Second
	relayQuiet  = 3 * time.Second
	relayLinger = time.Second
)

// relays counts the connections that a node relays. It is safe for concurrent use.
type relays struct {
	retiring chan struct{} // closed when the node stops taking new connections
	retired  chan struct{} // closed when no connection is left after that

	mu    sync.Mutex // guards count, and the closing of the channels
	count int
}

// add counts a new connection, or returns the reason to refuse it.
func (r *relays) add() wire.Refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case isClosed(r.retiring):
		return wire.Leaving
	case r.count >= maxRelayed:
		return wire.Busy
	}
	r.count++
	return 0
}

func (r *relays) remove() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count--
	if r.count == 0 && isClosed(r.retiring) {
		close(r.retired)
	}
}

// retire refuses new connections, and reports whether any are open.
func (r *relays) retire() (isRelaying bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !isClosed(r.retiring) {
		close(r.retiring)
	}
	return r.count > 0
}

// DrainRelays asks the callers whose connections this node relays to use other paths. It returns a channel that is closed
// when their calls in progress have finished, or nil if there is no such connection.
func (p *Port) DrainRelays() <-chan struct{} {
	if !p.relays.retire() {
		return nil
	}
	return p.relays.retired
}

// relay extends the incoming connection in to the member that g asks for, and copies frames until either side closes. If
// it has not responded to g, it returns the reason to refuse the connection.
func (p *Port) relay(in *callLink, g *greeting) wire.Refusal {
	to := g.route.To
	if p.cfg.DialOnly || g.route.Relays >= maxRelays || p.cfg.Members.Descriptor(to) == nil {
		return wire.NoRoute
	}
	if why := p.relays.add(); why != 0 {
		if why == wire.Busy {
			err := fmt.Errorf("%w: this node already relays %d call connections; add hubs", p.cfg.Errors.Limit, maxRelayed)
			p.cfg.Report(nodelog.Event{Level: slog.LevelWarn, Text: "call connection refused", Err: err,
				Peer: nodelog.Peer{NodeID: g.nodeID, Name: remote.SanitizeName(g.Name), Addr: in.addr}})
		}
		return why
	}
	defer p.relays.remove()

	route := wire.Route{Ticket: g.route.Ticket, Relays: g.route.Relays + 1}
	if route.Ticket == 0 { // a ticket already identifies its sender
		route.Hello, route.Names = g.origin().frame, g.origin().names
	}
	ctx, cancel := p.cfg.Clock.WithTimeout(p.ctx, p.cfg.DialTimeout)
	defer cancel()
	a, err := p.reach(ctx, to, route)
	cancel()
	if err != nil {
		p.cfg.Report(nodelog.Event{Level: slog.LevelDebug, Text: "cannot relay a call connection", Err: err,
			Peer: nodelog.Peer{NodeID: to, Name: p.cfg.Members.Name(to)}})
		return wire.NoRoute
	}
	defer a.link.Close()
	in.mayLeadToCaller.Store(true)
	a.link.mayLeadToCaller.Store(route.Ticket != 0) // either end of a gossip link may have issued the ticket
	a.link.isRelayed.Store(true)
	hello := wire.AppendRoute(p.hello(p.cfg.Self(), wire.Admitted, 0), wire.Route{Hello: a.frame, Names: a.names})
	if p.respond(in, hello, false) == nil {
		p.splice(in, a.link, route.Ticket == 0)
	}
	return 0
}

// splice copies frames between a and b, until one of them closes or both are idle. isGreeted says whether the two ends
// have already exchanged their Hellos. The caller must then close both links.
func (p *Port) splice(a, b *callLink, isGreeted bool) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var isActive atomic.Bool
	lanes := [...]*lane{newLane(a, b, &isActive), newLane(b, a, &isActive)}
	for _, l := range lanes {
		if isGreeted {
			l.turn <- struct{}{}
		}
		if !p.cfg.Extensions.Go("relay calls", func() {
			isRetired := false
			defer func() {
				if !isRetired {
					cancel()
				}
			}()
			_ = l.copy(ctx, isGreeted) // the ends learn of an error from the close
			// If the path to the callee is dead, that to the caller may be too, and a close would be lost. A caller without
			// calls closes a retired connection itself. One with calls sends another frame, which ends the other lane.
			isRetired = l.from.isDead.Load() && l.retire(ctx) == nil
		}) {
			return
		}
	}
	for period, retiring := relayIdle, p.relays.retiring; ; {
		elapsed := make(chan struct{})
		stop := p.cfg.Extensions.AfterFunc(period, func() { close(elapsed) })
		select {
		case <-ctx.Done():
		case <-elapsed:
		case <-retiring:
		}
		stop()
		p.resume("is relayed", a.serial)
		switch {
		case ctx.Err() != nil:
			return
		case isClosed(retiring):
			period, retiring = relayQuiet, nil
			isActive.Store(false)
			if p.cfg.Clock.Now().Mono-max(a.heardAt.Load(), b.heardAt.Load()) > int64(relayQuiet) {
				period = relayLinger
			}
			for _, l := range lanes { // the relay of a ticket does not know which end is the caller
				p.cfg.Extensions.Go("retire a relayed connection", func() { _ = l.retire(ctx) })
			}
		case !isActive.Swap(false):
			return
		default:
			period = max(period, relayQuiet)
		}
	}
}

// A lane is one direction of a relayed connection.
type lane struct {
	from, to *callLink
	isActive *atomic.Bool // set whenever a frame has been received

	// The channel turn holds a token while no frame is being sent. It gets the token only after the Hello, which must be
	// the first frame.
	turn chan struct{}
}

func newLane(from, to *callLink, isActive *atomic.Bool) *lane {
	return &lane{from: from, to: to, isActive: isActive, turn: make(chan struct{}, 1)}
}

// copy forwards frames until either link fails. It holds a bounded amount of data, so a slow receiver slows the sender.
func (l *lane) copy(ctx context.Context, isGreeted bool) error {
	_, canBatch := l.to.Unwrap().(transport.Batcher)
	for ; !isGreeted || !canBatch; isGreeted = true {
		frame, err := l.recv()
		if err != nil {
			return err
		}
		if isGreeted {
			err = l.send(ctx, frame)
		} else {
			err = l.to.Send(frame)
			l.turn <- struct{}{}
		}
		if err != nil {
			return err
		}
	}
	return l.copyBatches(ctx)
}

// copyBatches forwards together the frames that have arrived together. A link does not say whether Recv would block, so
// a second goroutine receives. That goroutine ends once ctx is done and l.from is closed.
func (l *lane) copyBatches(ctx context.Context) error {
	batches := make(chan [][]byte, 1)
	if !l.from.port.cfg.Extensions.Go("receive relayed calls", func() {
		defer close(batches)
		_ = l.collect(ctx, batches) // the ends learn of an error from the close
	}) {
		return l.from.port.cfg.Errors.Stopped
	}
	for batch := range batches {
		if err := l.send(ctx, batch...); err != nil {
			return err
		}
	}
	return transport.ErrClosed
}

// collect receives frames, and adds each to the batch that is waiting in the channel, or else starts a new batch.
func (l *lane) collect(ctx context.Context, batches chan [][]byte) error {
	size := 0 // of the latest batch
	for {
		frame, err := l.recv()
		if err != nil {
			return err
		}
		cost := 1 + len(frame) // empty frames must fill a batch too
		var batch [][]byte
		size += cost
		if size <= maxRelayBatch {
			select {
			case batch = <-batches:
			default:
			}
		}
		if batch == nil {
			size = cost
		}
		select {
		case batches <- append(batch, frame):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// recv returns a copy of the next frame, because Send may retain a frame, and Recv may reuse it.
func (l *lane) recv() ([]byte, error) {
	frame, err := l.from.Recv()
	if err != nil {
		return nil, err
	}
	l.isActive.Store(true)
	return bytes.Clone(frame), nil
}

// retire asks the receiver, if it is the caller, to open another connection for its next calls.
func (l *lane) retire(ctx context.Context) error {
	return l.send(ctx, wire.EncodeCall(wire.Call{Retire: true}))
}

func (l *lane) send(ctx context.Context, frames ...[]byte) error {
	select {
	case <-l.turn:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { l.turn <- struct{}{} }()
	return l.to.SendBatch(frames)
}
