package core

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// handshake is what a link knows of its peer by its Hello.
type handshake struct {
	helloBy   int64         // Mono until which the peer has to send its Hello; never: it has
	dial      *overlay.Dial // the dial that led to this link; nil once the peer has answered the Hello
	inc       uint64        // the peer's incarnation
	cluster   string        // the peer's cluster ID; "": it has none yet
	unwelcome wire.Refusal  // why the driver refuses the node that the last frame introduced; 0: it does not
	maxFrame  int           // size of the largest frame that the peer takes, in bytes; 0: the peer does not say
	ranked    bool          // the peer says its rank, see duplicates: older releases do not
	retains   bool          // the peer speaks version 2, see maxVersion
}

// introduce copies from the Hello of the peer what the link has to remember.
func (l *link) introduce(f *wire.Frame) {
	h := f.Hello
	l.Node, l.inc, l.Instance = f.NodeID, h.Incarnation, h.Instance
	l.Addr, l.IsLeaf, l.cluster, l.ranked = f.Addr, l.isLeaf(f), h.ClusterID, h.Rank != 0
	l.helloBy, l.maxFrame, l.retains = never, h.Limits.Frame, h.MaxVersion >= 2
}

// isLeaf reports whether the peer is a leaf, by its Hello. A peer that this node has dialled is
// none: it may have other links.
func (l *link) isLeaf(f *wire.Frame) bool {
	return !l.IsDialed && (f.Hello.Leaf || f.NodeID == 0)
}

// helloIn handles a Hello: a question, an answer, or news of a linked peer.
func (c *Core) helloIn(l *link, f *wire.Frame) {
	h := f.Hello
	switch {
	case l.Up:
		c.announced(l, f)
	case l.IsDialed && h.Verdict != wire.Asked:
		c.helloAnswered(l, f)
	case !l.IsDialed && h.Verdict == wire.Asked:
		c.answerHello(l, f)
	default:
		c.refuse(l, wire.Misbehaved)
	}
}

// answerHello answers the Hello of a peer that has dialled this node: it admits, redirects or
// refuses.
func (c *Core) answerHello(l *link, f *wire.Frame) {
	h := f.Hello
	l.Reason = h.Reason
	l.introduce(f)
	c.suspicions.heardFrom(l.Node)
	answer := &wire.Hello{Reason: h.Reason}
	answer.Verdict, answer.Refusal = c.judge(l, f)
	answer.KnownIncarnation = c.store.LatestIncarnation(l.Node)
	l.hello = answer
	c.links.wake(l)
	switch answer.Verdict {
	case wire.Admitted:
		same := h.Digest == c.store.Digest()
		c.admit(l)
		c.clock.record(l, h.Wall, 0)
		if h.Reason == wire.Join {
			l.Joined, l.bulk = true, true
		} else if same {
			c.sync.equal(l)
		}
		return
	case wire.Redirected:
		answer.Alternates = c.overlay.Alternates(l.Node)
		c.event(Event{Kind: PeerRedirected, Link: l.id, Node: l.Node, Addr: l.Addr})
	default:
		if h.Reason == wire.Probe {
			break // the peer wanted nothing else
		}
		c.event(Event{Kind: PeerRefused, Link: l.id, Node: l.Node, Addr: l.Addr, Refusal: answer.Refusal, Reason: h.Reason, Cluster: l.cluster})
	}
	l.endBy(c.now.Mono+c.cfg.Timers.Ping, parting) // the end that dialled closes first, if it is alive
}

// judge decides whether a link is admitted, by the Hello f.
func (c *Core) judge(l *link, f *wire.Frame) (wire.Verdict, wire.Refusal) {
	h := f.Hello
	switch why := c.unfit(l, f); {
	case c.left && (why == 0 || why == wire.DuplicateNode):
		return wire.Refused, wire.Leaving
	case why == wire.DuplicateNode:
		c.duplicates.encounter(l, h)
		return wire.Refused, why
	case why != 0:
		return wire.Refused, why
	}
	if c.store.LatestIncarnation(l.Node) > l.inc {
		return wire.Refused, wire.DuplicateNode
	}
	if h.Reason == wire.Probe {
		return wire.Refused, wire.Busy
	}
	if l.IsLeaf && h.Reason != wire.Join {
		return wire.Refused, wire.Misbehaved // a leaf only joins
	}
	old, wins := c.settle(l)
	if !wins || c.overlay.IsCrossing(l.Node, l.inc) {
		return wire.Refused, wire.DuplicateLink
	}
	if old != nil && h.Reason >= wire.Join && h.Reason <= wire.Near && (!old.IsDialed || c.overlay.Incoming() < c.cfg.MaxPeers) {
		return wire.Admitted, 0 // in its place
	}
	verdict, refusal, spare := c.overlay.HasRoom(l.Peer, h.Reason)
	c.partFromOne(spare)
	return verdict, refusal
}

