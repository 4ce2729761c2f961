package memnet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/transport"
)

// maxBacklog is the maximum number of links that may wait for Accept. Further dials are refused.
const maxBacklog = 1024

// An endpoint implements transport.Transport on a Network. Network.mu guards its mutable fields.
type endpoint struct {
	network  *Network
	addr     transport.Addr
	alias    transport.Addr // the Name of the endpoint's node as an address, or zero
	links    []*link        // links that this side has not closed, in the order in which they were opened
	dials    []*dial        // dials in progress
	backlog  []*link        // links waiting for Accept, oldest first
	incoming sync.Cond
	closed   bool
	silent   bool
	isUsed   bool // whether it has dialed, waited for a link, or been given a Name

	hasCrashed atomic.Bool // whether Network.Crash has closed it
}

var (
	_ transport.FrameLimiter = (*endpoint)(nil)
	_ nethook.Endpoint       = (*endpoint)(nil)
)

// A dial is a call to Dial that is in progress.
type dial struct {
	endpoint *endpoint
	to       transport.Addr
	link     *link         // the dialer's end of the link; nil until the request reaches the peer
	done     chan struct{} // closed when the response arrives or the dialing endpoint is closed
	finished bool
	err      error
}

func newEndpoint(n *Network, addr transport.Addr) *endpoint {
	ep := &endpoint{network: n, addr: addr}
	ep.incoming.L = &n.mu
	return ep
}

func (ep *endpoint) Addr() transport.Addr { return ep.addr }

func (ep *endpoint) HookNetwork() *nethook.Network { return nethook.Of(ep.network) }

func (ep *endpoint) MaxFrame() int { return ep.network.maxFrame }

func (ep *endpoint) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := ep.dial(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("dial %s from %s: %w", to, ep.addr, err)
	}
	return l, nil
}

func (ep *endpoint) dial(ctx context.Context, to transport.Addr) (*link, error) {
	d, err := ep.startDial(ctx, to)
	if err != nil {
		return nil, err
	}
	select {
	case <-d.done:
	case <-ctx.Done():
	}
	n := ep.network
	n.mu.Lock()
	defer n.mu.Unlock()
	ep.dials = slices.DeleteFunc(ep.dials, func(other *dial) bool { return other == d })
	switch {
	case !d.finished:
		d.finished = true
		if d.link != nil { // the peer may already have accepted the link, so close it to notify the peer
			d.link.close(nil)
			n.run()
		}
		return nil, ctx.Err()
	case d.err != nil:
		return nil, d.err
	}
	return d.link, nil
}

func (ep *endpoint) startDial(ctx context.Context, to transport.Addr) (*dial, error) {
	n := ep.network
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stats.Dials++
	switch {
	case ep.closed:
		return nil, transport.ErrClosed
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case to.Network() != networkName:
		return nil, fmt.Errorf("network %q is not %q", to.Network(), networkName)
	}
	n.inUse[to], ep.isUsed = true, true
	d := &dial{endpoint: ep, to: to, done: make(chan struct{})}
	ep.dials = append(ep.dials, d)
	n.post(&packet{route: route{ep.addr, to}, sender: ep, dial: d, arrive: func() { n.dialArrived(d) }})
	n.run()
	return d, nil
}

// finish completes the dial with the result err. Network.mu must be held.
func (d *dial) finish(err error) {
	d.finished, d.err = true, err
	close(d.done)
}

func (ep *endpoint) Accept() (transport.Link, error) {
	ep.network.mu.Lock()
	defer ep.network.mu.Unlock()
	ep.isUsed = true
	for len(ep.backlog) == 0 && !ep.closed {
		ep.incoming.Wait()
	}
	if ep.closed {
		return nil, fmt.Errorf("accept at %s: %w", ep.addr, transport.ErrClosed)
	}
	l := ep.backlog[0]
	ep.backlog = slices.Delete(ep.backlog, 0, 1)
	return l, nil
}

func (ep *endpoint) Close() error {
	ep.network.mu.Lock()
	defer ep.network.mu.Unlock()
	ep.close(nil)
	ep.network.run()
	return nil
}

// close fails the endpoint's dials and closes its links. The peers of those links receive the error "cause", or
// io.EOF if it is nil. The caller must hold Network.mu and call Network.run afterward.
func (ep *endpoint) close(cause error) {
	if ep.closed {
		return
	}
	ep.closed = true
	delete(ep.network.open, ep.addr)
	for _, d := range ep.dials {
		if !d.finished {
			d.finish(transport.ErrClosed)
		}
	}
	for _, l := range slices.Clone(ep.links) { // cloned because l.close removes l from ep.links
		l.close(cause)
	}
	ep.backlog = nil
	ep.incoming.Broadcast()
}

