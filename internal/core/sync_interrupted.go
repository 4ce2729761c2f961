package core

import (
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node that finds no node to catch up from concludes that the cluster is new or gone. A node that has lost its link in
// the middle of catching up looks the same, but it knows better, and its peer is probably still running: a node that is
// short of CPU time loses links, fails to dial, and suspects healthy members. The node therefore remembers what it was
// missing when the link closed, and draws no such conclusion until it has that data or lostPeerTimeout has passed.

// lostPeers is what a node that is not ready remembers of the peers that it has lost. It is part of catchUp. In each
// claim, heardAt is the time at which the link closed.
type lostPeers struct {
	// marks has the high-water marks of those peers that the node had not reached.
	marks map[store.OriginID]claim
	// ahead is the last of those peers that may have had more data than its marks show, or the zero value. A link can
	// close before any mark has arrived.
	ahead claim
}

// linkLost is called when l no longer carries gossip.
func (u *catchUp) linkLost(l *link) {
	u.sawPeer()
	if u.phase.isReady() || l.IsLeaf {
		return
	}
	lost := claim{node: l.Node, inc: l.hs.inc, heardAt: u.now.Mono}
	if u.mayBeAhead(l) {
		u.lost.ahead = lost
	}
	// order: irrelevant, because every element is visited
	maps.DeleteFunc(u.lost.marks, func(id store.OriginID, c claim) bool { return !u.awaitsMark(id, c) })
	for _, o := range u.store.Origins() {
		if o.IsDropped() {
			continue
		}
		lost.to = l.at(o.Slot).known
		if lost.to > o.Covered && lost.to >= u.lost.marks[o.ID].to && !l.hasSentAll(o, lost.to) {
			if u.lost.marks == nil {
				u.lost.marks = map[store.OriginID]claim{}
			}
			u.lost.marks[o.ID] = lost
		}
	}
}

// A fetch follows this node's grafts of one origin on one link, to find out whether the peer has sent all that it holds.
//
// That matters if the peer is full. Its high-water mark includes the writes that it has dropped, so it completes no range,
// and the mark may be out of reach for good. The mark is then no reason to wait for the peer once its link has closed.
type fetch struct {
	// to is the peer's mark at the first graft or prune. A later mark proves nothing, because a full peer that has sent a
	// part of a range ignores further grafts of it; see Core.readTreeControl.
	to        uint64
	lastPing  uint64 // the value of pings.last when the latest graft or prune was sent
	isPending bool   // the latest was a graft, so no prune has canceled the push
	isDone    bool   // the peer has sent all that it holds up to the mark
}

// treeControlSent is called when a graft of o, or else a prune, is written to a frame for l. A ping accompanies a graft to a
// full peer, because the peer does not respond to the graft if it has nothing to send.
func (u *catchUp) treeControlSent(l *link, o *origin, isGraft bool) {
	s := &l.catchUp
	if u.phase.isReady() || l.of(o).known <= o.Covered {
		return
	}
	if s.fetches == nil {
		s.fetches = map[*store.Origin]fetch{}
	}
	x, ok := s.fetches[o.Origin]
	if !ok {
		x.to = l.of(o).known
	}
	x.lastPing, x.isPending = u.pings.last, isGraft
	s.fetches[o.Origin] = x
	if isGraft && l.drain.isFull && !x.isDone {
		u.pings.poll(l)
	}
}

// responseIn completes the fetches that preceded the ping to which f responds. Queued writes take precedence in a frame, so
// a response without any shows that the peer has none left, unless it has overtaken bulk data.
func (u *catchUp) responseIn(l *link, f *wire.Frame) {
	if f.Ping.Ask || len(f.Infos)+len(f.Standins)+len(f.Withheld) > 0 || u.isReceiving(l) {
		return
	}
	for o, x := range l.catchUp.fetches { // order: irrelevant, because every element is visited
		if x.isPending && x.lastPing < f.Ping.ID {
			x.isDone = true
			l.catchUp.fetches[o] = x
		}
	}
}

// hasSentAll reports whether the peer of l is full, and has sent all that it holds of the writes of o up to the given mark.
func (l *link) hasSentAll(o *store.Origin, mark uint64) bool {
	x := l.catchUp.fetches[o]
	return l.drain.isFull && x.isDone && x.to >= mark
}

// mayBeAhead reports whether this node may have been catching up from the peer of l, which has just closed.
func (u *catchUp) mayBeAhead(l *link) bool {
	switch s := &l.catchUp; {
	case s.syncedAt != 0:
		return false
	case s.heardAt != 0:
		// A ready peer that is still republishing reports a ready node at one hop; see announced.
		return s.peer.toReady == 0 || s.peer.toCaughtUp == 0 && (s.peer.toReady == 1 || !u.phase.isCaughtUp())
	}
	// The peer's first ping may have been queued behind its data. But the nodes of a new cluster close many surplus and
	// duplicate links at that stage, which must not delay them.
	if l.shed || l.in.bulkAt != 0 {
		return !l.shed
	}
	// The link has carried neither. A peer that closes it promptly has refused this node after the handshake, as a bridge to
	// memberlist does. Otherwise slowness may be the cause, but only once, so that such links cannot delay the node forever.
	isSlow := u.runningLate() || !u.isRecent(l.UpAt)
	return isSlow && !u.overlay.HasPeers() && u.lost.ahead.heardAt == 0
}

// forget discards what the node remembers of the given peer, with which it is now in sync.
func (p *lostPeers) forget(node uint64) {
	// order: irrelevant, because every element is visited
	maps.DeleteFunc(p.marks, func(_ store.OriginID, c claim) bool { return c.node == node })
	if p.ahead.node == node {
		p.ahead = claim{}
	}
}

// extendTimeouts postpones the end of the wait by d nanoseconds, a period in which this process was not running.
func (p *lostPeers) extendTimeouts(d int64) {
	if p.ahead.heardAt != 0 {
		p.ahead.heardAt += d
	}
	for id, c := range p.marks { // order: irrelevant, because every element is visited
		c.heardAt += d
		p.marks[id] = c
	}
}

// awaitsPeer reports whether the node still expects the peer that made c to return.
func (u *catchUp) awaitsPeer(c claim) bool {
	return c.heardAt != 0 && u.now.Mono-c.heardAt < lostPeerTimeout
}

// awaitsMark reports whether the node still waits for the writes of the given origin that a lost peer has claimed in c.
func (u *catchUp) awaitsMark(id store.OriginID, c claim) bool {
	o := u.store.Origin(id.Node, id.Incarnation)
	return u.awaitsPeer(c) && (o == nil || o.Covered < c.to)
}

// lacksLostWrites reports whether the node waits for writes that a lost peer had. If onlyLive is true, it ignores the
// peers that have left, restarted or are suspected.
func (u *catchUp) lacksLostWrites(onlyLive bool) bool {
	for id, c := range u.lost.marks { // order: irrelevant, because the result is a disjunction
		m, isMember := u.overlay.Member(c.node)
		isLive := isMember && !m.IsLost && u.store.LatestIncarnation(c.node) <= c.inc
		if u.awaitsMark(id, c) && (isLive || !onlyLive) {
			return true
		}
	}
	return false
}

// isInterrupted reports whether the node must not conclude that there is no node to catch up from.
func (u *catchUp) isInterrupted() bool {
	return !u.phase.isReady() && (u.awaitsPeer(u.lost.ahead) || u.lacksLostWrites(false))
}

// IsInterrupted reports whether the node has recently lost a peer from which it was catching up, and still waits for that
// peer's data. A node that has a ready peer waits only as far as catchUp.syncedWith requires. If its ready peers are full, it
// searches the other members instead of waiting; see catchUp.joinFullCluster.
func (c *Core) IsInterrupted() bool {
	u := &c.catchUp
	hasPeer := func(is func(distances) bool) bool {
		return slices.ContainsFunc(c.links.all, func(l *link) bool {
			return l.phase == linked && !l.IsLeaf && l.catchUp.heardAt != 0 && is(l.catchUp.peer)
		})
	}
	if hasPeer(distances.isComplete) {
		return !u.phase.isReady() && u.lacksLostWrites(true)
	}
	return u.isInterrupted() && !hasPeer(func(d distances) bool { return d.toReady == 0 })
}
