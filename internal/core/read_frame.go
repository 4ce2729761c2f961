package core

import (
	"github.com/grapevine-go/grapevine/internal/wire"
)

// frame handles a frame of a peer, section by section.
func (c *Core) frame(l *link, f *wire.Frame) {
	c.duplicates.noticeSilence(l, f)
	l.lastRecv = c.now.Mono
	if l.phase >= left {
		return // this frame had been on its way
	}
	if l.exchange != nil {
		c.refuse(l, wire.Misbehaved)
		return
	}
	if f.Hello != nil {
		c.helloIn(l, f)
	}
	if l.phase >= left { // by that Hello
		return
	}
	if !l.Up {
		switch {
		case f.Hello != nil:
		case f.Exchange != nil && !l.IsDialed:
			c.exchangeIn(l, f)
		default:
			c.refuse(l, wire.Misbehaved)
		}
		return
	}
	for _, d := range f.Origins {
		if !c.declared(l, d) {
			c.refuse(l, c.unresolved(d.Incarnation))
			return
		}
	}
	for _, take := range [...]func(*link, *wire.Frame) wire.Refusal{c.delta, c.tree} {
		switch why := take(l, f); why {
		case 0:
		case undeclared:
			c.sendMarks(l)
		default:
			c.refuse(l, why)
			return
		}
	}
	if len(f.Marks) > 0 || f.MarksEnd {
		if why := c.sync.marksIn(l, f.Marks, f.MarksEnd); why != 0 {
			c.refuse(l, why)
			return
		}
	}
	switch p := f.Ping; {
	case p == nil:
	case p.Holds.NodeID == 0:
		c.pingIn(l, p)
	case len(l.pings) >= maxPings:
		c.refuse(l, wire.Misbehaved)
	default:
		c.replicas.pingIn(l, p)
	}
	if f.Size == 0 && l.sameAs == c.store.Digest() {
		c.sync.postponeComparison(l) // the frame says that the peer has not changed since
	}
	if f.Bye != nil {
		if f.Bye.Reason != wire.NoRefusal {
			c.event(Event{Kind: PeerRefusedUs, Link: l.id, Node: l.Node, Addr: l.Addr, Refusal: f.Bye.Reason})
		}
		switch {
		case f.Bye.Reason == wire.NoRefusal:
			l.parted = true
		case f.Bye.Reason == wire.Leaving:
			c.overlay.Block(l.DialAddr(), l.Node)
		}
		c.end(l, 0)
	}
}

// sendMarks sends the peer all marks, at most once in a ping period. From them the peer learns what
// was lost, and it declares anew what it names.
func (c *Core) sendMarks(l *link) {
	if c.now.Mono >= l.inquireAt {
		l.inquireAt = c.now.Mono + c.cfg.Timers.Ping
		l.marks.pending = true
		c.links.wake(l)
	}
}

// maxPings is how many pings may wait for a link to be free. A node needs two at most.
const maxPings = 16

func (c *Core) pingIn(l *link, p *wire.Ping) {
	c.clock.record(l, p.Wall, c.pings.heard(l, p))
	same := p.Digest == c.store.Digest()
	if same {
		l.sameAs = p.Digest
	} else {
		l.shows = 0 // the peer has to see twice what this node holds
	}
	c.catchUp.pingIn(l, p, same)
	switch {
	case p.Ask && len(l.pings) >= maxPings:
		c.refuse(l, wire.Misbehaved) // the peer asks and asks, and takes no answer
	case p.Ask:
		if !p.Measure {
			l.askedAt = c.now.Mono
		}
		if same {
			c.sync.equal(l)
		}
		c.pings.answer(l, p, same)
	case p.ID == 0:
		c.sync.compareIdle(l, p, same)
	case p.ID == l.drainPing:
		c.departure.confirmed(l)
	case p.ID == l.compareID:
		c.sync.answered(l, p.Same)
	}
}