// answered notes that the peer has answered the Hello of this node, and returns the dial that has led there.
func (c *Core) answered(l *link, isRefused bool) *overlay.Dial {
	d := l.dial
	l.dial = nil
	c.overlay.Answered(d, l.Peer, isRefused)
	c.overlay.End(d)
	return d
}

// helloAnswered handles the answer to the Hello of this node.
func (c *Core) helloAnswered(l *link, f *wire.Frame) {
	h := f.Hello
	l.introduce(f)
	c.pings.measured(l, c.now.Mono-l.lastSent)
	d := c.answered(l, h.Verdict == wire.Refused)
	d.IsSame = h.Digest == l.sentDigest
	c.catchUp.answeredAt = c.now.Mono
	c.suspicions.heardFrom(l.Node)
	switch {
	case h.Verdict == wire.Admitted || !c.sameCluster(h.ClusterID):
	case l.Node != 0 && l.Node == c.node && h.Refusal == wire.DuplicateNode:
		c.duplicates.encounter(l, h)
	case h.KnownIncarnation > c.inc:
		c.raise(h.KnownIncarnation)
	}
	since := l.since
	l.since = nil
	switch h.Verdict {
	case wire.Admitted:
		if why := c.unfit(l, f); why != 0 {
			c.overlay.Block(d.Addr, l.Node)
			c.refuse(l, why)
			c.overlay.Refused(d, l.Peer, why)
			return
		}
		if _, wins := c.settle(l); !wins {
			c.end(l, 0)
			return
		}
		c.admit(l)
		c.pings.rescale()
		c.clock.record(l, h.Wall, l.lastSent)
		switch {
		case l.Reason == wire.Join:
			c.joined(l)
		case h.Digest == l.sentDigest:
			c.sync.equalSince(l, since)
		case l.Reason == wire.Heal:
			l.marks.pending = true // two parts of the network have met
		default:
			l.compareAt = c.now.Mono + 4*c.cfg.Timers.Graft
		}
		if spare, is := c.overlay.TooManyDialed(); is {
			c.partFrom(cmp.Or(c.fewest(spare, c.treesOver), l))
		}
		if far := c.overlay.ReplacedBy(l.Peer); far != nil {
			c.partFrom(c.linkTo(far))
		}
	case wire.Redirected:
		c.event(Event{Kind: RedirectedUs, Link: l.id, Node: l.Node, Addr: d.Addr})
		c.end(l, 0)
		c.overlay.Redirected(d, h.Alternates)
	default:
		if d.Reason != wire.Probe || h.Refusal != wire.Busy {
			c.event(Event{Kind: PeerRefusedUs, Link: l.id, Node: l.Node, Addr: d.Addr, Refusal: h.Refusal, Cluster: l.cluster})
		}
		c.end(l, 0)
		c.overlay.Refused(d, l.Peer, h.Refusal)
	}
}

// admit brings l up: it carries infos from now on.
func (c *Core) admit(l *link) {
	if old, _ := c.settle(l); old != nil {
		c.replace(old, l)
	}
	l.enter(linked)
	l.UpAt, l.NodeAt = c.now.Mono, c.now.Mono
	c.sync.postponeComparison(l)
	c.duplicates.apart = false
	c.out.Links = true
	c.event(Event{Kind: LinkUp, Link: l.id, Node: l.Node, Addr: l.Addr})
	c.adoptCluster(l.cluster)
	if c.store.LatestIncarnation(l.Node) < l.inc {
		c.adoptedBy(l)
	}
	c.overlay.Admitted()
	c.sentinel.wake()
}

// adoptedBy adds the origin of the peer, so that an older incarnation of it is refused.
func (c *Core) adoptedBy(l *link) {
	if l.Node != 0 && l.inc != 0 {
		c.trees.origin(l.Node, l.inc)
	}
}

