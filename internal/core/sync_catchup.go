package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node has caught up when it holds what its network held when it joined. It learns that from a peer that
// has caught up itself: both show the same digest, or, where writers never rest, the peer has shown its marks
// and this node covers them. Pings say how far the nearest node is that has caught up.
//
// Users see that the node has caught up once its stored infos are written, too: joining.check in
// gossip/joining.go publishes that. The type snapshot in gossip/gossip.go says how to publish a number.
//
// A node does not know how much it still lacks. A mark counts writes and not infos, no frame says how many
// infos a peer holds (see wire.Frame), and package store counts infos from the disk like all others.
//
// Nodes that all start at once have nobody to catch up from. They know that as soon as each of them
// has tried all addresses that its resolvers name. So while nobody is in sight who has caught up, and
// an application waits, pings say how far the nearest node is that still has addresses to try, or stored
// infos to write: what only one of them has on disk, the others have to hold as well.

// catchUp is what a node knows of that.
type catchUp struct {
	*env
	pings        *pings
	done         bool  // x
	searched     bool  // x
	restoring    bool  // x
	pollInterval int64 // pause between two looks, since the application waits for it; 0: it does not
	others       Others
	began        int64 // Mono of the start
	checkAt      int64 // Mono of the next look

	noneAhead  bool  // this node has peers, and nobody in sight has caught up
	answeredAt int64 // Mono at which a peer last answered a dial, or a link ended; 0: neither has happened
}

// begin is called when the node starts.
func (u *catchUp) begin() {
	u.began, u.checkAt = u.now.Mono, u.now.Mono+u.cfg.Timers.Ping
	u.done = !u.overlay.HasResolvers()
}

// await has the node look soon whether it has caught up, since the application waits. The
// application may then stop the next node of a rolling restart. So a node with an ID first leaves
// the others time to hear of its address. A leaf, which nobody dials, does not.
func (u *catchUp) await() {
	u.pollInterval = u.cfg.Timers.Graft
	if u.node != 0 {
		u.pollInterval *= 10
	}
	u.checkAt = min(u.checkAt, u.now.Mono+u.pollInterval)
}

// named records whether the resolvers name other nodes.
func (u *catchUp) resolved(others Others) {
	u.others = others
	if others == NoOthers && !u.overlay.HasSeeds() && u.overlay.Degree() == 0 {
		u.done = true
	}
}

// expectPeers x
func (u *catchUp) expectPeers() { u.done = false }

// resume x
func (u *catchUp) resume() { u.done = true }

// sawPeer x
func (u *catchUp) sawPeer() { u.answeredAt = u.now.Mono }

// setRestoring x
func (u *catchUp) setRestoring(restoring bool) { u.restoring = restoring }

// checkSoon x
func (u *catchUp) checkSoon() { u.checkAt = min(u.checkAt, u.now.Mono+2*u.cfg.Timers.Graft) }

// pingIn records how far the peer of l is behind, as its ping says. same is true if the peer had the
// digest of this node.
func (u *catchUp) pingIn(l *link, p *wire.Ping, same bool) {
	if u.done {
		return
	}
	was, s := l.catchUp.peer, &l.catchUp
	s.peer, s.heardAt = decodeDistances(p.HopsBehind), u.now.Mono
	if was.restoring && !s.peer.restoring {
		// x
		s.syncedAt, s.target, s.targetAt = 0, nil, 0
		u.checkSoon()
	}
	if same || p.Same {
		l.catchUp.syncedAt = u.now.Mono
		u.done = p.HopsBehind == 0
	}
	if u.state.started() && s.peer.toSearching > 0 && (!u.searched || u.distances().encode() > l.catchUp.reported) {
		u.checkSoon() // others wait for this node to count on
	}
}

// next returns when due has something to do.
func (u *catchUp) next() int64 {
	if u.done || !u.state.started() {
		return never
	}
	return u.checkAt
}

