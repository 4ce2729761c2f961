package core

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// handshake is what a link knows of its peer by its Hello.
type handshakeState struct {
	deadline  int64         // Mono until which the peer has to send its Hello; never: it has
	dial      *overlay.Dial // the dial that led to this link; nil once the peer has answered the Hello
	inc       uint64        // the peer's incarnation
	cluster   string        // the peer's cluster ID; "": it has none yet
	rejection wire.Refusal  // why the driver refuses the node that the last frame introduced; 0: it does not
	maxFrame  int           // size of the largest frame that the peer takes, in bytes; 0: the peer does not say
	ranked    bool          // the peer says its rank, see duplicates: older releases do not
	retains   bool          // the peer speaks version 2, see maxVersion
}

// introduce copies from the Hello of the peer what the link has to remember.
func (l *link) introduce(f *wire.Frame) {
	h := f.Hello
	l.Node, l.hs.inc, l.Instance = f.NodeID, h.Incarnation, h.Instance
	l.Addr, l.IsLeaf, l.hs.cluster, l.hs.ranked = f.Addr, l.isLeaf(f), h.ClusterID, h.Rank != 0
	l.hs.deadline, l.hs.maxFrame, l.hs.retains = never, h.Limits.Frame, h.MaxVersion >= 2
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
		c.reintroduced(l, f)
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
	answer.Verdict, answer.Refusal = c.decideAdmission(l, f)
	answer.KnownIncarnation = c.store.LatestIncarnation(l.Node)
	l.out.queueHello(answer)
	c.links.wake(l)
	switch answer.Verdict {
	case wire.Admitted:
		same := h.Digest == c.store.Digest()
		c.admit(l)
		c.clock.record(l, h.Wall, 0)
		l.Joined = h.Reason == wire.Join
		c.sync.accepted(l, same)
		return
	case wire.Redirected:
		answer.Alternates = c.overlay.Alternates(l.Node)
		c.event(Event{Kind: PeerRedirected, Link: l.id, Node: l.Node, Addr: l.Addr})
	default:
		if h.Reason == wire.Probe {
			break // the peer wanted nothing else
		}
		c.event(Event{Kind: PeerRefused, Link: l.id, Node: l.Node, Addr: l.Addr, Refusal: answer.Refusal, Reason: h.Reason, Cluster: l.hs.cluster})
	}
	l.closeBy(c.now.Mono+c.cfg.Timers.Ping, parting) // the end that dialled closes first, if it is alive
}

// judge decides whether a link is admitted, by the Hello f.
func (c *Core) decideAdmission(l *link, f *wire.Frame) (wire.Verdict, wire.Refusal) {
	h := f.Hello
	switch why := c.checkPeer(l, f); {
	case c.state.hasLeft() && (why == 0 || why == wire.DuplicateNode):
		return wire.Refused, wire.Leaving
	case why == wire.DuplicateNode:
		c.duplicates.encounter(l, h)
		return wire.Refused, why
	case why != 0:
		return wire.Refused, why
	}
	if c.store.LatestIncarnation(l.Node) > l.hs.inc {
		return wire.Refused, wire.DuplicateNode
	}
	if h.Reason == wire.Probe {
		return wire.Refused, wire.Busy
	}
	if l.IsLeaf && h.Reason != wire.Join {
		return wire.Refused, wire.Misbehaved // a leaf only joins
	}
	old, wins := c.findDuplicateLink(l)
	if !wins || c.overlay.IsCrossing(l.Node, l.hs.inc) {
		return wire.Refused, wire.DuplicateLink
	}
	if old != nil && h.Reason >= wire.Join && h.Reason <= wire.Near && (!old.IsDialed || c.overlay.Incoming() < c.cfg.MaxPeers) {
		return wire.Admitted, 0 // in its place
	}
	verdict, refusal, spare := c.overlay.HasRoom(l.Peer, h.Reason)
	c.shedOneOf(spare)
	return verdict, refusal
}

// answered notes that the peer has answered the Hello of this node, and returns the dial that has led there.
func (c *Core) finishDial(l *link, isRefused bool) *overlay.Dial {
	d := l.hs.dial
	l.hs.dial = nil
	c.overlay.Answered(d, l.Peer, isRefused)
	c.overlay.End(d)
	return d
}

