package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// frame handles a frame of a peer, section by section.
func (c *Core) readFrame(l *link, f *wire.Frame, rejection wire.Refusal) {
	c.duplicates.noticeSilence(l, f)
	l.received(c.now.Mono, rejection)
	if l.phase >= byeSent {
		return // this frame had been on its way
	}
	if l.exchange != nil {
		c.refuse(l, wire.Misbehaved)
		return
	}
	if f.Hello != nil {
		c.helloIn(l, f)
	}
	if l.phase >= byeSent { // by that Hello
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
	for _, take := range [...]func(*link, *wire.Frame) wire.Refusal{c.readDeltas, c.readTreeControl} {
		switch why := take(l, f); why {
		case 0:
		case undeclared:
			c.sync.resendMarks(l)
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
	case len(l.out.pings) >= maxPings:
		c.refuse(l, wire.Misbehaved)
	default:
		c.replicas.pingIn(l, p)
	}
	if f.Size == 0 && l.sync.commonDigest == c.store.Digest() {
		c.sync.postponeComparison(l) // the frame says that the peer has not changed since
	}
	if f.Bye != nil {
		c.byeIn(l, f.Bye.Reason)
	}
}

// inbound x
type inbound struct {
	origins map[uint64]*origin // x
	parts   partsIn
}

// dropOrigin x
func (in *inbound) dropOrigin(o *origin) {
	if in.origins[o.ID.Node] == o {
		delete(in.origins, o.ID.Node)
	}
}

// partsIn counts the frames of ranges that need several, as they come in.
type partsIn struct {
	last        uint64 // number of the last such frame
	consecutive uint64 // how many came up to that one without a gap
}

// take notes a frame, by its number.
func (p *partsIn) add(part uint64) {
	if part != p.last+1 {
		p.consecutive = 0
	}
	p.last = part
	p.consecutive++
}

// delta stores the infos of a frame, and then claims the ranges. It claims none if an info ends
// the link.
func (c *Core) readDeltas(l *link, f *wire.Frame) wire.Refusal {
	for i := range f.Infos {
		in := &f.Infos[i]
		o := c.resolve(l, in.Node, in.Incarnation)
		switch {
		case o == nil:
			return c.unresolved(in.Incarnation)
		case o == c.trees.self && in.Seq > o.Covered:
			return wire.DuplicateNode
		}
		c.apply(in, o, l)
	}
	for _, s := range f.Standins {
		o := c.resolve(l, s.NodeID, s.Incarnation)
		if o == nil {
			return c.unresolved(s.Incarnation)
		}
		if s.Seq == 0 {
			continue // writes are numbered from 1 on
		}
		k := c.defendStored(c.store.Key(s.Key), nil)
		if k == nil {
			if c.isFull(s.Key) && o != c.trees.self { // the record that stands there has passed
				c.store.AddLack(o.Origin, s.Seq)
			}
			continue
		}
		if s.Keep > 0 {
			k.ShutOutUntil = max(k.ShutOutUntil, store.After(c.now.Mono, s.Keep))
		}
		if o != c.trees.self {
			c.store.PutStandin(k, o.Origin, s.Seq)
		}
	}
	if f.Part != 0 { // a frame that has not come this far counts as lost
		l.in.parts.add(f.Part)
	}
	for i := range f.Infos {
		if r, ok := f.Infos[i].Claim(); ok {
			if why := c.readRange(l, r, f); why != 0 {
				return why
			}
		}
	}
	for _, r := range f.Ranges {
		if why := c.readRange(l, r, f); why != 0 {
			return why
		}
	}
	c.store.Tidy()
	return 0
}

// rangeClaimed handles a range of a frame.
func (c *Core) readRange(l *link, r wire.Range, f *wire.Frame) wire.Refusal {
	o := c.resolve(l, r.NodeID, r.Incarnation)
	switch {
	case o == nil:
		return c.unresolved(r.Incarnation)
	case o == c.trees.self && r.To > o.Covered:
		return wire.Misbehaved
	case l.exchange == nil:
		c.rangeIn(l, o, r, f)
	case r.Parts <= l.in.parts.consecutive:
		c.callerRange(o, r)
	}
	return 0
}

// rangeIn claims a range that came over l, and learns from it where the tree of o runs.
func (c *Core) rangeIn(l *link, o *origin, r wire.Range, f *wire.Frame) {
	p := l.of(o)
	p.raiseKnown(r.To)
	old, rested := o.Covered, c.isQuiet(o)
	whole := r.Parts <= l.in.parts.consecutive // else one of its frames was lost, and the range claims nothing
	if whole && c.store.FillLack(o.Origin, r.From, r.To) {
		c.relay.restartRound() // somebody has what this node lacks
	}
	switch {
	case whole && c.trees.claim(o, r.From, r.To):
		if r.Repair && rested {
			c.sync.foundGap(l)
		}
		if c.overlay.IsApart() && len(o.adverts) > 0 {
			defer c.trees.adoptFastest(o, slices.Clone(o.adverts))
		}
		waited := o.graftedAt != 0
		c.trees.arrived(o, old, !r.Repair && (o.pushedBy(l.id) || l.id == o.former))
		if o.parent != l.id && !(r.Repair && c.links.isUp(o.parent)) {
			old := o.parent
			c.trees.follow(l, o)
			waited = true
			if c.links.isUp(old) && old != o.secondParent {
				o.prefer(old)
			}
		}
		if waited && o.want == 0 {
			c.trees.withdraw(o)
		}
		o.orphan = false
		if o.parent == l.id {
			o.hopsSeq = max(o.hopsSeq, o.Covered) // the newest write may have lost its key, and has no hops then
		}
		if old == 0 {
			c.trees.initTree(o, l)
		}
		c.trees.published(o)
	case r.From > old, !whole && r.To > old:
		if o.pushedBy(l.id) {
			o.progress = 0 // the parent believes that this node has what lies between, and will not send it
		}
		c.trees.missing(l, o, r.To, unknownHops, c.trees.graftDelay(o, r.To), never)
	case o != c.trees.self && !c.links.isUp(o.parent):
		if p.mode() != wire.Eager { // else both ends push: the next update shows which is the parent
			c.trees.follow(l, o)
			o.orphan = false
		}
	case o == c.trees.self || !o.pushedBy(l.id) && !r.Repair:
		hops, ok := hopsOf(f, o, r.To)
		canBeSecond := ok && o != c.trees.self && c.trees.canBeSecond(l, o, hops)
		p.choose(wire.Lazy)
		if canBeSecond {
			o.secondParent = l.id // both ends have grafted each other, and this one has given way
			break
		}
		c.trees.prune(l, o, wire.Lazy)
		if ok && o != c.trees.self && hops <= o.hops+1 {
			o.prefer(l.id)
		}
	}
	if _, waits := p.pruning(); (waits || p.pruned()) && o.pushedBy(l.id) {
		c.trees.queueGraft(l, o) // its push has crossed the prune, which may wait for the link still, and was the first
	}
}

// hopsOf returns the hops of an info of o in a frame, by its number.
func hopsOf(f *wire.Frame, o *origin, seq uint64) (uint32, bool) {
	for i := range f.Infos {
		if in := &f.Infos[i]; in.Seq == seq && in.Node == o.ID.Node {
			return in.Hops, true
		}
	}
	return 0, false
}

// tree handles the adverts, prunes and grafts of a frame.
func (c *Core) readTreeControl(l *link, f *wire.Frame) wire.Refusal {
	said := wire.NoRefusal // of what is passed over
	if len(f.Infos)+len(f.Standins)+len(f.Ranges)+len(f.Adverts) > 0 {
		l.out.countFrame(-1)
	}
	for _, a := range f.Adverts {
		o := c.resolve(l, a.NodeID, a.Incarnation)
		if o == nil {
			if said = c.unresolved(a.Incarnation); said == undeclared {
				continue
			}
			return said
		}
		if o == c.trees.self && a.To > o.Covered {
			return wire.Misbehaved
		}
		c.trees.advertIn(l, o, a)
	}
	for _, p := range f.Prunes {
		if o := c.resolve(l, p.NodeID, p.Incarnation); o != nil {
			c.trees.pruneIn(l, o, p.Mode)
		}
	}
	if len(f.Prunes) > 0 {
		l.dropCanceled()
	}
	for _, g := range f.Grafts {
		o := c.resolve(l, g.NodeID, g.Incarnation)
		if o == nil {
			if said = c.unresolved(g.Incarnation); said == undeclared {
				continue
			}
			return said
		}
		p := l.of(o)
		if !o.Lacks(g.From) || p.known <= g.From { // else the peer has got all that this node does not lack
			c.resend(l, o, g.From)
		}
		if g.Mode == wire.Eager {
			c.trees.noParent(l, o) // it does not push any more, and is behind this node from now on
			p.choose(wire.Eager)
		}
	}
	return said
}

// resend pushes what o wrote behind from to a peer that has asked for it.
func (c *Core) resend(l *link, o *origin, from uint64) {
	p := l.of(o)
	// Else it is on its way: the link has just come up, or the answer is long.
	if from >= p.known || !l.isRepairing(o) && c.now.Mono-l.UpAt >= 4*c.overlay.Latency() {
		l.resetKnown(o, from)
	}
	if p.known < o.Covered {
		if c.isQuiet(o) {
			c.sync.foundGap(l)
		}
		c.trees.push(l, o, true)
	}
}

// callerRange claims a range of a caller. No peer can graft a caller, so this node publishes the
// origin as if it had written it.
func (c *Core) callerRange(o *origin, r wire.Range) {
	old := o.Covered
	if !c.trees.claim(o, r.From, r.To) {
		return
	}
	c.trees.arrived(o, old, false)
	if !c.links.isUp(o.parent) {
		o.parent, o.orphan = 0, false
	}
	if old == 0 {
		if o.Sponsor == 0 {
			o.Sponsor = c.node
		}
		c.trees.initTree(o, nil)
	}
	c.trees.published(o)
}

// resolve returns the origin that a section of a frame names, nil if nothing has declared it on l.
func (c *Core) resolve(l *link, node, inc uint64) *origin {
	if inc != 0 {
		return c.trees.origin(node, inc)
	}
	return l.in.origins[node]
}

// unresolved returns the reason why resolve has found no origin. If this node has as many as it
// can, it is Busy.
func (c *Core) unresolved(inc uint64) wire.Refusal {
	switch {
	case inc == 0:
		return undeclared
	case inc < maxIncarnation && c.store.Known() >= c.cfg.Limits.Origins:
		return wire.Busy
	}
	return wire.Misbehaved
}

// undeclared means that nothing on the link has declared the node ID of a section: the frame that
// did was lost. The node treats the section as lost, too. The link stays: a new one would have all
// origins to declare, and lose some of the declarations again.
const undeclared wire.Refusal = -1

// heardOf notes that a peer has named a life of a node. It may be a newer one of this node.
func (c *Core) heardOf(node, inc uint64) {
	if node == c.node && c.duplicates.heardOf(inc) {
		c.raiseIncarnation(inc)
	}
}

// declared notes which origin a node ID stands for on l. It returns false if there are too many
// origins.
func (c *Core) declared(l *link, d wire.Origin) bool {
	o := c.trees.origin(d.NodeID, d.Incarnation)
	if o == nil {
		return false
	}
	if o.Sponsor == 0 && o != c.trees.self {
		o.Sponsor = d.Sponsor
	}
	c.heardOf(d.NodeID, d.Incarnation)
	l.in.origins[d.NodeID] = o
	return true
}