// maxFlight is the maximum number of frames that have been sent but not yet received in one direction of a link. At
// this limit, Send blocks.
const maxFlight = 64

// A link is one end of a connection and implements transport.Link. Network.mu guards its mutable fields.
type link struct {
	endpoint *endpoint // the endpoint that owns this end
	far      transport.Addr
	peer     *link

	inbox    [][]byte // frames that have arrived but have not been returned by Recv
	arrived  sync.Cond
	inFlight int // number of frames sent from this end that the other end has not received
	writable sync.Cond

	closed    bool  // this end has been closed
	remoteErr error // why the other end closed the link; nil until that notification arrives
	// lostUpTo is set when the other end crashes. Arriving frames whose serial number is at most lostUpTo were in
	// flight at the time of the crash, and are dropped.
	lostUpTo uint64
	transit  []*packet // packets in flight to this end, in the order in which they were sent
	lastDue  time.Time // latest arrival time scheduled for a packet to this end
}

var _ transport.Link = (*link)(nil)

// newLink creates the end of a link that belongs to ep. Network.mu must be held.
func newLink(ep *endpoint, far transport.Addr) *link {
	l := &link{endpoint: ep, far: far}
	l.arrived.L, l.writable.L = &ep.network.mu, &ep.network.mu
	ep.links = append(ep.links, l)
	return l
}

func (l *link) Peer() transport.Peer { return transport.Peer{Addr: l.far} }

func (l *link) Send(frame []byte) error {
	n := l.endpoint.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case l.closed || l.remoteErr != nil:
			return fmt.Errorf("send to %s from %s: %w", l.far, l.endpoint.addr, l.endError())
		case len(frame) > n.maxFrame:
			return fmt.Errorf("send to %s from %s: %w: %d bytes, over %d",
				l.far, l.endpoint.addr, transport.ErrFrameTooLarge, len(frame), n.maxFrame)
		case l.inFlight < maxFlight:
			l.inFlight++
			n.stats.Frames++
			n.stats.Bytes += uint64(len(frame))
			serial, far := n.serial+1, l.peer
			l.post(func() {
				if serial > far.lostUpTo {
					far.inbox = append(far.inbox, frame)
					far.arrived.Signal()
				}
			})
			n.run()
			return nil
		}
		l.writable.Wait()
	}
}

func (l *link) Recv() ([]byte, error) {
	n := l.endpoint.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(l.inbox) == 0 && l.remoteErr == nil && !l.closed {
		l.arrived.Wait()
	}
	if len(l.inbox) == 0 {
		return nil, fmt.Errorf("recv from %s at %s: %w", l.far, l.endpoint.addr, l.endError())
	}
	frame := l.inbox[0]
	l.inbox = slices.Delete(l.inbox, 0, 1)
	l.peer.inFlight--
	l.peer.writable.Signal()
	return frame, nil
}

func (l *link) Close() error {
	l.endpoint.network.mu.Lock()
	defer l.endpoint.network.mu.Unlock()
	l.close(nil)
	l.endpoint.network.run()
	return nil
}

func (l *link) endError() error {
	if l.closed {
		return transport.ErrClosed
	}
	return fmt.Errorf("%w: %w", transport.ErrClosed, l.remoteErr)
}

// close closes this end and sends the error "cause" to the other end. A nil cause means an orderly close. The
// caller must hold Network.mu and call Network.run afterward.
func (l *link) close(cause error) {
	if l.closed {
		return
	}
	l.closed, l.inbox, l.transit = true, nil, nil
	l.wake()
	ep := l.endpoint
	ep.links = slices.DeleteFunc(ep.links, func(other *link) bool { return other == l })
	far := l.peer
	l.post(func() {
		far.remoteErr = cmp.Or(cause, io.EOF)
		far.wake()
	})
}

// post sends a packet to the other end of the link. The network calls onArrival when the packet is delivered.
func (l *link) post(onArrival func()) {
	l.endpoint.network.post(&packet{
		route: route{l.endpoint.addr, l.far}, sender: l.endpoint, receiver: l.peer.endpoint, link: l.peer, arrive: onArrival,
	})
}

// wake wakes blocked calls to Send and Recv so that they notice that the link is closed.
func (l *link) wake() {
	l.arrived.Broadcast()
	l.writable.Broadcast()
}