// helloAnswered handles the answer to the Hello of this node.
func (c *Core) helloAnswered(l *link, f *wire.Frame) {
	h := f.Hello
	l.introduce(f)
	c.pings.measured(l, c.now.Mono-l.out.lastSent)
	d := c.finishDial(l, h.Verdict == wire.Refused)
	d.IsSame = h.Digest == l.sync.helloDigest
	c.catchUp.sawPeer()
	c.suspicions.heardFrom(l.Node)
	switch {
	case h.Verdict == wire.Admitted || !c.sameCluster(h.ClusterID):
	case l.Node != 0 && l.Node == c.node && h.Refusal == wire.DuplicateNode:
		c.duplicates.encounter(l, h)
	case h.KnownIncarnation > c.inc:
		c.raiseIncarnation(h.KnownIncarnation)
	}
	switch h.Verdict {
	case wire.Admitted:
		if why := c.checkPeer(l, f); why != 0 {
			c.overlay.Block(d.Addr, l.Node)
			c.refuse(l, why)
			c.overlay.Refused(d, l.Peer, why)
			return
		}
		if _, wins := c.findDuplicateLink(l); !wins {
			c.closeLink(l, 0)
			return
		}
		c.admit(l)
		c.pings.rescale()
		c.clock.record(l, h.Wall, l.out.lastSent)
		if l.Reason == wire.Join {
			c.joined(l)
		}
		c.sync.dialed(l, h.Digest)
		if spare, is := c.overlay.TooManyDialed(); is {
			c.shedLink(cmp.Or(c.leastLoaded(spare, c.treesOver), l))
		}
		if far := c.overlay.ReplacedBy(l.Peer); far != nil {
			c.shedLink(c.linkTo(far))
		}
	case wire.Redirected:
		c.event(Event{Kind: RedirectedUs, Link: l.id, Node: l.Node, Addr: d.Addr})
		c.closeLink(l, 0)
		c.overlay.Redirected(d, h.Alternates)
	default:
		if d.Reason != wire.Probe || h.Refusal != wire.Busy {
			c.event(Event{Kind: PeerRefusedUs, Link: l.id, Node: l.Node, Addr: d.Addr, Refusal: h.Refusal, Cluster: l.hs.cluster})
		}
		c.closeLink(l, 0)
		c.overlay.Refused(d, l.Peer, h.Refusal)
	}
}

// admit brings l up: it carries infos from now on.
func (c *Core) admit(l *link) {
	if old, _ := c.findDuplicateLink(l); old != nil {
		c.replace(old, l)
	}
	l.enter(linked)
	l.UpAt, l.NodeAt = c.now.Mono, c.now.Mono
	c.sync.postponeComparison(l)
	c.duplicates.admitted()
	c.out.Links = true
	c.event(Event{Kind: LinkUp, Link: l.id, Node: l.Node, Addr: l.Addr})
	c.adoptCluster(l.hs.cluster)
	if c.store.LatestIncarnation(l.Node) < l.hs.inc {
		c.addPeerOrigin(l)
	}
	c.overlay.Admitted()
	c.sentinel.wake()
}

// adoptedBy adds the origin of the peer, so that an older incarnation of it is refused.
func (c *Core) addPeerOrigin(l *link) {
	if l.Node != 0 && l.hs.inc != 0 {
		c.trees.origin(l.Node, l.hs.inc)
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
}

// announced notes that a linked peer has got an ID, a newer incarnation or a cluster.
func (c *Core) reintroduced(l *link, f *wire.Frame) {
	h := f.Hello
	why := c.checkPeer(l, f)
	switch {
	case h.Verdict != wire.Asked, l.Node != 0 && f.NodeID != l.Node, h.Incarnation < l.hs.inc:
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
	l.Node, l.hs.inc, l.Addr, l.IsLeaf = f.NodeID, h.Incarnation, f.Addr, l.isLeaf(f)
	l.hs.cluster, l.hs.ranked = h.ClusterID, h.Rank != 0
	c.adoptCluster(l.hs.cluster)
	c.suspicions.heardFrom(l.Node)
	c.addPeerOrigin(l)
	c.out.Links = true
	switch other, wins := c.findDuplicateLink(l); {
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
		c.shedOneOf(c.overlay.Grown(l.Peer))
	}
}

// settle decides which link stays if two nodes have two: that of the newer incarnation, else the
// one that the lower ID has dialled, else the newer one, since its dialler knows that the older is
// gone. So both ends agree without a message. It returns the other link, if there is one, and
// whether l wins.
func (c *Core) findDuplicateLink(l *link) (other *link, wins bool) {
	for _, x := range c.links.all {
		if x == l || !x.Up || !x.IsSame(l.Peer) {
			continue
		}
		if l.hs.inc != x.hs.inc {
			return x, l.hs.inc > x.hs.inc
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
	if old.hs.inc >= l.hs.inc || old.Node == 0 {
		c.closeLink(old, 0)
		return
	}
	if old.hs.ranked && old.Instance != l.Instance && (l.Up || l.IsDialed || c.overlay.Incoming() < c.cfg.MaxPeers) {
		c.challenge(old)
		return
	}
	c.sayBye(old, wire.DuplicateNode, Replaced)
}

// challenge gives the peer of l a ping period to show that it is alive, and has other peers push
// what came over l.
func (c *Core) challenge(l *link) {
	l.lastRecv = min(l.lastRecv, c.now.Mono-(silentPings-1)*c.cfg.Timers.Ping)
	if len(l.out.pings) == 0 {
		c.pings.heartbeat(l)
	}
	c.links.wake(l)
	c.trees.parentLost(l)
}

// unfit returns why the node that f introduces is none that this node may link to, 0 if it is one.
func (c *Core) checkPeer(l *link, f *wire.Frame) wire.Refusal {
	switch h := f.Hello; {
	case h.MinVersion > maxVersion || h.MaxVersion < minVersion:
		return wire.Version
	case l.hs.rejection != 0:
		return l.hs.rejection
	case h.Instance == c.cfg.Instance:
		return wire.Self
	case !c.sameCluster(h.ClusterID):
		return wire.OtherCluster
	case f.NodeID != 0 && f.NodeID == c.node:
		return wire.DuplicateNode
	}
	return 0
}
