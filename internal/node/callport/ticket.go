package callport

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// Two nodes that share a gossip link can open a second connection in the same way, even if neither can be dialed at its
// advertised address: the node that dialed the link dials the same address again. Calls do not use the link itself,
// because they would delay gossip, and would be lost whenever the overlay replaces the link.
//
// The caller sends a random ticket over the link, and the dialer presents it on the new connection. That tells the other
// node which link the connection belongs to, and thereby who the peer is, even if a load balancer has led the connection
// to a third node, which then relays it. The ordinary handshake follows, and begins at the caller. This is rule K8.
//
// A firewall rule that is newer than the link may block that dial too. A caller that has dialed the link therefore also
// asks its peer to dial back, at the caller's advertised address. That connection does not follow the path of the link, so
// it is never relayed, and each end is known by the names that it proves on it.

// The errors of Router.SendRoute.
var (
	ErrLinkClosed = fmt.Errorf("%w: the gossip link has closed", errNoRoute)
	ErrCongested  = fmt.Errorf("%w: the gossip link is congested", errNoRoute)
)

// A sharedLink describes a gossip link to goroutines other than the loop.
type sharedLink struct {
	link   Router          // only for functions that run on the loop
	ctx    context.Context // done when the link has closed
	node   uint64
	dialed bool
	addr   transport.Addr // if the link was dialed, it includes the TLS server name
	names  []string

	isReversed bool // the node that accepted the link dials the new connection, at its peer's advertised address
}

// share describes k. It runs on the event loop.
func (p *Port) share(k GossipLink) sharedLink {
	s := sharedLink{link: k.Router, ctx: k.Context(p.ctx), node: k.Node, dialed: k.Dialed, addr: k.Addr, names: k.Names}
	if k.Dialed {
		s.addr = p.loop.WithServerName(remote.ToWire(k.Addr))
	}
	return s
}

// newTicket returns a number that is not 0. Outside a simulation, other members cannot guess it.
func (p *Port) newTicket() uint64 {
	if p.cfg.Scheduler != nil {
		_, incarnation := p.cfg.Identity()
		return wire.Hash(p.cfg.Self(), incarnation, p.serial.Add(1)) | 1
	}
	var b [8]byte
	rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:]) | 1
}

// openAlong opens a connection to the peer of s, which then waits for a Hello on it.
func (p *Port) openAlong(ctx context.Context, s sharedLink) (*callLink, error) {
	ticket := p.newTicket()
	route := wire.Route{Ticket: ticket}
	if s.isReversed {
		route.To = p.cfg.Self()
	}
	var err error
	if !p.onLoop(ticket, func() { err = s.link.SendRoute(route) }) {
		return nil, p.cfg.Errors.Stopped
	} else if err != nil {
		return nil, err
	}
	return p.connectAlong(ctx, s, ticket)
}

// greetAlong returns the path that opens a connection to the peer of s, and greets the node to over it.
func (p *Port) greetAlong(s sharedLink, to uint64, route wire.Route) callPath {
	return func(ctx context.Context) (*answer, error) {
		conn, err := p.openAlong(ctx, s)
		if err != nil {
			return nil, err
		}
		return p.greet(ctx, conn, to, route)
	}
}

// ReceiveTicket serves the connection that the given peer has asked for over link. It must run on the event loop.
func (p *Port) ReceiveTicket(link Router, peer uint64, route wire.Route) {
	k, ok := p.loop.LinkTo(peer)
	if route.Ticket == 0 || !ok || k.Router != link {
		return // the peer's dial times out
	}
	s := p.share(k)
	if !k.Dialed && route.To == peer {
		desc := p.cfg.Members.Descriptor(peer)
		if desc == nil || desc.GetDialOnly() {
			return
		}
		s.isReversed, s.addr = true, p.loop.WithServerName(remote.DescriptorAddr(desc))
	}
	if !p.tickets.begin() {
		return
	}
	p.cfg.Extensions.Go("serve calls", func() {
		if conn, hello := p.acceptAlong(s, route.Ticket); conn != nil {
			p.serve(conn, hello)
		}
	})
}

