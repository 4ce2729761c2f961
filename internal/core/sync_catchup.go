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
	pings   *pings
	started bool
	awaited int64 // pause between two looks, since the application waits for it; 0: it does not
	others  Others
	began   int64 // Mono of the start
	lookAt  int64 // Mono of the next look

	noneAhead  bool  // this node has peers, and nobody in sight has caught up
	answeredAt int64 // Mono at which a peer last answered a dial, or a link ended; 0: neither has happened
}

// begin is called when the node starts.
func (u *catchUp) begin() {
	u.began, u.lookAt = u.now.Mono, u.now.Mono+u.cfg.Timers.Ping
	u.caughtUp = !u.overlay.HasResolvers()
}

// await has the node look soon whether it has caught up, since the application waits. The
// application may then stop the next node of a rolling restart. So a node with an ID first leaves
// the others time to hear of its address. A leaf, which nobody dials, does not.
func (u *catchUp) await() {
	u.awaited = u.cfg.Timers.Graft
	if u.node != 0 {
		u.awaited *= 10
	}
	u.lookAt = min(u.lookAt, u.now.Mono+u.awaited)
}

// named records whether the resolvers name other nodes.
func (u *catchUp) named(others Others) {
	u.others = others
	if others == NoOthers && !u.overlay.HasSeeds() && u.overlay.Degree() == 0 {
		u.caughtUp = true
	}
}

// pingIn records how far the peer of l is behind, as its ping says. same is true if the peer had the
// digest of this node.
func (u *catchUp) pingIn(l *link, p *wire.Ping, same bool) {
	if u.caughtUp {
		return
	}
	l.sight.hopsBehind, l.search, l.heardAt = min(p.HopsBehind, farBehind), 0, u.now.Mono
	switch wrote := l.restoring != 0; {
	case p.HopsBehind >= behindRestoring:
		l.restoring = min(p.HopsBehind, behindRestoring+farRestoring)
	case wrote: // the peer has written its infos since the two nodes last compared what they hold
		l.restoring, l.heldAt, l.lacks, l.shownAt = 0, 0, nil, 0
		u.lookAt = min(u.lookAt, u.now.Mono+2*u.cfg.Timers.Graft)
		fallthrough
	default:
		l.search = p.HopsBehind - l.sight.hopsBehind
	}
	if same || p.Same {
		l.heldAt = u.now.Mono
		u.caughtUp = p.HopsBehind == 0
	}
	if u.started && l.search > 0 && (!u.searched || u.hopsBehind() > l.toldBehind) {
		u.lookAt = min(u.lookAt, u.now.Mono+2*u.cfg.Timers.Graft) // others wait for this node to count on
	}
}

// next returns when due has something to do.
func (u *catchUp) next() int64 {
	if u.caughtUp || !u.started {
		return never
	}
	return u.lookAt
}

// due looks whether the node has caught up, and asks the peers what it takes to know that.
func (u *catchUp) due() {
	now, period := u.now.Mono, u.cfg.Timers.Ping
	if now < u.next() {
		return
	}
	pause := period
	if u.awaited != 0 {
		pause = u.awaited
		u.awaited = min(2*pause, 10*u.cfg.Timers.Graft)
	}
	u.lookAt = now + pause
	if end := u.began + unmet; now < end {
		u.lookAt = min(u.lookAt, end)
	}
	nearest, peers, heardAll, holdsAll := uint64(farBehind), 0, true, true
	for _, l := range u.links.all {
		if l.phase != linked || l.IsLeaf {
			continue
		}
		isNew := u.awaited != 0 && l.heardAt == 0 && now-l.UpAt >= u.cfg.Timers.Graft
		if (isNew || now-max(l.heardAt, l.UpAt) >= 2*pause) && len(l.pings) == 0 {
			u.pings.ask(l)
			u.links.wake(l)
		}
		if l.sight.coversMarks() {
			l.heldAt, l.lacks, l.shownAt = now, nil, 0
			if l.sight.hopsBehind == 0 {
				u.caughtUp = true
				return
			}
		}
		peers++
		heardAll = heardAll && l.heardAt != 0
		holdsAll = holdsAll && l.heardAt != 0 && l.heldAt != 0 && now-l.heldAt < 3*period
		if l.heardAt != 0 {
			nearest = min(nearest, l.sight.hopsBehind)
		}
	}
	tried := u.others == NoOthers || u.others == AllOthers && u.overlay.HasTriedSeeds()
	u.noneAhead = peers > 0 && heardAll && nearest == farBehind && (tried || now-u.began >= unmet/2)
	u.searched = u.isAsked() && tried
	late, behind := now-u.began >= unmet, u.hopsBehind()
	u.count(behind)
	first := nearest == farBehind && behind < behindRestoring &&
		(late || now-u.began >= period && behind == farBehind+farSearch)
	switch {
	case peers == 0:
		u.caughtUp = late && u.knowsOnlyItself() || u.isLast()
	case first && holdsAll:
		u.caughtUp = true
	case nearest == 0 || first:
		u.askMarks(nearest)
	}
}