// joined handles that this node has joined through l.
func (c *Core) joined(l *link) {
	c.overlay.Joined(l.Peer)
	if c.trees.self != nil {
		if c.trees.self.Sponsor == 0 {
			c.trees.self.Sponsor = l.Node
		}
		p := l.of(c.trees.self)
		p.choose(wire.Eager)
		if c.trees.self.Covered > 0 {
			c.trees.push(l, c.trees.self, false)
		}
	}
	if l.bulk = l.foreign; !l.bulk {
		c.sync.pushAll(l) // the peer sends no marks, and lacks what came since the Hello
	}
	c.trees.graftOrphans(l)
}

// announced notes that a linked peer has got an ID, a newer incarnation or a cluster.
func (c *Core) announced(l *link, f *wire.Frame) {
	h := f.Hello
	why := c.unfit(l, f)
	switch {
	case h.Verdict != wire.Asked, l.Node != 0 && f.NodeID != l.Node, h.Incarnation < l.inc:
		why = wire.Misbehaved
	case why == wire.DuplicateNode:
		l.Addr = f.Addr
		c.duplicates.encounter(l, h)
	}
	if why != 0 {
		c.refuse(l, why)
		return
	}
	was := l.IsLeaf
	l.Node, l.inc, l.Addr, l.IsLeaf = f.NodeID, h.Incarnation, f.Addr, l.isLeaf(f)
	l.cluster, l.ranked = h.ClusterID, h.Rank != 0
	c.adoptCluster(l.cluster)
	c.suspicions.heardFrom(l.Node)
	c.adoptedBy(l)
	c.out.Links = true
	switch other, wins := c.settle(l); {
	case !wins:
		c.replace(l, other)
	case other != nil:
		c.replace(other, l)
	}
	if !l.Up {
		return
	}
	if was && !l.IsLeaf {
		c.sentinel.wake()
		c.partFromOne(c.overlay.Grown(l.Peer))
	}
}

// settle decides which link stays if two nodes have two: that of the newer incarnation, else the
// one that the lower ID has dialled, else the newer one, since its dialler knows that the older is
// gone. So both ends agree without a message. It returns the other link, if there is one, and
// whether l wins.
func (c *Core) settle(l *link) (other *link, wins bool) {
	for _, x := range c.links.all {
		if x == l || !x.Up || !x.IsSame(l.Peer) {
			continue
		}
		if l.inc != x.inc {
			return x, l.inc > x.inc
		}
		lower := c.node < l.Node
		if c.node == 0 || l.Node == 0 {
			lower = c.cfg.Instance < l.Instance
		}
		return x, l.IsDialed == lower || x.IsDialed != lower
	}
	return nil, true
}

// replace ends the link of a pair that lost against l. If another process has begun with the ID of
// the old link's peer, the old one may be alive: then its link stays, as far as there is room. A
// process of a release that does not settle who keeps an ID is told instead that it has lost its
// place.
func (c *Core) replace(old, l *link) {
	if old.inc >= l.inc || old.Node == 0 {
		c.end(old, 0)
		return
	}
	if old.ranked && old.Instance != l.Instance && (l.Up || l.IsDialed || c.overlay.Incoming() < c.cfg.MaxPeers) {
		c.challenge(old)
		return
	}
	c.sayBye(old, wire.DuplicateNode, Replaced)
}

// challenge gives the peer of l a ping period to show that it is alive, and has other peers push
// what came over l.
func (c *Core) challenge(l *link) {
	l.lastRecv = min(l.lastRecv, c.now.Mono-(silentPings-1)*c.cfg.Timers.Ping)
	if len(l.pings) == 0 {
		c.pings.check(l)
	}
	c.links.wake(l)
	c.trees.parentLost(l)
}

// unfit returns why the node that f introduces is none that this node may link to, 0 if it is one.
func (c *Core) unfit(l *link, f *wire.Frame) wire.Refusal {
	switch h := f.Hello; {
	case h.MinVersion > maxVersion || h.MaxVersion < minVersion:
		return wire.Version
	case l.unwelcome != 0:
		return l.unwelcome
	case h.Instance == c.cfg.Instance:
		return wire.Self
	case !c.sameCluster(h.ClusterID):
		return wire.OtherCluster
	case f.NodeID != 0 && f.NodeID == c.node:
		return wire.DuplicateNode
	}
	return 0
}
