package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Lag describes how far a node is behind its peers. The zero value means that the node is keeping up.
type Lag struct {
	// Writes is the number of writes that peers are known to have and this node does not. It is 0 unless Since is
	// set or the node has not caught up. It is also 0 if differing digests are the only evidence of lag.
	Writes uint64
	// Since is the monotonic time at which the node fell behind, or 0 if it has not been behind for lagChecks.
	Since int64
	// Peer is the ID of a peer that has some of the oldest missing writes. It is 0 if Since is 0 or none is known.
	Peer uint64
	// Stalled reports that Since is set and that none of the missing data has arrived for lagChecks.
	Stalled bool
	// Dropped reports that Since is set, and that the node has caught up without writes that its full peers had dropped when it joined.
	Dropped bool
	// Expected reports that Since is set, and not only because of Dropped, so that some of the writes are still expected.
	Expected bool
}

// backlog determines whether this node is behind its peers. It only observes, and never affects the protocol.
//
// There are two kinds of evidence. Usually a peer names the missing writes, in an advert or a high-water mark.
// The trees forget that when the link closes, but the backlog does not, because links that keep timing out are a
// common cause of lag. If even the marks are too large to get through, only failedSyncs remains.
//
// Under steady writes, some write is always in flight, so the backlog measures in rounds. A round waits for the writes
// that were missing when it began. The node is behind from the first slow round until a fast one.
type backlog struct {
	*env
	gaps   map[*origin]gap // the origins with missing writes; at most Limits.Origins
	failed failedSyncs
	sender LinkID // the link whose frame is being processed
	report Lag    // the result of the last check

	// dropped has the marks that full peers advertised while this node was joining, and that it has not reached; see
	// checkDropped. The key is an ID because an origin of which no record has arrived is soon garbage-collected.
	dropped map[store.OriginID]uint64

	// The remaining fields are monotonic times.
	checkAt    int64 // when the next check is due
	roundAt    int64 // when the current round began
	slowSince  int64 // when the first of the consecutive slow rounds began, or 0
	bulkAt     int64 // when bulk data last arrived from any peer, or 0
	advancedAt int64 // when a check last found that a write of the current round had arrived, or 0
	droppedAt  int64 // when a mark in dropped last rose
}

// gap describes the writes of one origin that a peer has and this node does not.
type gap struct {
	claim // the latest claim of the highest sequence number
	// fallback is the best claim of another peer, or the zero value. It replaces the claim if that peer is gone. A node
	// whose links keep failing suspects a healthy peer, and must not forget then that the others have the writes too.
	fallback claim
	goal     uint64 // the sequence number that the current round waits for, or 0 if the gap is newer than the round
	covered  uint64 // the origin's high-water mark at the last check
}

// claim is a peer's report that it has writes of an origin.
type claim struct {
	to        uint64 // the highest sequence number that the peer has
	node, inc uint64 // the node ID and incarnation of the peer
	heardAt   int64  // monotonic time of the report
}

// interval returns the time between checks, in nanoseconds. A ping interval below one second does not shorten it,
// because a delay of milliseconds does not warrant a warning.
func (b *backlog) interval() int64 { return max(b.cfg.Timers.Ping, 1e9) }

// frameIn must be called before the frame f, which arrived on l, is processed.
func (b *backlog) frameIn(l *link, f *wire.Frame) {
	b.sender = l.id
	if f.Hello != nil && f.Hello.Digest == b.store.Digest() {
		l.ping.agreedAt = b.now.Mono
	}
	// The first fragments of a frame are not progress: they are small enough to cross a path that drops the rest.
	if f.Reassembled || f.Size >= bulkFrame || f.Fragment != nil && f.Fragment.Offset > 2*smallFragment {
		b.bulkAt = b.now.Mono
	}
}

// missing is called when the sender of the current frame turns out to have the writes of o up to the sequence number
// "to", and this node does not.
func (b *backlog) missing(o *origin, to uint64) {
	g, ok := b.gaps[o]
	l := b.links.find(b.sender)
	if l == nil {
		return
	}
	if !ok {
		g.covered = o.Covered
	}
	if b.gaps == nil {
		b.gaps = map[*origin]gap{}
	}
	c := claim{to: to, node: l.Node, inc: l.hs.inc, heardAt: b.now.Mono}
	switch {
	case to >= g.to && c.node == g.node:
		g.claim = c
	case to >= g.to:
		g.claim, g.fallback = c, g.claim
	case to >= g.fallback.to && c.node != g.node:
		g.fallback = c
	}
	b.gaps[o] = g
}

// dropOrigin forgets o, which is being garbage-collected.
func (b *backlog) dropOrigin(o *origin) { delete(b.gaps, o) }

// next returns the deadline for due. There is one only while lag is being reported. Until then, the steps that
// heartbeats cause are frequent enough, so a node that keeps up is never woken for a check.
func (b *backlog) next() int64 {
	if b.report == (Lag{}) {
		return never
	}
	return b.checkAt
}

