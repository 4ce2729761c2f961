package ratelimit

import (
	"math"
	"time"
)

const (
	// localShare is the fraction of the limit that a node may spend before its peers know, however many there are. It
	// trades the excess of a burst on all nodes against the refusals of a client that keeps its connection to one.
	localShare = 0.25

	// surgeFactor is the multiple of its share of a bucket that a node may spend before its peers know, if that is more.
	surgeFactor = 1.5

	// minSurge is the number of requests that a node may admit before its peers know of them, however small its share
	// of the bucket is. With one, a tenant far below its limit would often be refused for using a node twice in a row.
	minSurge = 2

	// epsilon absorbs rounding errors, so that a token is available exactly when it is due.
	epsilon = 1e-9
)

// rules holds what all buckets of a limiter have in common.
type rules struct {
	maxCost  float64       // the most tokens that this node has admitted in one request
	nodes    float64       // the number of living members; at least 1
	interval time.Duration // the current time between two reports of a node
	unheard  bool          // this node's reports do not reach its peers
}

// memory returns the time constant of a bucket's moving counts, in seconds. It exceeds the interval, so that the
// counts do not collapse between two reports.
func (r *rules) memory() float64 { return 2 * r.interval.Seconds() }

// A quota is a limit with its period. It is immutable, and buckets share it.
type quota struct {
	limit  float64 // the capacity of a bucket, in tokens
	rate   float64 // the rate at which a bucket refills, in tokens per second
	period time.Duration
}

func newQuota(limit int, period time.Duration) *quota {
	return &quota{limit: float64(limit), rate: float64(limit) / period.Seconds(), period: period}
}

// slack returns the number of tokens by which two replicas of a busy bucket may differ only because of late reports.
func (q *quota) slack(r *rules) float64 { return q.rate * r.memory() }

// maxDebt returns the number of tokens that a tenant can owe. It is about what a burst on all nodes can cause, so that
// a wrong report cannot lock the tenant out for long.
func (q *quota) maxDebt(r *rules) float64 {
	slack := q.slack(r)
	return max(2*(q.limit+slack), r.nodes*(localShare*q.limit+slack)) + r.nodes*max(minSurge, min(r.maxCost, q.limit))
}

// counts holds the total costs of some requests of one tenant, by outcome.
type counts struct{ admitted, refused uint64 }

// A bucket is this node's replica of one tenant's token bucket. Every admitted request takes its cost from every
// replica, which is what keeps the mean rate exact. The other fields only decide when and where the tokens are spent.
//
// Call advance before any other method.
type bucket struct {
	*quota
	id tenantID
	at time.Duration // the time to which the other fields refer

	// tokens is negative if the nodes together have admitted too much.
	tokens float64

	// This node's requests are first pending, and then sent. They are added to own one interval after they were sent,
	// when the reports have arrived that the peers wrote about the same time.
	pending, sent counts

	// These counts of requests decay exponentially; see rules.memory.
	own, peerAdmitted, peerRefused float64

	// formerUse is nil unless the tenant has recently had another quota, here or on a peer.
	formerUse *formerUse

	// waived is the debt that lowering the limit has forgiven, in tokens. It is 0 again once the bucket is full. See setQuota.
	waived float64

	// changedUntil is the time up to which reports may have been written before the quota changed here.
	changedUntil time.Duration

	// debtKnownAt is a time from which every peer with the same quota refuses the tenant. It is set when the debt exceeds
	// one period, and is 0 again once the debt is below half a period. See isDisputed.
	debtKnownAt time.Duration

	// disputedUntil is the time up to which the requests in reports have probably been admitted under another quota.
	disputedUntil time.Duration

	// credit, from 0 to 1, accumulates the fractions of requests that take admits under contention.
	credit float32

	// jumps counts the large changes of the quota, up to maxJumps, since it last stayed the same for a minute.
	jumps uint8

	postponed uint16 // the number of successive reports that have left out the pending requests

	queued bool // the bucket is in exchange.queue
}

// advance refills b and decays its counts up to now.
func (b *bucket) advance(r *rules, now time.Duration) {
	elapsed := (now - b.at).Seconds()
	if elapsed <= 0 {
		return
	}
	decay := math.Exp(-elapsed / r.memory())
	b.at, b.own, b.peerAdmitted, b.peerRefused = now, b.own*decay, b.peerAdmitted*decay, b.peerRefused*decay

	// Peers have probably spent tokens that they have yet to report. A replica that stopped refilling at the limit
	// would lose the tokens that pay for those requests, and then refuse a tenant that is within its limit.
	b.tokens = min(b.tokens+b.rate*elapsed, b.limit+b.peerUse(r))
	if b.tokens >= -b.limit/2 {
		b.debtKnownAt = 0
	}
	if b.tokens >= b.limit-epsilon {
		b.waived = 0
	}
}

// peerUse returns the peers' recent admissions, without any burst beyond the sustained rate.
func (b *bucket) peerUse(r *rules) float64 { return min(b.peerAdmitted, b.slack(r)) }

