package ratelimit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// This file recovers the use in reports that a node has missed, as in a partition. Later reports correct only the
// tenants that are still active. The node would keep full buckets for the others, and pass them on in the next deploy.

const (
	// warmUp is the time after its first report for which a peer may still be copying the buckets.
	warmUp = 5 * time.Second

	// repairBudget is the mean number of bytes per second that a limiter receives for repairs at most.
	repairBudget = minBudget / 4
)

// repairs tracks which reports a limiter has missed. The limiter asks one member at a time, because the members that it
// could not hear may not have heard each other either.
type repairs struct {
	peers   map[gossip.NodeID]peer // the living members that have reported
	pending []repair               // in the order in which to ask, with at most one for each member
	timer   clock.Timer            // starts the next repair; nil unless one is scheduled or running
}

// A peer describes the reports of another member.
type peer struct {
	sequence uint64        // of its latest report
	newUntil time.Duration // see warmUp

	// uncovered is the latest of the reports that preceded the first one that the limiter has received, unless a snapshot has
	// included it. It is 0 once the first search for buckets has ended.
	uncovered uint64
}

// A repair is a member whose buckets the limiter needs.
type repair struct {
	id       gossip.NodeID
	failures int
}

// keep forgets the peers that are not among the given members, which are sorted by ID.
func (r *repairs) keep(living []members.Member) {
	maps.DeleteFunc(r.peers, func(id gossip.NodeID, _ peer) bool {
		_, ok := slices.BinarySearchFunc(living, id, func(m members.Member, id gossip.NodeID) int { return cmp.Compare(m.NodeID, id) })
		return !ok
	})
}

// followSequence records the sequence number of a report, and schedules a repair if it does not follow the previous
// one, unless a snapshot has covered the gap or the first one is about to. It reports whether the writer is new. The
// caller must hold l.mu.
func (l *Limiter) followSequence(id gossip.NodeID, sequence uint64, isCopied bool) (isNew bool) {
	p, isKnown := l.repairs.peers[id]
	now := l.now()
	switch {
	case sequence == 1:
		p.newUntil = now + warmUp
	case sequence == p.sequence || sequence == p.sequence+1:
	case !isKnown && !l.hasFetched:
		p.uncovered = sequence - 1
	case !isCopied:
		l.scheduleRepair(repair{id: id})
	}
	p.sequence = sequence
	l.repairs.peers[id] = p
	return now < p.newUntil
}

// adoptSequences takes from a snapshot how far it covers the reports of the living members. The next report of a member that
// the limiter has not heard of would otherwise look as if all earlier ones were lost. The caller must hold l.mu.
func (l *Limiter) adoptSequences(sequences map[gossip.NodeID]uint64) {
	for _, m := range l.view.Living() {
		p, isKnown := l.repairs.peers[m.NodeID]
		switch covered := sequences[m.NodeID]; {
		case !isKnown && covered > 0 && m.NodeID != l.g.GetNodeID():
			l.repairs.peers[m.NodeID] = peer{sequence: covered}
		case isKnown && covered >= p.uncovered:
			p.uncovered = 0
			l.repairs.peers[m.NodeID] = p
		}
	}
}

// repairUncovered schedules a repair for each member whose earlier reports the first search has not brought, because the copy
// has failed or its source had missed them too. The caller must hold l.mu.
func (l *Limiter) repairUncovered() {
	for _, id := range slices.Sorted(maps.Keys(l.repairs.peers)) {
		if p := l.repairs.peers[id]; p.uncovered != 0 {
			p.uncovered = 0
			l.repairs.peers[id] = p
			l.scheduleRepair(repair{id: id})
		}
	}
}

// noteMember schedules a repair if a member has been out of contact, because the reports that it wrote meanwhile may
// have expired, so that no gap shows. A member that joins long after its start has been out of contact too.
func (l *Limiter) noteMember(e members.Event) {
	if e.Replay || e.Kind != members.Joined && e.Kind != members.Recovered {
		return
	}
	node := hook.Of(l.g)
	incarnation, startedBy := node.LatestRun(uint64(e.Member.NodeID))
	l.mu.Lock()
	defer l.mu.Unlock()
	if now, _ := node.Now(); e.Kind == members.Recovered || incarnation != 0 && now-startedBy > warmUp {
		l.scheduleRepair(repair{id: e.Member.NodeID})
	}
}

// scheduleRepair adds next to the pending repairs. The caller must hold l.mu.
func (l *Limiter) scheduleRepair(next repair) {
	r := &l.repairs
	if l.copying.Err() != nil || next.id == l.g.GetNodeID() || slices.ContainsFunc(r.pending, func(p repair) bool { return p.id == next.id }) {
		return
	}
	r.pending = append(r.pending, next)
	if r.timer == nil {
		r.timer = l.g.Clock().AfterFunc(fetchPause, l.startRepair)
	}
}

// startRepair runs a repair on a new goroutine, because the function of a timer must not block.
func (l *Limiter) startRepair() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.goroutines.Go(l.repairNext)
	}
}

// repairNext merges the buckets of the first pending member that is still living, and schedules the next repair.
func (l *Limiter) repairNext() {
	node, r := hook.Of(l.g), &l.repairs
	node.Gate("repair of rate limiter " + l.name)
	l.mu.Lock()
	r.pending = slices.DeleteFunc(r.pending, func(p repair) bool { return node.Incarnation(uint64(p.id)) == 0 })
	if len(r.pending) == 0 {
		r.pending, r.timer = nil, nil
		l.mu.Unlock()
		return
	}
	next := r.pending[0]
	r.pending = r.pending[1:] // a gap that opens during the call needs another repair
	l.mu.Unlock()

	began := l.now()
	s, size, err := l.download(l.copying, next.id, min(minFetchTimeout<<next.failures, maxFetchTimeout))
	l.catchUp(s, l.now()-began)

	l.mu.Lock()
	defer l.mu.Unlock()
	next.failures++
	if err != nil && next.failures < fetchAttempts {
		l.scheduleRepair(next)
	} else if err != nil {
		l.warnOfFailedCopy(err)
	}
	if l.ctx.Err() == nil {
		r.timer = l.g.Clock().AfterFunc(max(fetchPause, time.Duration(size)*time.Second/repairBudget), l.startRepair)
	}
}

// catchUp empties each bucket as far as s says, which was taken at most the given time ago. Unlike adopt, it treats s
// like a report without requests, because the limiter is already counting the requests in reports.
func (l *Limiter) catchUp(s snapshot, age time.Duration) {
	l.eachUsage(s, age, func(b *bucket, used float64) { b.catchUp(&l.rules, used, age) })
}
