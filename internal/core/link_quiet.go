package core

import "github.com/grapevine-go/grapevine/internal/wire"

// quietLinks slows the heartbeats of a cluster whose membership has settled. These are rules Q1 to Q7.
//
// A node is settled once its members and links have not changed, and no heartbeat has been late, for settleAfterPings.
// Writes do not matter. Its pings then offer each peer a longer heartbeat interval. A link is quiet while both ends make an
// offer, and uses the shorter one. The offer to the ring successor is short, and that link is called watched. The two watched
// links of a member take turns, so the member is tested about as often as a single ordinary link would test it.
//
// The ring alone would be slow to find many failures, because it detects only the two ends of a run of failed members. Any
// sign of trouble therefore makes a node withdraw its offers, which unsettles its peers in turn. Within a few hops, all
// links are being tested. The wave ends because a node can withdraw its offers only once.
//
// A write is not a sign of trouble. The ring watches each member whatever the application writes, and most real clusters
// would never have quiet links if every write ended them.
type quietLinks struct {
	*env
	pings   *pings
	catchUp *catchUp
	clock   *wallClock

	isSettled   bool
	settleAt    int64     // monotonic time at which to try to settle, unless the node is settled
	ringVersion uint64    // the overlay's RingVersion in the previous step
	reported    distances // what the pings said when the node settled; peers need to hear of a change promptly
	phase       int64     // the wall time of the heartbeats to the successor, modulo their interval

	cuts       []cutLink // at most one for each peer
	cutBackoff int64     // how long the node has last stayed unsettled because of cuts, in nanoseconds
}

// quietState is the part of a link that belongs to quietLinks. Times are monotonic, and intervals are in nanoseconds.
type quietState struct {
	offer, peerOffer int64 // the heartbeat intervals that the two ends accept, or 0 if that end is not settled
	heardAt          int64 // when the peer's last heartbeat arrived
	beatAt           int64 // when the next heartbeat is due, if this node leads a watched link
	owesReply        bool  // this node has sent no heartbeat since the peer's last one
	activeAt         int64 // when a frame was last sent or received, or 0
	idle             int64 // the longest time without a frame in either direction, since the peer's last frame

	// These fields describe the end of the last quiet period.
	expectedAt   int64 // when the peer's next frame was due
	lastInterval int64 // the heartbeat interval
}

// interval returns the heartbeat interval of a quiet link, or 0 if the link is not quiet.
func (s *quietState) interval() int64 { return min(s.offer, s.peerOffer) }

// tenth returns a tenth of the ping interval, which is the unit of wire.Ping.Quiet, in nanoseconds.
func (e *env) tenth() int64 { return max(e.cfg.Timers.Ping/10, 1) }

// watchedInterval returns the heartbeat interval of a watched link, in nanoseconds.
func (e *env) watchedInterval() int64 { return watchedTenths * e.tenth() }

// unwatchedInterval returns the offer for other links, in nanoseconds. It leaves a margin below Timers.Quiet.
func (e *env) unwatchedInterval() int64 {
	return (e.cfg.Timers.Quiet - e.cfg.Timers.Ping) / e.tenth() * e.tenth()
}

func (e *env) isWatched(l *link) bool { return l.quiet.interval() == e.watchedInterval() }

// comparisonDelay returns how long the digests of a link with the given quiet interval may go without a match before they are
// compared explicitly. The watched links connect all members, so the others need hardly take part in anti-entropy.
func (e *env) comparisonDelay(interval int64) int64 {
	if interval > e.watchedInterval() {
		return unwatchedAgreeBeats * interval
	}
	return watchedAgreeBeats * interval
}

// expectedAt returns the monotonic time by which the next frame should arrive on l.
func (e *env) expectedAt(l *link) int64 {
	s, at := &l.quiet, l.lastRecv+e.cfg.Timers.Ping
	every := s.interval()
	switch {
	case every == 0:
		return max(at, s.expectedAt)
	case e.isWatched(l): // other frames do not postpone its heartbeats
		return max(at, l.lastRecv+every-(l.lastRecv-s.heardAt)%every)
	}
	return l.lastRecv + every + e.cfg.Timers.Ping/replyParts
}

