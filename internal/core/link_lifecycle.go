package core

import (
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// addLink adds a link that has just been opened. If a peer has dialled it, the node waits for its Hello.
func (c *Core) addLink(id LinkID) *link {
	l := &link{
		id: id, Peer: &overlay.Peer{}, lastRecv: c.now.Mono,
		in: inbound{origins: map[uint64]*origin{}}, out: outbox{lastSent: c.now.Mono},
	}
	l.hs.deadline = c.now.Mono + silentPings*c.cfg.Timers.Ping
	l.enter(handshaking)
	c.links.add(l)
	c.overlay.Add(l.Peer)
	c.out.Links = true
	return l
}

// sayBye has l carry nothing more, and tells the peer why. Then the peer closes the link, or this node does.
func (c *Core) sayBye(l *link, bye wire.Refusal, why Ending) {
	l.closeBy(c.now.Mono+c.cfg.Timers.Ping, parting)
	l.out.queueBye(bye)
	c.links.wake(l)
	c.out.Links = true
	c.detach(l, why)
}

// end has the driver close a link, behind the frame that is being sent.
func (c *Core) closeLink(l *link, why wire.Refusal) {
	ending := Replaced
	if c.now.Mono >= l.lastRecv+silentPings*c.cfg.Timers.Ping {
		ending = Silent
	}
	c.closeLinkAs(l, why, ending)
}

// closeLinkAs x
func (c *Core) closeLinkAs(l *link, why wire.Refusal, ending Ending) {
	if l.phase == closing {
		return
	}
	wasUp := l.Up
	l.enter(closing)
	if l.hs.dial != nil {
		c.overlay.End(l.hs.dial)
	}
	c.links.wake(l)
	c.out.Closes = append(c.out.Closes, Close{l.id, why})
	c.out.Links = true
	if wasUp {
		c.detach(l, ending)
	}
}

// refuse ends a link because of what the peer did, reports it, and does not dial the peer for a
// while.
func (c *Core) refuse(l *link, why wire.Refusal) {
	c.event(Event{Kind: PeerRefused, Link: l.id, Node: l.Node, Addr: l.Addr, Refusal: why, Cluster: l.hs.cluster})
	c.overlay.Block(l.DialAddr(), l.Node)
	c.closeLink(l, why)
}

// down handles the end of a link.
func (c *Core) down(id LinkID) {
	l := c.links.find(id)
	if l == nil {
		return
	}
	if l.Up {
		l.enter(closing)
		c.overlay.Cut(l.Peer)
		c.detach(l, Lost)
		c.suspicions.probeLater(l)
	}
	if l.hs.dial != nil {
		c.unanswered(l)
	}
	c.overlay.Drop(l.Peer)
	c.links.remove(id)
	c.out.Links = true
}

// detach tells the other parts that a link no longer carries infos.
func (c *Core) detach(l *link, why Ending) {
	c.event(Event{Kind: LinkDown, Link: l.id, Node: l.Node, Addr: l.Addr, Ending: why})
	c.duplicates.linkClosed(l)
	c.catchUp.sawPeer()
	c.pings.rescale()
	c.departure.drained(l)
	c.trees.parentLost(l)
	c.overlay.Lost(l.Peer, l.shed)
}

// unanswered notes the end of a dialled link without an answer to its Hello.
func (c *Core) unanswered(l *link) {
	d := l.hs.dial
	l.hs.dial = nil
	if l.phase != closing { // else this node ended it, and knows why
		c.event(Event{Kind: DialFailed, Node: d.Node, Addr: d.Addr})
	}
	c.noAnswer(d)
}

func (c *Core) noAnswer(d *overlay.Dial) {
	c.overlay.End(d)
	c.overlay.Failed(d)
	if c.moves.unanswered(d.Node, d.Addr) {
		c.suspicions.postpone(d.Node)
		return
	}
	c.suspicions.dialFailed(d)
}

// dialed begins a Hello on the link that a dial has become.
func (c *Core) dialed(id DialID, lid LinkID) {
	d := c.overlay.Find(uint32(id))
	l := c.addLink(lid)
	l.IsDialed = true
	if d != nil && (d.Node != 0 && c.overlay.Linked(d.Node) != nil || c.overlay.IsLate(d) || c.state.hasLeft()) {
		c.overlay.End(d)
		d = nil
	}
	if d == nil {
		c.closeLink(l, 0) // nobody wants it any more
		return
	}
	l.hs.dial, l.To, l.Reason, l.Node, l.Addr = d, d.Addr, d.Reason, d.Node, d.Addr
	l.out.queueHello(&wire.Hello{Reason: d.Reason})
	c.links.wake(l)
	if d.Reason == wire.Join {
		l.out.queueMarks()
	}
}

// dialFailed notes the end of a dial without a link. Busy says that this node was not able to dial: nobody
// is suspected for it. Unauthorized says that one end does not trust the other: somebody has answered.
func (c *Core) dialFailed(id DialID, why wire.Refusal) {
	d := c.overlay.Find(uint32(id))
	if d == nil {
		return
	}
	c.event(Event{Kind: DialFailed, Node: d.Node, Addr: d.Addr})
	switch why {
	case wire.Unauthorized:
		c.catchUp.sawPeer()
	case wire.Busy:
		c.suspicions.postpone(d.Node)
		d.Node = 0
	}
	c.noAnswer(d)
}

// resolved notes the answer of the resolvers.
func (c *Core) resolved(addrs []wire.Addr) {
	if c.overlay.Resolved(addrs) {
		c.event(Event{Kind: NoSeeds})
	}
}

// overlayNext returns when overlayDue has something to do.
func (c *Core) overlayNext() int64 {
	if c.state != running {
		return never
	}
	return c.overlay.Next()
}

// overlayDue does what is due in the overlay.
func (c *Core) overlayDue() {
	if c.state != running {
		return
	}
	resolve, spare := c.overlay.Due()
	c.out.Resolve = c.out.Resolve || resolve
	idle := spare[:0]
	for _, p := range spare {
		if l := c.linkTo(p); !l.out.busy && !l.out.hasBacklog() {
			idle = append(idle, p)
		}
	}
	if l := c.leastLoaded(idle, c.treesOver); l != nil {
		c.overlay.Shed()
		c.shedLink(l)
	}
}

// linkTo returns the link of a peer.
func (c *Core) linkTo(p *overlay.Peer) *link {
	for _, l := range c.links.all {
		if l.Peer == p {
			return l
		}
	}
	return nil
}

// fewest returns the link to one of the peers that carries least, the first of equal ones; nil if
// there is no peer.
func (c *Core) leastLoaded(peers []*overlay.Peer, carries func(*link) int) (which *link) {
	least := 0
	for _, p := range peers {
		l := c.linkTo(p)
		if n := carries(l); which == nil || n < least {
			which, least = l, n
		}
	}
	return which
}

// treesOver returns how many trees run over l.
func (c *Core) treesOver(l *link) (n int) {
	for o := range c.trees.allOrigins() {
		if o.pushedBy(l.id) || l.of(o).mode() == wire.Eager {
			n++
		}
	}
	return n
}

// originsOver returns how many origins come over l.
func (c *Core) originsOver(l *link) (n int) {
	for o := range c.trees.allOrigins() {
		if o.parent == l.id {
			n++
		}
	}
	return n
}

// partFromOne ends the link to one of the peers, which makes room for another: the one that fewest
// origins come over, so that few nodes are behind it. Origins that write nothing show nobody a
// better way.
func (c *Core) shedOneOf(peers []*overlay.Peer) {
	if l := c.leastLoaded(peers, c.originsOver); l != nil {
		c.shedLink(l)
	}
}

// partFrom ends a link that this node can do without, and tells the peer that this is nobody's
// fault.
func (c *Core) shedLink(l *link) {
	l.shed = true
	c.sayBye(l, wire.NoRefusal, Spare)
}

// byeIn x
func (c *Core) byeIn(l *link, why wire.Refusal) {
	if why != wire.NoRefusal {
		c.event(Event{Kind: PeerRefusedUs, Link: l.id, Node: l.Node, Addr: l.Addr, Refusal: why})
	}
	switch why {
	case wire.NoRefusal:
		l.shed = true
		c.closeLinkAs(l, 0, Spare)
		return
	case wire.Leaving:
		c.overlay.Block(l.DialAddr(), l.Node)
	}
	c.closeLink(l, 0)
}
