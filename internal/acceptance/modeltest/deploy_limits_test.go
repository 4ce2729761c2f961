package modeltest

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// isFull reports whether p is too close to a limit for one more entry.
func isFull(p *pod) bool {
	s := p.node.Status()
	return s.Bytes+largeFiller+1000 > s.BytesLimit || s.Infos+1 >= s.InfosLimit ||
		p.spec.limits.WriterBytes != 0 && s.WriterBytes+largeFiller+1000 > p.spec.limits.WriterBytes
}

// lacksRoom reports whether the entries of the live pods, and of the pods in also, together exceed a limit of p.
func (f *fleet) lacksRoom(p *pod, also ...*pod) bool {
	limits := p.spec.limits
	if limits == (gossip.Limits{}) {
		return false
	}
	if f.isTooSmall(p) {
		return true
	}
	sizes, total, hidden := map[string]int{}, int64(0), 0
	hasHidden := f.mayBeHidden() > 0
	for _, q := range append(f.live(), also...) {
		if hasHidden {
			u := q.node.Usage()
			hidden, total = max(hidden, u.Hidden), max(total, u.HiddenBytes)
		}
		for key, info := range q.node.Infos("") {
			sizes[key] = max(sizes[key], len(info.Value))
		}
	}
	for key, size := range sizes {
		if limits.Value != 0 && size > limits.Value {
			return true
		}
		total += int64(len(key) + size + gossip.EntryOverhead)
	}
	// The documentation lets a node accept a quarter more from its peers, so a cluster that is merely full fits.
	return limits.Bytes != 0 && total > limits.Bytes*9/8 || limits.Infos != 0 && len(sizes)+hidden > limits.Infos*9/8
}

// isTooSmall reports whether p is a new pod that may not use its margin, because it exceeds its Limits.Bytes and all hubs
// in service have a higher limit.
func (f *fleet) isTooSmall(p *pod) bool {
	limit := p.spec.limits.Bytes
	isAsSmall := func(q *pod) bool {
		return !q.spec.dialOnly && !q.draining && q.spec.limits.Bytes != 0 && q.spec.limits.Bytes <= limit
	}
	return p.ready == 0 && limit != 0 && p.node.Status().Bytes > limit && !slices.ContainsFunc(f.serving(), isAsSmall)
}

// isLopsided reports whether a pod that has passed the readiness check has no room for an entry that another has,
// or has yet to fetch such an entry.
func (f *fleet) isLopsided(also ...*pod) bool {
	return slices.ContainsFunc(append(f.live(), also...), func(p *pod) bool {
		return p.ready != 0 && (f.lacksRoom(p, also...) || p.node.Status().Incomplete)
	})
}

// isReserveSpent reports whether p has used three quarters of its reserve, which is an eighth of a limit. Only then may
// it refuse an ephemeral key or a share.
func isReserveSpent(p *pod) bool {
	const entry = 300 // an upper bound on the size of such an entry, in bytes
	s := p.node.Status()
	return s.Bytes+entry > s.BytesLimit*35/32 || s.Infos >= s.InfosLimit*35/32
}

// wasReserveSpent reports whether p has had too little time to repeat a write for which even the reserve was too small.
func (f *fleet) wasReserveSpent(p *pod) bool {
	return p.isLive() && (isReserveSpent(p) || p.spentAt != 0 && f.now() < p.spentAt+2*grace)
}

// noteLimits records how p and its peers stand to their limits. The monitor calls it twice a second.
func (f *fleet) noteLimits(p *pod) {
	if isReserveSpent(p) {
		p.spentAt = f.now()
	}
	s := p.node.Status()
	if s.Incomplete || s.Withheld > 0 {
		p.shortAt, f.reachedLimit = f.now(), true
	}
	for _, l := range s.Links {
		if !hasDropped(f.latest(l.Peer.NodeID)) {
			return
		}
	}
	if len(s.Links) > 0 {
		p.starvedAt = f.now()
	}
}

// hasDropped reports whether p, which may be nil, is running and reports dropped entries.
func hasDropped(p *pod) bool { return p != nil && p.isLive() && p.node.Status().Incomplete }

// wasStarvedOf reports whether all peers of p are full and have dropped c, or p has had too little time to catch up from
// another peer. Full pods forward new entries, but cannot supply the earlier ones that they have dropped.
func (f *fleet) wasStarvedOf(p *pod, c *connection) bool {
	for _, l := range p.node.Status().Links {
		if q := f.latest(l.Peer.NodeID); hasDropped(q) && slices.Contains(f.usersOf(q), c) {
			return false
		}
	}
	return p.starvedAt != 0 && f.now() < p.starvedAt+grace
}

// wasShort reports whether p has no room for the data, or has had too little time to fetch what it dropped.
func (f *fleet) wasShort(p *pod) bool {
	return f.lacksRoom(p) || p.node.Status().Incomplete || p.shortAt != 0 && f.now() < p.shortAt+grace
}

// quietTime is longer than the longest backoff of any repair.
const quietTime = 35 * time.Second

// checkQuietAtLimit checks that the cluster is quiet while some pod has no room for the data, and that such a pod
// does not differ from the others silently.
func (f *fleet) checkQuietAtLimit() {
	f.awaitMoves()
	if !slices.ContainsFunc(f.live(), func(p *pod) bool { return f.lacksRoom(p) }) {
		return
	}
	f.sleep(2 * quietTime)
	if !f.calm {
		f.sleep(healLimit - 2*quietTime)
	}
	f.checkQuiet()
	for _, p := range f.serving() {
		if s := p.node.Status(); s.Incomplete || s.Withheld > 0 || s.Lag.Writes > 0 {
			continue
		}
		for _, x := range f.facts {
			isHolder := func(q *pod) bool { return f.shown(q, x.key) == x.update }
			if x.update != nil && !x.forgiven && f.lacks(p, x) && slices.ContainsFunc(f.serving(), isHolder) {
				f.violate(p, "silent: %v reports no problem, but lacks %v", p, x)
			}
		}
	}
}

// checkQuiet checks that the pods send little more than heartbeats and the refreshes of their ephemeral keys. They may
// still be choosing better peers after a rollout, but must soon stop.
func (f *fleet) checkQuiet() {
	// Each pair of pods may have a link, and each pod refreshes a key on every other.
	const bytesPerPairAndSecond, attempts = 150, 4
	for attempt := 1; !f.over(); attempt++ {
		pods := f.live()
		n, before := uint64(len(pods)), sumStats(pods)
		f.sleep(quietTime)
		after := sumStats(pods)
		f.counts["quiet periods"]++
		bytes := after.BytesSent - before.BytesSent
		// Failed dials do not count, because nodes keep trying to reach members that have crashed.
		isDialing := after.Dials-before.Dials > after.DialsFailed-before.DialsFailed+3*n
		if bytes > n*n*bytesPerPairAndSecond*uint64(quietTime/time.Second) || isDialing && attempt == attempts {
			f.violate(pods[0], "busy: %d idle pods sent %d bytes and made %d dials in %v",
				n, bytes, after.Dials-before.Dials, quietTime)
		}
		if !isDialing {
			return
		}
	}
}

// sumStats returns the totals of the counters that checkQuiet uses.
func sumStats(pods []*pod) (sum gossip.Stats) {
	for _, p := range pods {
		s := p.node.Stats()
		sum.BytesSent, sum.Dials, sum.DialsFailed = sum.BytesSent+s.BytesSent, sum.Dials+s.Dials, sum.DialsFailed+s.DialsFailed
	}
	return sum
}