// silentAt returns the monotonic time at which l times out. A late frame has the same grace period on every link.
func (e *env) silentAt(l *link) int64 { return e.expectedAt(l) + (silentPings-1)*e.cfg.Timers.Ping }

// hasMissedWatch reports whether l has timed out waiting for the heartbeat of a watched link.
func (e *env) hasMissedWatch(l *link) bool {
	return l.quiet.lastInterval == e.watchedInterval() && l.quiet.expectedAt > l.lastRecv && e.now.Mono >= e.silentAt(l)
}

// heartbeatAt returns when the next heartbeat is due on the quiet link l. One end leads, and the other replies immediately,
// so that its heartbeat also carries TCP's acknowledgment. An exchange then takes three packets instead of four. On a
// link that is not watched, any frame gets a reply, so the refreshes of the sentinel take the place of heartbeats.
func (q *quietLinks) heartbeatAt(l *link) int64 {
	s, sent := &l.quiet, l.out.lastSent
	every, isWatched := s.interval(), q.isWatched(l)
	leads := s.offer < s.peerOffer || s.offer == s.peerOffer && l.IsDialed
	switch {
	case isWatched && leads:
		return s.beatAt
	case isWatched && s.owesReply, !isWatched && l.lastRecv-sent >= q.watchedInterval():
		return l.lastRecv
	case leads:
		return sent + every
	}
	return sent + every + q.cfg.Timers.Ping/replyParts
}

// heartbeatQueued schedules the heartbeat after the one that has just been queued on l.
func (q *quietLinks) heartbeatQueued(l *link) {
	if l.quiet.offer == 0 {
		return
	}
	// The wall clock may show slightly less than the scheduled time, which must not cause a second heartbeat.
	every, early := q.watchedInterval(), q.tenth()/10
	elapsed := ((q.clock.wall()+early-q.phase)%every + every) % every
	l.quiet.beatAt, l.quiet.owesReply = q.now.Mono+early+every-elapsed, false
}

// frameIn handles the heartbeat or offer in a received frame, if it has one.
func (q *quietLinks) frameIn(l *link, f *wire.Frame) {
	q.survived(l)
	s, p := &l.quiet, f.Ping
	isPing := p != nil && p.Holds.NodeID == 0
	if f.Size == 0 || isPing && (p.ID == 0 || p.Measure) {
		s.heardAt, s.owesReply = q.now.Mono, true
	}
	if !isPing {
		return
	}
	offer := int64(0)
	if p.Quiet >= watchedTenths {
		offer = int64(min(p.Quiet, maxOfferTenths)) * q.tenth()
	}
	if offer != s.peerOffer {
		q.setOffers(l, s.offer, offer)
		if offer == 0 {
			q.unsettle()
		}
	}
}

// setOffers changes the offers of l. If that ends a quiet period, the peer's next frame is due after one round trip.
func (q *quietLinks) setOffers(l *link, own, peer int64) {
	s := &l.quiet
	switch was, is := s.interval(), min(own, peer); {
	case is < was:
		s.expectedAt, s.lastInterval = min(q.expectedAt(l), q.now.Mono+2*max(l.Latency, q.overlay.Latency())), was
		l.sync.compareBy(q.now.Mono + l.sync.backoff)
	case is > was:
		s.heardAt = l.lastRecv
		l.sync.compareAfter(q.now.Mono + q.comparisonDelay(is))
	}
	s.offer, s.peerOffer = own, peer
}

// offer changes this node's offer on l. It tells the peer now, and again with the next heartbeats.
func (q *quietLinks) offer(l *link, interval int64) {
	q.setOffers(l, interval, l.quiet.peerOffer)
	for i := range l.out.pings {
		l.out.pings[i].Quiet = uint64(interval / q.tenth())
	}
	l.ping.heartbeats = 0
	if l.Up {
		q.pings.heartbeat(l)
		q.links.wake(l)
	}
}