// due looks whether the node has caught up, and asks the peers what it takes to know that.
func (u *catchUp) due() {
	now, period := u.now.Mono, u.cfg.Timers.Ping
	if now < u.next() {
		return
	}
	pause := period
	if u.pollInterval != 0 {
		pause = u.pollInterval
		u.pollInterval = min(2*pause, 10*u.cfg.Timers.Graft)
	}
	u.checkAt = now + pause
	if end := u.began + bootstrapTimeout; now < end {
		u.checkAt = min(u.checkAt, end)
	}
	nearest, peers, heardAll, holdsAll := uint64(farBehind), 0, true, true
	for _, l := range u.links.all {
		if l.phase != linked || l.IsLeaf {
			continue
		}
		isNew := u.pollInterval != 0 && l.catchUp.heardAt == 0 && now-l.UpAt >= u.cfg.Timers.Graft
		if (isNew || now-max(l.catchUp.heardAt, l.UpAt) >= 2*pause) && len(l.out.pings) == 0 {
			u.pings.ask(l)
			u.links.wake(l)
		}
		if l.catchUp.reachedTarget() {
			l.catchUp.syncedAt, l.catchUp.target, l.catchUp.targetAt = now, nil, 0
			if l.catchUp.peer.toCaughtUp == 0 {
				u.done = true
				return
			}
		}
		peers++
		heardAll = heardAll && l.catchUp.heardAt != 0
		holdsAll = holdsAll && l.catchUp.heardAt != 0 && l.catchUp.syncedAt != 0 && now-l.catchUp.syncedAt < 3*period
		if l.catchUp.heardAt != 0 {
			nearest = min(nearest, l.catchUp.peer.toCaughtUp)
		}
	}
	tried := u.others == NoOthers || u.others == AllOthers && u.overlay.HasTriedSeeds()
	u.noneAhead = peers > 0 && heardAll && nearest == farBehind && (tried || now-u.began >= bootstrapTimeout/2)
	u.searched = u.isAsked() && tried
	late, own := now-u.began >= bootstrapTimeout, u.distances()
	u.reportChanges(own.encode())
	first := nearest == farBehind && !own.restoring && (late || now-u.began >= period && own.toSearching == farSearch)
	switch {
	case peers == 0:
		u.done = late && u.knowsOnlyItself() || u.isSoleSurvivor()
	case first && holdsAll:
		u.done = true
	case nearest == 0 || first:
		u.askMarks(nearest)
	}
}

// isAsked reports whether the application of this node, or that of a peer, waits to hear that nobody has
// addresses to try.
func (u *catchUp) isAsked() bool {
	return u.pollInterval != 0 || slices.ContainsFunc(u.links.all, func(l *link) bool { return l.catchUp.peer.toSearching > 0 })
}

// count tells the peers at once that the nearest node which has addresses to try is farther than they know,
// or that nobody close has infos to write from its disk any more.
func (u *catchUp) reportChanges(behind uint64) {
	for _, l := range u.links.all {
		isNews := behind > farBehind && l.catchUp.reported < behind ||
			l.catchUp.reported >= behindRestoring && behind < behindRestoring
		if l.phase == linked && !l.IsLeaf && len(l.out.pings) == 0 && isNews {
			l.out.queuePing(u.pings.ping(l))
			u.links.wake(l)
		}
	}
}

// knowsOnlyItself reports whether a node without links has found nobody but itself: other nodes may wait
// for it to be ready before they start, or before the resolvers name them.
func (u *catchUp) knowsOnlyItself() bool {
	return u.others == NotYet || u.others == NoOthers || u.overlay.LeadsOnlyHere()
}

// isLast reports whether a node without links is the last one of its network, as far as it can tell, and
// has what there is.
func (u *catchUp) isSoleSurvivor() bool {
	return u.cfg.HadStore && u.now.Mono-max(u.began, u.answeredAt) >= soleSurvivorTimeout
}

// askMarks asks peers that are so far behind for their marks, where digests have not agreed for
// some time: one peer that has caught up is enough, else all have to be asked.
func (u *catchUp) askMarks(behind uint64) {
	now, period := u.now.Mono, u.cfg.Timers.Ping
	for _, l := range u.links.all {
		if l.phase != linked || l.IsLeaf || l.catchUp.heardAt == 0 || l.catchUp.peer.toCaughtUp != behind || now-l.UpAt < period || l.catchUp.syncedAt != 0 && now-l.catchUp.syncedAt < 2*period {
			continue
		}
		if l.sync.peerMarks == nil && (l.catchUp.target == nil || l.catchUp.targetAt == 0 && now-l.catchUp.requestedAt >= 3*period) {
			l.catchUp.target, l.catchUp.targetAt, l.catchUp.requestedAt = map[*origin]uint64{}, 0, now
			l.out.queueMarksRequest()
			u.links.wake(l)
		}
		if behind == 0 {
			return
		}
	}
}