// acceptAlong opens the connection that the peer of s has asked for, and returns it with its first frame. It returns nil
// if that fails, which the peer reports to its caller.
func (p *Port) acceptAlong(s sharedLink, ticket uint64) (*callLink, []byte) {
	defer p.tickets.end()
	ctx, cancel := p.cfg.Clock.WithTimeout(p.ctx, p.cfg.DialTimeout)
	defer cancel()
	k, err := p.connectAlong(ctx, s, ticket)
	if err != nil {
		return nil, nil
	}
	hello, err := k.exchange(ctx, nil)
	if err != nil {
		k.Close()
		return nil, nil
	}
	return k, hello
}

// connectAlong returns the connection with the given ticket. One end of s dials it, and the other waits for it.
func (p *Port) connectAlong(ctx context.Context, s sharedLink, ticket uint64) (k *callLink, err error) {
	linked, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if s.dialed != s.isReversed {
		k, err = p.dialTicket(linked, s, ticket)
	} else {
		k, err = p.awaitTicket(linked, ticket)
	}
	switch {
	case err == nil && s.isReversed:
		k.passes(s.node)
		k.addr = s.addr
	case err == nil:
		k.passes(s.node)
		k.addr, k.names, k.isFromHub = s.addr, s.names, s.dialed && p.cfg.DialOnly
		if k.isPlaintext { // the ticket was visible on the network, so it proves nothing
			k.names = nil
		}
	case ctx.Err() == nil && linked.Err() != nil:
		err = ErrLinkClosed
	}
	return k, err
}

func (p *Port) dialTicket(ctx context.Context, s sharedLink, ticket uint64) (*callLink, error) {
	route := wire.Route{Ticket: ticket}
	if !s.isReversed {
		route.To = s.node // any other node at the address relays the connection
	}
	a, err := p.dial(ctx, s.node, s.addr, s.node, route, !s.isReversed)
	if err != nil {
		return nil, err
	}
	if a.Verdict != wire.Admitted {
		a.link.Close()
		return nil, p.refusedBy(nodelog.Peer{NodeID: s.node, Name: a.conn.Name, Addr: s.addr}, a.Refusal)
	}
	return a.link, nil
}

func (p *Port) awaitTicket(ctx context.Context, ticket uint64) (k *callLink, err error) {
	arrivals, done := p.tickets.meet(ticket)
	select {
	case k = <-arrivals:
	case <-ctx.Done():
	}
	done()
	p.resume("has waited for its ticket", ticket)
	if k == nil {
		return nil, ctx.Err()
	}
	if err := p.respond(k, p.hello(p.cfg.Self(), wire.Admitted, 0), false); err != nil {
		k.Close()
		return nil, fmt.Errorf("%w: %w", errNoRoute, err)
	}
	return k, nil
}

// redeem passes the incoming connection k to the goroutine that waits for its ticket, and reports whether there was one.
// It waits too, because the connection may overtake the ticket on the gossip link.
func (p *Port) redeem(k *callLink, ticket uint64) bool {
	if !p.tickets.begin() {
		return false
	}
	defer p.tickets.end()
	ctx, cancel := p.cfg.Clock.WithTimeout(p.ctx, p.cfg.DialTimeout)
	defer cancel()
	arrivals, done := p.tickets.meet(ticket)
	defer done()
	select {
	case arrivals <- k:
		return true
	case <-ctx.Done():
		p.resume("has waited to be redeemed", ticket)
		return false
	}
}

// tickets pairs incoming connections with the goroutines that wait for them. It is safe for concurrent use.
type tickets struct {
	mu       sync.Mutex
	meetings map[uint64]chan *callLink // by ticket
	pending  int                       // the tickets and connections of peers that have not been paired yet
}

// begin counts a ticket or a connection that a peer has sent, unless there are too many. If it returns true, the caller
// must call end.
func (t *tickets) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending >= hook.MaxConns {
		return false
	}
	t.pending++
	return true
}

func (t *tickets) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending--
}

// meet returns the unbuffered channel over which the connection with the given ticket changes hands. Each of the two
// parties calls done when it stops using the channel.
func (t *tickets) meet(ticket uint64) (c chan *callLink, done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.meetings == nil {
		t.meetings = make(map[uint64]chan *callLink)
	}
	if c = t.meetings[ticket]; c == nil {
		c = make(chan *callLink)
		t.meetings[ticket] = c
	}
	return c, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.meetings, ticket)
	}
}