// isAsked reports whether the application of this node, or that of a peer, waits to hear that nobody has
// addresses to try.
func (u *catchUp) isAsked() bool {
	return u.awaited != 0 || slices.ContainsFunc(u.links.all, func(l *link) bool { return l.search > 0 })
}

// count tells the peers at once that the nearest node which has addresses to try is farther than they know,
// or that nobody close has infos to write from its disk any more.
func (u *catchUp) count(behind uint64) {
	for _, l := range u.links.all {
		isNews := behind > farBehind && l.toldBehind < behind ||
			l.toldBehind >= behindRestoring && behind < behindRestoring
		if l.phase == linked && !l.IsLeaf && len(l.pings) == 0 && isNews {
			l.pings = append(l.pings, u.pings.ping(l))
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
func (u *catchUp) isLast() bool {
	return u.cfg.HadStore && u.now.Mono-max(u.began, u.answeredAt) >= lonely
}

// askMarks asks peers that are so far behind for their marks, where digests have not agreed for
// some time: one peer that has caught up is enough, else all have to be asked.
func (u *catchUp) askMarks(behind uint64) {
	now, period := u.now.Mono, u.cfg.Timers.Ping
	for _, l := range u.links.all {
		if l.phase != linked || l.IsLeaf || l.heardAt == 0 || l.sight.hopsBehind != behind || now-l.UpAt < period || l.heldAt != 0 && now-l.heldAt < 2*period {
			continue
		}
		if l.peerMarks == nil && (l.lacks == nil || l.shownAt == 0 && now-l.inquiredAt >= 3*period) {
			l.lacks, l.shownAt, l.inquiredAt, l.wantsMarks = map[*origin]uint64{}, 0, now, true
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
	unmet = 5e9

	// lonely is for how long a node that stores infos looks for others after a restart, until it takes itself
	// for the last one that is left: what it has is all that there is. Any other node goes on looking: the
	// others may only be out of reach, and have what it lacks.
	lonely = 60e9
)

// sight is what a node that has not caught up knows of a peer, by its pings: see env.hopsBehind.
type sight struct {
	hopsBehind uint64             // links from the peer to a node that has caught up; 0: the peer has; farBehind: none is in sight
	search     uint64             // with farBehind, links from the peer to a node that has addresses to try; 0: the peer has
	restoring  uint64             // what the peer's pings say while a node close to it has infos to write from its disk; 0: none has
	toldBehind uint64             // what the last ping to the peer said
	heardAt    int64              // Mono of the peer's last ping; 0: there was none, and hopsBehind says nothing
	heldAt     int64              // Mono at which this node last held what the peer did; 0: never
	lacks      map[*origin]uint64 // marks that this node asked for and does not cover yet: no measure of progress; nil: it has not asked
	shownAt    int64              // Mono at which the last of these marks came; 0: not yet
	inquiredAt int64              // Mono at which this node last asked for them
	wantsMarks bool               // the next frame asks for them
}

// coversMarks reports whether this node covers all the marks that it has asked the peer for.
func (s *sight) coversMarks() bool {
	if s.shownAt == 0 {
		return false
	}
	for o, seq := range s.lacks { // order: none, each is looked at
		if o.Covered >= seq {
			delete(s.lacks, o)
		}
	}
	return len(s.lacks) == 0
}

// lacksUpTo notes a mark of the peer that this node does not cover.
func (l *link) lacksUpTo(o *origin, seq uint64) {
	if l.lacks != nil && l.shownAt == 0 {
		l.lacks[o] = seq
	}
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

// hopsBehind returns how far this node is behind the network, as its pings say. The first of these that holds
// counts:
//
//   - up to farBehind-1: how many links away the nearest node is that has caught up; 0: this one has
//   - from behindRestoring on: how many links away the nearest node is that has infos to write from its disk,
//     if that is less than farRestoring
//   - from farBehind on: how many links away the nearest node is that has addresses to try, up to farSearch
func (e *env) hopsBehind() uint64 {
	if e.caughtUp && !e.store.LacksAny() {
		return 0
	}
	nearest, search, restoring := uint64(farBehind), uint64(farSearch), uint64(behindRestoring+farRestoring)
	for _, l := range e.links.all {
		if l.phase == linked && l.heardAt != 0 {
			nearest = min(nearest, l.sight.hopsBehind+1)
			if l.restoring != 0 {
				restoring = min(restoring, l.restoring+1)
			}
		}
		if l.phase == linked && !l.IsLeaf {
			search = min(search, l.search+1)
		}
	}
	switch {
	case nearest < farBehind:
		return nearest
	case e.restoring:
		return behindRestoring
	case restoring < behindRestoring+farRestoring:
		return restoring
	case !e.searched:
		return farBehind
	}
	return farBehind + search
}
