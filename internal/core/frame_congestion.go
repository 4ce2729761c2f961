package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An origin's writes are sent in order, so on a congested link a heartbeat entry or a descriptor could wait behind
// megabytes of bulk data until it expires. Once a link has been congested for a while, the writer therefore sends an
// express frame between any two bulk frames or fragments. It carries copies of the urgent records in the backlog.
// They complete no range, so the receiver stores them out of order, and they are sent again in their turn.

// congestion is the state of a link that cannot keep up with its queue. It is part of the outbox.
type congestion struct {
	since     int64              // monotonic time since which the link has had a backlog, or 0
	sortedAt  int64              // monotonic time at which the queue was last searched for urgent records
	bulkDue   bool               // the last frame was an express frame, so bulk data is next
	writesDue bool               // the last regular frame had only control messages, so writes are next
	urgent    []*Record          // records for the next express frame
	adverts   []wire.Advert      // adverts for the next express frame
	scanned   map[*origin]uint64 // for each queued origin, the sequence number up to which it was searched for urgent records
}

// frameBuilt updates the state after a regular frame. backlog reports whether data remains to be sent after it.
func (g *congestion) frameBuilt(now int64, backlog bool) {
	if !backlog {
		g.since, g.adverts = 0, nil
	} else if g.since == 0 {
		g.since = max(now, 1)
	}
}

// isCongested reports whether l has had a backlog for longer than a fast link would.
func (e *env) isCongested(l *link) bool {
	since := l.out.congestion.since
	return since != 0 && e.now.Mono-since >= e.pingInterval(l)/congestedParts
}

// takeControlTurn reports whether the next regular frame is reserved for control messages, such as grafts. They
// normally fill the space that the writes leave, but on a link with a backlog the writes leave none. A graft could
// then wait for the whole backlog, while the node has already pruned its former parent.
func (b *outbox) takeControlTurn(now int64) bool {
	g := &b.congestion
	isWaiting := len(b.prunes)+len(b.grafts)+len(b.requests) > 0 || b.advertAt != 0 && now >= b.advertAt || b.marks.pending
	g.writesDue = !g.writesDue && b.hasBacklog() && isWaiting
	return g.writesDue
}

// advertise tells the peer in the next express frame that the writes of o are on their way. The peer then waits for
// them however long they take, and knows how far behind it is. It reports false if the queue is full.
func (g *congestion) advertise(o *origin) bool {
	if len(g.adverts) >= maxUrgent || o.Covered == 0 {
		return false
	}
	g.adverts = append(g.adverts, wire.Advert{NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, To: o.Covered, Hops: o.hops})
	return true
}

// queueUrgent queues rec for the next express frame, unless the queue is full.
func (g *congestion) queueUrgent(rec *Record) {
	if len(g.urgent) < maxUrgent {
		g.urgent = append(g.urgent, rec)
	}
}

// isRefresh reports whether rec renews a small entry that has a TTL, as an application's heartbeat does.
func isRefresh(rec *Record) bool {
	return rec.State == wire.Live && rec.Again && rec.TTL() != 0 && len(rec.Key())+len(rec.Value()) <= smallBacklog
}

// isMembership reports whether rec is a live entry of the protocol itself, such as a descriptor or a suspicion.
func isMembership(rec *Record) bool {
	return rec.State == wire.Live && len(rec.Value()) <= normalFragment && syskeys.IsReserved(rec.Key())
}

// express builds an express frame if one is due, and reports whether it did.
//
// The frame may overtake a fragmented one that declares origins, so it spells out every incarnation.
func (f *frameBuilder) express() bool {
	l, g := f.l, &f.l.out.congestion
	inFrame := l.out.fragments.pending()
	if !l.out.hasBacklog() {
		g.since = 0
	}
	if g.since == 0 && len(g.urgent) == 0 || g.since != 0 && g.bulkDue || !l.hs.caps.Has(wire.CapInterleave) {
		g.bulkDue = false
		return false
	}
	if f.w.isCongested(l) {
		f.prioritize(inFrame)
	}
	done := 0
	for _, rec := range g.urgent {
		if len(f.b) > 0 && len(f.b)+rec.Size() > min(f.limit, f.w.fragmentSize(l))/2 {
			break
		}
		done++
		if f.w.liveInfo(rec.Key()) == rec && !f.keys[rec.Key()] && !f.mustWithhold(rec) {
			f.addKey(rec.Key())
			body := rec.Body()
			f.w.infosSent++
			f.b = wire.AppendClaimingInfo(f.b, &body, rec.Incarnation, rec.Hops+1, max(0, f.w.now.Mono-rec.Born), 0, false)
		}
	}
	g.urgent = slices.Delete(g.urgent, 0, done)
	n := min(len(g.adverts), smallFragment/advertSize)
	f.b = wire.AppendAdverts(f.b, g.adverts[:n]...)
	g.adverts = g.adverts[n:]
	// A response to a ping may overtake a long frame, or the peer's requests would pile up. A request must not,
	// because its response confirms everything sent before it.
	if i := slices.IndexFunc(l.out.pings, func(p wire.Ping) bool { return !p.Ask }); i >= 0 && inFrame {
		f.b = wire.AppendPing(f.b, l.out.pings[i])
		l.out.pings = slices.Delete(l.out.pings, i, i+1)
	}
	if len(f.b) == 0 {
		return false
	}
	// Queued membership entries all go first, but other records alternate with bulk data.
	g.bulkDue = len(g.urgent) == 0 || !isMembership(g.urgent[0])
	f.full = true // an express frame does not count against the rate limit
	return true
}

