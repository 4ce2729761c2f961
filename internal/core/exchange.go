package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// exchangeIn handles a request. flush writes the answer. What the request brings is stored even if
// the caller gets no place.
func (c *Core) exchangeIn(l *link, f *wire.Frame) {
	x := &exchange{node: f.NodeID, inc: f.Exchange.Incarnation}
	l.enter(calling)
	l.exchange = x
	c.links.wake(l)
	if why := cmp.Or(l.unwelcome, c.turnDown(x, f)); why != 0 {
		c.dismiss(l, why)
		return
	}
	if !c.store.Log.On {
		c.trees.copyAll()
		c.store.StartLog(c.inc)
	}
	x.caller = c.overlay.Seat(x.node, x.inc, f.Addr)
	for i := range f.Infos {
		in := &f.Infos[i]
		in.Hops = max(in.Hops, 1)
		c.heardOf(in.Node, in.Incarnation)
	}
	for _, r := range f.Ranges {
		c.heardOf(r.NodeID, r.Incarnation)
	}
	for _, s := range f.Standins {
		c.heardOf(s.NodeID, s.Incarnation)
	}
	if x.caller != nil && x.node != 0 && x.inc != 0 { // else the next one of that name may be another
		c.store.Log.Via = x.caller.ID
	}
	why := c.delta(l, f)
	c.store.Log.Via = 0
	var at wire.Place
	at, x.elsewhere = c.placesOf(f.Exchange)
	switch {
	case why != 0:
		c.dismiss(l, why)
	case x.caller == nil:
		c.event(Event{Kind: PeerRedirected, Link: l.id, Node: x.node, Addr: f.Addr})
		x.bye = &wire.Bye{Reason: wire.Busy, Alternates: c.overlay.Alternates(x.node)}
	case at.MaxSeq > 0 && uint64(at.MaxSeq) <= c.store.Log.Last:
		interval := c.cfg.Timers.Interval
		x.sentTo = uint64(at.MaxSeq)
		x.searchedTo = x.sentTo
		x.claimed = min(at.Claimed, x.sentTo)
		x.until = c.now.Mono + interval*3/4 + c.rng.Int64N(interval/2+1)
		c.hurry()
	}
}

// hurry ends the wait of the exchange that has waited longest, if more wait than there are places:
// nodes that want to link need the room.
func (c *Core) hurry() {
	var first *link
	waiting := 0
	for _, l := range c.links.all {
		if x := l.exchange; l.phase == calling && x.bye == nil && x.until > c.now.Mono {
			if waiting++; first == nil {
				first = l
			}
		}
	}
	if waiting > c.cfg.MaxPeers {
		first.exchange.until = c.now.Mono
	}
}

// placesOf returns up to where a caller has got everything from this node in this life, zero if
// nowhere, and the same for other nodes, the latest first. The answer hands those back: behind a
// load balancer, each request of a caller may reach another node.
func (c *Core) placesOf(x *wire.Exchange) (own wire.Place, elsewhere []wire.Place) {
	if x.MaxSeq <= 0 {
		return own, nil // first contact, whatever else is said
	}
	at := x.Cursor
	all := append([]wire.Place{{NodeID: at.NodeID, Incarnation: at.Incarnation, MaxSeq: x.MaxSeq, Claimed: at.Claimed}}, at.Elsewhere...)
	for _, p := range all {
		same := func(q wire.Place) bool {
			return q.NodeID == p.NodeID && (p.NodeID != 0 || q.Incarnation == p.Incarnation)
		}
		switch {
		case p.NodeID == c.node && p.Incarnation == c.inc:
			own = p
		case p.MaxSeq <= 0 || p.NodeID == c.node && c.node != 0 || slices.ContainsFunc(elsewhere, same) || len(elsewhere) == wire.MaxPlaces:
		default:
			elsewhere = append(elsewhere, p)
		}
	}
	return own, elsewhere
}

// turnDown returns the reason to refuse a request unread, 0 if there is none.
func (c *Core) turnDown(x *exchange, f *wire.Frame) wire.Refusal {
	switch newest := c.store.LatestIncarnation(x.node); {
	case !c.sameCluster(f.Exchange.ClusterID):
		return wire.OtherCluster
	case c.left:
		return wire.Leaving
	case x.node != 0 && x.node == c.node, x.inc != 0 && newest > x.inc:
		return wire.DuplicateNode
	case slices.ContainsFunc(f.Infos, func(in wire.Info) bool { return in.Incarnation == 0 }),
		slices.ContainsFunc(f.Ranges, func(r wire.Range) bool { return r.Incarnation == 0 }),
		slices.ContainsFunc(f.Standins, func(s wire.Standin) bool { return s.Incarnation == 0 }):
		return wire.Misbehaved // nothing on this link has declared what a node ID stands for
	}
	return 0
}

// dismiss refuses a request.
func (c *Core) dismiss(l *link, why wire.Refusal) {
	x := l.exchange
	c.event(Event{Kind: PeerRefused, Link: l.id, Node: x.node, Refusal: why})
	x.bye = &wire.Bye{Reason: why}
	if why == wire.Leaving {
		x.bye.Alternates = c.overlay.Alternates(x.node)
	}
}
