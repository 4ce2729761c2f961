package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// exchange is the state of a unary exchange: a link whose first frame is a request, and whose last
// one is the answer. Places are numbers in the changelog.
type exchange struct {
	node, inc  uint64
	caller     *overlay.Caller // nil: there is no room for the caller
	sentTo     uint64          // place up to which the caller lacks nothing
	claimed    uint64          // place up to which the caller was told what it covers
	searchedTo uint64          // place up to which nothing is worth an answer
	until      int64           // Mono at which the request is answered in any case
	bye        *wire.Bye       // the answer, if the caller is refused or sent elsewhere
	elsewhere  []wire.Place    // places of the caller on other nodes
}

// exchangeIn handles a request. flush writes the answer. What the request brings is stored even if
// the caller gets no place.
func (c *Core) exchangeIn(l *link, f *wire.Frame) {
	x := &exchange{node: f.NodeID, inc: f.Exchange.Incarnation}
	l.enter(unary)
	l.exchange = x
	c.links.wake(l)
	if why := cmp.Or(l.hs.rejection, c.checkRequest(x, f)); why != 0 {
		c.refuseRequest(l, why)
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
	why := c.readDeltas(l, f)
	c.store.Log.Via = 0
	var at wire.Place
	at, x.elsewhere = c.cursorsOf(f.Exchange)
	switch {
	case why != 0:
		c.refuseRequest(l, why)
	case x.caller == nil:
		c.event(Event{Kind: PeerRedirected, Link: l.id, Node: x.node, Addr: f.Addr})
		x.bye = &wire.Bye{Reason: wire.Busy, Alternates: c.overlay.Alternates(x.node)}
	case at.MaxSeq > 0 && uint64(at.MaxSeq) <= c.store.Log.Last:
		interval := c.cfg.Timers.Interval
		x.sentTo = uint64(at.MaxSeq)
		x.searchedTo = x.sentTo
		x.claimed = min(at.Claimed, x.sentTo)
		x.until = c.now.Mono + interval*3/4 + c.rng.Int64N(interval/2+1)
		c.answerOldest()
	}
}

// hurry ends the wait of the exchange that has waited longest, if more wait than there are places:
// nodes that want to link need the room.
func (c *Core) answerOldest() {
	var first *link
	waiting := 0
	for _, l := range c.links.all {
		if x := l.exchange; l.phase == unary && x.bye == nil && x.until > c.now.Mono {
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
func (c *Core) cursorsOf(x *wire.Exchange) (own wire.Place, elsewhere []wire.Place) {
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
func (c *Core) checkRequest(x *exchange, f *wire.Frame) wire.Refusal {
	switch newest := c.store.LatestIncarnation(x.node); {
	case !c.sameCluster(f.Exchange.ClusterID):
		return wire.OtherCluster
	case c.state.hasLeft():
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
func (c *Core) refuseRequest(l *link, why wire.Refusal) {
	x := l.exchange
	c.event(Event{Kind: PeerRefused, Link: l.id, Node: x.node, Refusal: why})
	x.bye = &wire.Bye{Reason: why}
	if why == wire.Leaving {
		x.bye.Alternates = c.overlay.Alternates(x.node)
	}
}

// exchange writes the answer if something is new, or if the caller has waited long enough. It
// reports whether it has.
func (f *frameBuilder) exchange() bool {
	w, l := f.w, f.l
	x := l.exchange
	answer := wire.Exchange{ClusterID: w.cluster}
	if x.bye == nil {
		if w.now.Mono < x.until && !x.hasNews(&w.store.Log) {
			return false
		}
		has, complete := f.changes(x)
		if complete {
			f.claims(x)
		}
		answer.MaxSeq = int64(has)
		answer.Cursor = wire.Cursor{NodeID: w.node, Incarnation: w.inc, Claimed: x.claimed, Elsewhere: x.elsewhere}
	} else if len(x.bye.Alternates) > 0 {
		f.b = wire.AppendAlternate(f.b, x.bye.Alternates[0].Addr)
	}
	f.b = wire.AppendExchange(f.b, w.node, w.cfg.Addr, &answer)
	if x.bye != nil {
		f.b = wire.AppendBye(f.b, *x.bye)
	}
	f.full = false
	l.closeBy(w.now.Mono+w.cfg.Timers.Ping, parting) // the transport ends it before
	return true
}

// lacks reports whether something new has come for the caller. It looks at each entry once, since a
// request may wait through many steps.
func (x *exchange) hasNews(log *store.Changelog) bool {
	for _, e := range log.After(x.searchedTo) {
		if e.Key != nil && e.IsLast() && !x.knows(&e) {
			return true
		}
		x.searchedTo = e.Seq
	}
	return false
}

// news writes the changelog entries that the caller lacks, as far as the frame has room. It returns
// the number of the last entry that the caller has now, and whether the caller lacks no other.
func (f *frameBuilder) changes(x *exchange) (has uint64, complete bool) {
	log := &f.w.store.Log
	has = x.sentTo
	for _, e := range log.After(x.sentTo) {
		if e.Key != nil && e.IsLast() {
			before, entries := len(f.b), f.entries
			if !x.knows(&e) {
				f.unaryInfo(e.Key.Record)
			}
			f.writers(e.Key)
			if before > 0 && len(f.b) > f.limit {
				f.b, f.entries = f.b[:before], entries
				return has, false
			}
		}
		has = e.Seq
	}
	return log.Last, true
}

// knows reports whether the caller has written or brought the record of an entry, or is not to have it.
func (x *exchange) knows(e *store.Entry) bool {
	rec := e.Key.Record
	if rec.IsStored() {
		return true
	}
	own := x.inc != 0 && rec.Node == x.node && rec.Incarnation == x.inc
	return own || e.Via != 0 && x.caller != nil && e.Via == x.caller.ID
}

// public writes an info for a caller, which counts no ages: with the time at which it expires.
func (f *frameBuilder) unaryInfo(rec *Record) {
	f.entries++
	now, body := f.w.now, f.w.bodyOf(rec)
	expires := int64(0)
	left := rec.Expires() - now.Mono
	if body.State == wire.Live && rec.Expires() != never && left <= never-now.Wall {
		expires = now.Wall + left // Past the year 2262 it has no stamp, as if it were for ever.
	}
	f.b = wire.AppendPublicInfo(f.b, body, rec.Incarnation, rec.Hops+1, max(0, now.Mono-rec.Born), expires)
}

// writers writes who else has written the key, as far as the frame has room: for tens of thousands.
func (f *frameBuilder) writers(k *store.Key) {
	const others = 4 << 10 // bytes of what is in a frame besides
	for index, seq := range k.Writers() {
		if len(f.b)+len(k.Name())+others >= f.w.cfg.Limits.Frame {
			return
		}
		o := f.w.store.Copied(index)
		if seq == k.Record.Seq && o.Wrote(k) {
			continue
		}
		f.b = wire.AppendStandin(f.b, wire.Standin{
			Key: k.Name(), NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, Seq: seq, Keep: k.ShutsOutOlderFor(f.w.now.Mono),
		})
	}
}

// claims writes up to where the caller covers each origin that has moved since it was told last.
func (f *frameBuilder) claims(x *exchange) {
	log := &f.w.store.Log
	for _, e := range log.After(x.claimed) {
		if o := e.Origin; o != nil && e.IsLast() {
			if f.isFull() {
				return
			}
			f.b = wire.AppendRange(f.b, wire.Range{NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, To: o.Covered})
		}
		x.claimed = e.Seq
	}
	x.claimed = log.Last
}