const (
	// unmet is how long a node looks for one that has caught up, until it takes itself for the
	// first of its network. It does so earlier if nobody has an address left to try.
	bootstrapTimeout = 5e9

	// lonely is for how long a node that stores infos looks for others after a restart, until it takes itself
	// for the last one that is left: what it has is all that there is. Any other node goes on looking: the
	// others may only be out of reach, and have what it lacks.
	soleSurvivorTimeout = 60e9
)

// sight is what a node that has not caught up knows of a peer, by its pings: see env.hopsBehind.
type catchUpState struct {
	peer        distances          // x
	reported    uint64             // what the last ping to the peer said
	heardAt     int64              // Mono of the peer's last ping; 0: there was none, and hopsBehind says nothing
	syncedAt    int64              // Mono at which this node last held what the peer did; 0: never
	target      map[*origin]uint64 // marks that this node asked for and does not cover yet: no measure of progress; nil: it has not asked
	targetAt    int64              // Mono at which the last of these marks came; 0: not yet
	requestedAt int64              // Mono at which this node last asked for them
}

// addTarget x
func (s *catchUpState) addTarget(o *origin, seq uint64) {
	if s.target != nil && s.targetAt == 0 {
		s.target[o] = seq
	}
}

// targetComplete x
func (s *catchUpState) targetComplete(now int64) {
	if s.target != nil {
		s.targetAt = now
	}
}

// dropOrigin x
func (s *catchUpState) dropOrigin(o *origin) { delete(s.target, o) }

// coversMarks reports whether this node covers all the marks that it has asked the peer for.
func (s *catchUpState) reachedTarget() bool {
	if s.targetAt == 0 {
		return false
	}
	for o, seq := range s.target { // order: none, each is looked at
		if o.Covered >= seq {
			delete(s.target, o)
		}
	}
	return len(s.target) == 0
}

const (
	// farBehind is how many links away a node that has caught up is out of sight. When the last one
	// goes, its neighbours count up to this, a step in each ping period.
	farBehind = 8

	// farSearch is how many links away a node that still has addresses to try is out of sight.
	farSearch = 8

	// behindRestoring is how far a node is behind that has yet to write infos from its disk, and farRestoring is
	// how many links away such a node is out of sight.
	behindRestoring = farBehind + farSearch + 1
	farRestoring    = 3
)

// distances x
type distances struct {
	toCaughtUp  uint64 // x
	restoring   bool   // x
	toRestoring uint64 // x
	toSearching uint64 // x
}

// encode x
func (d distances) encode() uint64 {
	if d.restoring {
		return behindRestoring + d.toRestoring
	}
	return d.toCaughtUp + d.toSearching
}

// decodeDistances x
func decodeDistances(n uint64) distances {
	if n >= behindRestoring {
		return distances{toCaughtUp: farBehind, restoring: true, toRestoring: min(n-behindRestoring, farRestoring)}
	}
	return distances{toCaughtUp: min(n, farBehind), toSearching: n - min(n, farBehind)}
}

// distances x
func (u *catchUp) distances() distances {
	if u.done && !u.store.LacksAny() {
		return distances{}
	}
	toCaughtUp, toSearching, toRestoring := uint64(farBehind), uint64(farSearch), uint64(farRestoring)
	for _, l := range u.links.all {
		peer := &l.catchUp.peer
		if l.phase == linked && l.catchUp.heardAt != 0 {
			toCaughtUp = min(toCaughtUp, peer.toCaughtUp+1)
			if peer.restoring {
				toRestoring = min(toRestoring, peer.toRestoring+1)
			}
		}
		if l.phase == linked && !l.IsLeaf {
			toSearching = min(toSearching, peer.toSearching+1)
		}
	}
	d := distances{toCaughtUp: toCaughtUp}
	switch {
	case toCaughtUp < farBehind:
	case u.restoring:
		d.restoring = true
	case toRestoring < farRestoring:
		d.restoring, d.toRestoring = true, toRestoring
	case u.searched:
		d.toSearching = toSearching
	}
	return d
}

// report x
func (u *catchUp) report(l *link) uint64 {
	l.catchUp.reported = u.distances().encode()
	return l.catchUp.reported
}