// due updates b.report if a check is due. A node that has not caught up reports its missing writes without waiting
// for lagChecks, to show its progress. So does a node that ends its search of a full cluster, because it has caught
// up from that moment.
func (b *backlog) due(u *catchUp) {
	now := b.now.Mono
	if now < b.checkAt && now != u.searchEndAt || len(b.gaps)+len(b.dropped) == 0 && b.failed.since == 0 && b.report == (Lag{}) {
		return
	}
	b.checkAt = now + b.interval()
	dropped := b.checkDropped(u)
	writes, peer := b.checkGaps()
	since := b.slowSince
	if at := b.checkFailed(); at != 0 && (since == 0 || at < since) {
		since = at
	}
	isExpected := since != 0
	isOverdue := b.report.Dropped || now == u.searchEndAt || now-b.droppedAt >= lagChecks*b.interval()
	isDropped := dropped > 0 && (u.phase.isReady() || u.lacksDropped) && isOverdue
	if isDropped {
		writes, peer, since = max(writes, dropped), 0, cmp.Or(since, b.droppedAt)
	}
	switch {
	case since != 0:
		if b.report.Since != 0 {
			since = b.report.Since // the node has been behind all along, even if the evidence has changed
		}
		isStalled := now-max(since, b.advancedAt, b.bulkAt) >= lagChecks*b.interval()
		b.report = Lag{Writes: writes, Since: since, Peer: peer, Stalled: isStalled, Dropped: isDropped, Expected: isExpected}
	case u.phase.isCaughtUp():
		b.report = Lag{}
	default:
		b.report = Lag{Writes: writes}
	}
}

// checkDropped updates b.dropped, and returns the number of writes that are missing below those marks.
//
// A full peer advertises writes that it has dropped, and never delivers them. checkGaps soon discards such a claim, so a node
// that has caught up without the entries (rule U5) would look healthy. The node therefore keeps the marks until the writes arrive
// or all of its peers are complete. A node that is full itself keeps none, because it reports Usage.Incomplete.
func (b *backlog) checkDropped(u *catchUp) (writes uint64) {
	now := b.now.Mono
	// A node can become ready through one peer before the marks of the others have arrived.
	isJoining := !u.phase.isReady() || now == u.searchEndAt || now-u.began < bootstrapTimeout
	peers, complete := 0, 0
	for _, l := range b.links.all {
		if l.phase != linked || l.IsLeaf {
			continue
		}
		peers++
		switch s := &l.catchUp; {
		case s.heardAt == 0:
		case s.peer.isComplete():
			complete++
		case s.syncedAt != 0 && now-s.syncedAt < syncedPings*b.cfg.Timers.Ping: // any higher mark is that of a write in flight
		case s.peer.toReady == 0 && isJoining && len(b.dropped) < b.cfg.Limits.maxOrigins():
			if b.dropped == nil {
				b.dropped = map[store.OriginID]uint64{}
			}
			for o := range b.gaps { // order: irrelevant, because every element is visited
				if to := l.at(o.Slot).known; to > max(o.Covered, b.dropped[o.ID]) {
					b.dropped[o.ID], b.droppedAt = to, now
				}
			}
		}
	}
	for id, to := range b.dropped { // order: irrelevant, because only a sum is computed
		if o := b.store.Origin(id.Node, id.Incarnation); o != nil {
			to -= min(to, o.Covered)
		}
		if to == 0 {
			delete(b.dropped, id)
		}
		writes = min(writes+min(to, maxLagWrites), maxLagWrites)
	}
	if writes == 0 || peers > 0 && complete == peers || u.overflow.isFull() {
		b.dropped = nil
		return 0
	}
	return writes
}

// maxLagWrites caps Lag.Writes, so that no adverts can make the sum overflow.
const maxLagWrites = 1 << 53

// checkGaps drops the gaps that are filled or no longer credible, and starts a new round if the current one is
// complete. It returns the values for Lag.Writes and Lag.Peer.
func (b *backlog) checkGaps() (writes, peer uint64) {
	now, limit := b.now.Mono, lagChecks*b.interval()
	confirmedAt := int64(0)    // the latest evidence that a write of this round exists, or 0 if the round is complete
	for o, g := range b.gaps { // order: irrelevant, because only a sum and maxima are computed
		if g.covered < min(o.Covered, g.goal) {
			b.advancedAt = now
		}
		if o.Covered < g.to && b.isGone(g.claim) {
			g.claim, g.fallback, g.goal = g.fallback, claim{}, min(g.goal, g.fallback.to)
		}
		if o.Covered >= g.to || !b.isCredible(g.claim) {
			delete(b.gaps, o)
			continue
		}
		g.covered = o.Covered
		b.gaps[o] = g
		writes = min(writes+min(g.to-o.Covered, maxLagWrites), maxLagWrites)
		if o.Covered < g.goal {
			confirmedAt, peer = max(confirmedAt, g.heardAt, b.bulkAt), max(peer, g.node)
		}
	}
	if confirmedAt != 0 {
		// Elapsed time alone does not make a round slow, or one advert by a peer that then crashed would.
		if b.slowSince == 0 && confirmedAt-b.roundAt >= limit {
			b.slowSince = b.roundAt
		}
		return writes, peer
	}
	if len(b.gaps) == 0 {
		b.gaps = nil // releases the memory
	}
	if len(b.gaps) == 0 || now-b.roundAt < limit {
		b.slowSince = 0
	}
	b.roundAt = now
	for o, g := range b.gaps { // order: irrelevant, because every element is visited
		g.goal, peer = g.to, max(peer, g.node)
		b.gaps[o] = g
	}
	return writes, peer
}