// take decides one request that costs n tokens, and records the outcome.
func (b *bucket) take(r *rules, n uint64) bool {
	cost := float64(n)
	if b.tokens < cost-epsilon || b.isSurging(r) || !b.winsContention(r) {
		b.pending.refused += n
		return false
	}
	b.pending.admitted += n
	if cost > r.maxCost {
		r.maxCost = cost
	}
	if r.unheard {
		b.charge(r, cost*r.nodes) // the peers are probably unheard too, so assume that each of them admits as much
	} else {
		b.tokens -= cost
	}
	return true
}

// delay returns the number of seconds after which take admits a request of the given cost, unless others come first.
// It works on a copy of the bucket.
func (b bucket) delay(r *rules, cost float64) (seconds float64) {
	if b.tokens < cost-epsilon {
		seconds, b.tokens = (cost-b.tokens)/b.rate, cost
	}
	if b.isSurging(r) {
		seconds = max(seconds, 3*r.interval.Seconds()) // two rounds, and time for their writes
	}
	if b.tokens < b.peerRefused {
		seconds = max(seconds, r.memory()*math.Log(b.peerRefused/b.tokens)) // until the contention has decayed
	}
	return seconds
}

// isSurging reports whether this node must hear from its peers before it admits more. A burst looks the same whether
// it arrives on one node or on all, so without this rule every node would spend the whole bucket.
//
// A node may always spend localShare of the limit, not counting what has been refilled since. It may also spend a
// multiple of its share of the bucket, which is an equal part, or its part of the tenant's recent requests if that is
// larger. Steady traffic on the peers adds to the allowance, so that random variation in a tenant's requests is not
// taken for a burst.
func (b *bucket) isSurging(r *rules) bool {
	spent := float64(b.pending.admitted + b.sent.admitted)
	if local := localShare*b.limit - 1 + epsilon; r.unheard || spent <= local || b.limit-b.tokens-b.peerUse(r) <= local {
		return false
	}
	share := max(1/r.nodes, b.own/(b.own+b.peerAdmitted+b.peerRefused+1))
	return spent >= max(minSurge, surgeFactor*share*(b.tokens+spent+2*b.peerUse(r)))
}

// winsContention thins out the requests of a tenant that peers are refusing. Otherwise all nodes would spend each new
// token, and the cluster would alternate between admitting everything and repaying the debt. The admitted fraction
// follows that of the peers, and rises with the unspent tokens.
func (b *bucket) winsContention(r *rules) bool {
	if b.tokens >= b.peerRefused {
		return true
	}
	b.credit += float32((b.peerUse(r) + b.tokens) / (b.peerAdmitted + b.peerRefused))
	if b.credit < 1 {
		return false
	}
	b.credit--
	return true
}

// charge removes n tokens, unless the tenant would then owe more than quota.maxDebt.
func (b *bucket) charge(r *rules, n float64) {
	b.tokens = min(b.tokens, max(b.tokens-n, -b.maxDebt(r)))
}

// used returns the number of whole tokens that are missing from b, not counting any debt.
func (b *bucket) used() uint64 {
	return uint64(b.limit - min(max(b.tokens, 0), b.limit) + epsilon)
}

// merge applies a peer's record of the given age. A peer that is new may not have copied the buckets yet. The result
// says whether the peer admits requests from a replica that is much fuller than b, as after a restart or a partition,
// and should be corrected.
func (b *bucket) merge(r *rules, rec record, age time.Duration, peerIsNew bool) (peerIsBehind bool) {
	b.charge(r, float64(rec.admitted))
	b.peerAdmitted += float64(rec.admitted)
	b.peerRefused += float64(rec.refused)
	if b.isDisputed(r, rec, age, peerIsNew) {
		b.dispute(r)
	}
	if b.at-age < b.disputedUntil {
		b.forgive(b.at - age)
	}
	if used := float64(rec.used); used > b.limit {
		b.rememberUnknown(used, b.at-age)
	}

	tolerance := b.catchUp(r, float64(rec.used), age)
	return rec.admitted > 0 && float64(b.used()) > float64(rec.used)+tolerance+1
}

// catchUp empties b as far as a peer's replica was the given time ago, if that is much further, because this node has
// then missed reports. It causes no debt. It returns the difference that it tolerates.
func (b *bucket) catchUp(r *rules, used float64, age time.Duration) (tolerance float64) {
	tolerance = b.slack(r) + b.rate*age.Seconds()
	b.tokens = min(b.tokens, max(b.limit-used, 0)+tolerance)
	return tolerance
}

// isActive reports whether the tenant has made a request on any node within the last few report intervals.
func (b *bucket) isActive() bool {
	return b.queued || b.sent != counts{} || b.own+b.peerAdmitted+b.peerRefused >= 0.1
}

// isIdle reports whether b is equivalent to a new bucket.
func (b *bucket) isIdle() bool {
	return b.tokens >= b.limit && !b.isActive() && b.formerUse.left(b.at) == 0
}