// unsettle records a sign of change or trouble, and withdraws this node's offers.
func (q *quietLinks) unsettle() {
	q.settleAt = max(q.settleAt, q.now.Mono+settleAfterPings*q.cfg.Timers.Ping)
	if !q.isSettled {
		return
	}
	q.isSettled = false
	for _, l := range q.links.all {
		if l.quiet.offer != 0 {
			q.offer(l, 0)
		}
	}
}

// isOnRing reports whether the peer of l is a full member. Links to other peers are never quiet, because no watched link
// would notice their failure, and they come and go too often to unsettle the cluster.
func (l *link) isOnRing() bool { return !l.IsDialOnly && !l.IsLeaf }

// lateAt returns the monotonic time at which a missing heartbeat on l unsettles the node.
func (q *quietLinks) lateAt(l *link) int64 {
	if !q.isSettled || !l.Up || !l.isOnRing() {
		return never
	}
	return q.expectedAt(l) + q.cfg.Timers.Ping/alarmParts
}

// admitted is called when l has been established.
func (q *quietLinks) admitted(l *link) {
	if l.isOnRing() {
		q.unsettle()
	}
}

// linkClosed is called when l has stopped carrying gossip.
func (q *quietLinks) linkClosed(l *link, why DownReason) {
	if !l.isOnRing() {
		return
	}
	q.unsettle()
	if why == Lost || why == Silent {
		q.linkLost(l)
	}
}

// isEnabled reports whether the settings allow quiet links.
func (q *quietLinks) isEnabled() bool {
	t := &q.cfg.Timers
	return !q.cfg.DialOnly && t.Ping >= minPingInterval && t.Quiet >= minQuietPings*t.Ping
}

// isServing reports whether this node is neither starting nor stopping.
func (q *quietLinks) isServing() bool {
	return q.state == running && q.catchUp.phase.isReady() && !q.pings.departure.isStopping
}

// next returns the monotonic time at which quietLinks.due must run next.
func (q *quietLinks) next() int64 {
	if q.isSettled || !q.isEnabled() || len(q.links.all) == 0 {
		return never
	}
	return q.settleAt
}

// due notices changes of the membership, and settles the node when it is time.
func (q *quietLinks) due() {
	if v := q.overlay.RingVersion(); v != q.ringVersion {
		q.ringVersion = v
		q.excuseLosses()
		q.unsettle()
	}
	if q.isSettled && (!q.isServing() || q.catchUp.distances() != q.reported) {
		q.unsettle()
	}
	if q.now.Mono >= q.next() {
		q.settle()
	}
}

// settle makes this node's offers, or postpones that if the node cannot be watched from both sides.
func (q *quietLinks) settle() {
	successor, index, size := q.overlay.PlaceOnRing()
	q.forgetUnlinked()
	if successor == nil || q.node == 0 || !q.isServing() {
		q.unsettle()
		return
	}
	q.isSettled, q.reported, q.phase = true, q.catchUp.distances(), watchPhase(index, size, q.watchedInterval())
	for _, l := range q.links.all {
		switch {
		case !l.Up || !l.isOnRing() || !l.hs.caps.Has(wire.CapQuiet) || l.hs.interval != q.cfg.Timers.Ping:
		case l.Peer == successor:
			q.offer(l, q.watchedInterval())
		default:
			q.offer(l, q.unwatchedInterval())
		}
	}
	q.links.wakeAll() // lateAt now applies
}

// watchPhase returns when the member with the given index on a ring sends heartbeats to its successor, modulo their
// interval. Each member is about half an interval after its predecessor, and the steps add up to a whole number of
// intervals. On a large ring they are never exactly half, so that some heartbeat is always about to reveal a mass failure.
func watchPhase(index, size int, interval int64) int64 {
	turns := (size + 1) / 2
	if size >= spreadPhasesFrom {
		turns = size/2 + 1
	}
	return scale(interval, int64(index)*int64(turns)%int64(size), int64(size))
}