// isGone reports whether the peer that made c has restarted, or has no link to this node and is not a live member. A node
// without a working link may have missed the peer's descriptor, so it concludes nothing from its absence.
func (b *backlog) isGone(c claim) bool {
	isInformed := false
	for _, l := range b.links.all {
		if l.Up && l.Node == c.node {
			return l.hs.inc != c.inc
		}
		isInformed = isInformed || l.Up && b.isWorking(l)
	}
	if i, ok := b.dialOnly.find(c.node); ok { // the overlay does not list such members
		return b.dialOnly.all[i].isLost
	}
	m, ok := b.overlay.Member(c.node)
	return ok && m.IsLost || !ok && isInformed
}

// isCredible reports whether the peer that made c is reachable and probably still has the writes. While bulk data is
// arriving, the writes are presumed to be queued behind it, because peers do not repeat their adverts.
func (b *backlog) isCredible(c claim) bool {
	if b.isGone(c) {
		return false
	}
	heardAt := max(c.heardAt, b.bulkAt)
	for _, l := range b.links.all {
		switch {
		case !l.Up || l.Node != c.node:
		case l.ping.agreedAt > c.heardAt+b.interval(): // the margin allows for a ping that was queued earlier
			return false
		default:
			// A peer that has the writes delivers them on request, unless the link fails.
			return l.lastRecv-max(heardAt, l.UpAt) < lagChecks*b.interval()
		}
	}
	return b.now.Mono-heardAt < forgetChecks*b.interval()
}

// failedSyncs records the links that began with differing digests and soon failed, without the digests ever agreeing.
// That is what happens on a path that drops large packets: the handshake gets through, and the repair does not.
type failedSyncs struct {
	peers     []uint64 // the node IDs of the links' peers; at most maxFailedSyncs
	since     int64    // monotonic time at which the first of the links was established, or 0 if there is none
	firstAt   int64    // monotonic time at which that link failed
	lastAt    int64    // monotonic time at which the latest link failed
	recurring bool     // a link that was established after firstAt has failed too, so this is not a mere outage
}

// linkClosed must be called before l is removed. l may be nil.
func (b *backlog) linkClosed(l *link) {
	now := b.now.Mono
	// Ignore a link that was too short-lived to have timed out. It was a duplicate, or the peer refused it.
	if l == nil || l.UpAt == 0 || l.shed || b.isWorking(l) || now-l.UpAt < (silentPings-1)*b.pingInterval(l) {
		return
	}
	f := &b.failed
	if f.since == 0 {
		f.since, f.firstAt = l.UpAt, now
	}
	f.lastAt, f.recurring = now, f.recurring || l.UpAt >= f.firstAt
	if len(f.peers) < maxFailedSyncs && !slices.Contains(f.peers, l.Node) {
		f.peers = append(f.peers, l.Node)
	}
}

// isWorking reports whether l has shown that it can keep two nodes in sync. The digests of a busy link may never
// agree, so lasting long enough counts too.
func (b *backlog) isWorking(l *link) bool {
	return l.ping.agreedAt != 0 || l.lastRecv-l.UpAt >= provenChecks*b.interval()
}

// checkFailed returns the monotonic time since which failing links have kept this node out of sync, or 0 if they have
// not. Digests do not show which end of a link is behind, and both ends see it fail. A node therefore concludes that
// it is the one behind only if it has failed with more peers than it has working links to.
func (b *backlog) checkFailed() (since int64) {
	f := &b.failed
	if f.since == 0 {
		return 0
	}
	working, isOver := 0, b.now.Mono-f.lastAt >= forgetChecks*b.interval()
	for _, l := range b.links.all {
		if l.Up && b.isWorking(l) {
			working++
			isOver = isOver || l.UpAt >= f.firstAt
		}
	}
	if isOver {
		*f = failedSyncs{}
	}
	if !f.recurring || len(f.peers) <= working || b.now.Mono-f.since < lagChecks*b.interval() {
		return 0
	}
	return f.since
}