// prioritize moves the origins with a small backlog to the front of the queue, and collects the urgent records of
// the others. inFrame reports that a fragmented frame is in progress. If that frame takes long, it holds up the whole
// queue, so small backlogs need express copies too.
func (f *frameBuilder) prioritize(inFrame bool) {
	l, g := f.l, &f.l.out.congestion
	if inFrame && f.w.now.Mono-g.sortedAt < f.w.pingInterval(l)/congestedParts {
		return
	}
	g.sortedAt = f.w.now.Mono
	var large []*origin
	small := l.out.pushes[:0]
	for _, o := range l.out.pushes {
		if f.isSmall(o) {
			small = append(small, o)
		} else {
			large = append(large, o)
		}
	}
	l.out.pushes = append(small, large...)
	if inFrame {
		large = l.out.pushes
	}
	if len(g.urgent) == 0 {
		for _, o := range large {
			f.collectUrgent(o, refreshBytes/len(large))
		}
	}
}

// isSmall reports whether the writes of o that the peer is missing take at most smallBacklog bytes.
func (f *frameBuilder) isSmall(o *origin) bool {
	size := 0
	for _, w := range o.After(f.l.of(o).known) {
		if w.IsLast(o.Origin) {
			size += w.Key.Record.Size()
			if size > smallBacklog {
				return false
			}
		}
	}
	return true
}

// collectUrgent queues the membership entries in the backlog of o, and refreshed entries until they exceed budget
// bytes. It continues where the previous call stopped, so each write is examined once.
func (f *frameBuilder) collectUrgent(o *origin, budget int) {
	l, g := f.l, &f.l.out.congestion
	p := l.of(o)
	if p.advertised() < o.Covered && g.advertise(o) {
		p.setAdvertised(o.Covered)
	}
	seq := max(g.scanned[o], p.known, l.partial[o].seq)
	for _, w := range o.After(seq) {
		if budget < 0 || len(g.urgent) >= maxUrgent {
			break
		}
		seq = w.Seq
		if rec := w.Key.Record; w.IsLast(o.Origin) && rec.Seq == w.Seq && o.Wrote(w.Key) {
			if isMembership(rec) {
				g.queueUrgent(rec)
			} else if isRefresh(rec) {
				g.queueUrgent(rec)
				budget -= rec.Size()
			}
		}
	}
	if g.scanned == nil {
		g.scanned = map[*origin]uint64{}
	}
	g.scanned[o] = seq
}

// forwardUrgent passes an urgent entry that has just arrived out of order on to this node's children in the tree of
// o. They would otherwise get it only after this node has received all earlier writes of o. from is the link over
// which the entry arrived.
func (t *trees) forwardUrgent(from *link, o *origin, in *wire.Info) {
	if in.TTL == 0 && !syskeys.IsReserved(in.Key()) {
		return // saves a lookup for bulk data
	}
	k := t.store.Key(in.Key())
	if k == nil || !o.Wrote(k) || k.Record.Seq != in.Seq || k.Record.From != from.id || k.Record.Taken != t.now.Mono {
		return // the entry is not new
	}
	if !isRefresh(k.Record) && !isMembership(k.Record) {
		return
	}
	for _, l := range t.links.all {
		if l != from && l.Up && l.hs.caps.Has(wire.CapInterleave) && l.of(o).mode() == wire.Eager {
			l.out.congestion.queueUrgent(k.Record)
			t.links.wake(l)
		}
	}
}
