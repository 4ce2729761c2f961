package ratelimit

import "time"

// This file keeps a bucket right while its quota changes, which happens at a different time on each node. Two things
// can go wrong. What peers admit under a higher limit looks like the excess of a burst, and would lock the tenant out
// for many periods; see isDisputed. And a bucket forgets use that does not fit under its limit, or that it refills too
// fast, which would refill the tenant when the real quota arrives; see formerUse.

// debtSpread is the number of report intervals in which all nodes learn of a debt, and report what they have admitted
// until then.
const debtSpread = 4

// similarity is the factor within which a change of a quota is an adjustment, which forgives no burst.
const similarity = 2

// maxJumps is the number of large changes of a quota that may be a mistake and its correction. Further ones are taken for
// the work of a controller.
const maxJumps = 2

// maxFormerPeriod is the longest period under which use is remembered. A longer one means that the tenant is paused.
const maxFormerPeriod = 10 * 365 * 24 * time.Hour

// isDisputed reports whether a record shows that its writer has a higher limit or a shorter period. Reports do not
// state the quota. But with the same quota, a peer cannot have used more than the limit, cannot admit much more between
// two reports, and stops admitting soon after a burst has caused a large debt. Slightly more use shows nothing, because
// the report may have crossed an adjustment.
func (b *bucket) isDisputed(r *rules, rec record, age time.Duration, peerIsNew bool) bool {
	if b.tokens >= -b.limit {
		return false // there is nothing to forgive
	}
	if b.debtKnownAt == 0 {
		b.debtKnownAt = b.at + debtSpread*r.interval
	}
	return float64(rec.used) >= similarity*b.limit || float64(rec.admitted) > b.limit+2*b.slack(r) ||
		rec.admitted > 0 && !peerIsNew && b.at-age >= b.debtKnownAt
}

// isResumption reports whether a record of the given time shows that a peer admits requests again, after all peers had stopped
// because of a debt that b still has. The peer may have the same quota and merely a smaller debt, as after a change of the limit
// or a partition. Only the old debt is then in doubt, and a new burst must be repaid.
func (b *bucket) isResumption(r *rules, rec record, reported time.Duration) bool {
	spread := debtSpread * r.interval
	hadStopped := b.debtKnownAt != 0 && reported >= max(b.debtKnownAt+spread, b.disputedUntil)
	if !hadStopped || rec.admitted == 0 {
		return false
	}

	// With the same quota, the peer had no more tokens than it has refilled since it stopped.
	stoppedAt := max(b.debtKnownAt, b.disputedUntil) - spread
	refilled := b.rate*(reported-stoppedAt).Seconds() + b.slack(r) + 1 // reports round the used tokens down
	left := b.limit - float64(rec.used)
	return left >= 0 && left+float64(rec.admitted) <= refilled
}

// dispute notes that the quotas of the nodes differ, or have just differed, so that more such reports will follow.
func (b *bucket) dispute(r *rules) { b.disputedUntil = b.at + debtSpread*r.interval }

// forgive limits the debt to one period, because a report of the given time has caused it under another quota.
func (b *bucket) forgive(reported time.Duration) {
	excess := max(-b.limit-b.tokens, 0)
	b.tokens += excess
	if reported < b.changedUntil {
		b.waived += excess // as if the report had arrived before the change
	}
}

// setQuota changes the quota of b. What was used stays used, but a change causes a debt of one period at most. After a
// small change, the tenant still owes as many periods as before, so that it repays a burst.
//
// The rest is waived, and a higher limit gives the tenant that much less. Otherwise a limit that goes down and up all the
// time would hand out the difference in every cycle.
func (b *bucket) setQuota(r *rules, q *quota) {
	old, used := b.quota, b.limit-b.tokens
	b.quota = q
	if *q == *old {
		return
	}
	most, isSmall := 2*q.limit, isSimilar(q.limit, old.limit) && isSimilar(q.rate, old.rate)
	if isSmall {
		most = max(most, used*q.limit/old.limit)
	}
	restored := min(b.waived, max(q.limit-old.limit, 0)*max(used/old.limit, 1)) // in periods, the wait does not grow
	kept := min(max(used+restored, b.formerUse.under(q, b.at)), most)
	if b.at > b.changedUntil+retention {
		b.jumps = 0
	}
	b.tokens, b.waived, b.changedUntil = q.limit-kept, max(used+b.waived-kept, 0), b.at+debtSpread*r.interval
	if isSmall { // after an adjustment, a former use would hold the tenant to the lower of the two rates
		return
	}
	b.dispute(r)
	if b.jumps == maxJumps { // and likewise if large changes keep coming
		b.formerUse = nil
	} else {
		b.jumps++
		if old.period <= maxFormerPeriod {
			b.remember(formerUse{used: used, at: b.at, seconds: used / old.rate})
		}
	}
}

// isSimilar reports whether two limits or rates differ by less than a factor of similarity.
func isSimilar(a, b float64) bool { return a < similarity*b && b < similarity*a }

// A formerUse is what a tenant had used under another quota. It has no effect until the quota changes, and then counts
// as if the new quota had applied ever since. It is immutable. A nil *formerUse means none.
type formerUse struct {
	used    float64       // in tokens
	at      time.Duration // the time to which used refers
	seconds float64       // how long the other quota takes to refill used; the formerUse then expires
}

// secondsLeft returns the time until f expires.
func (f *formerUse) secondsLeft(now time.Duration) float64 {
	if f == nil {
		return 0
	}
	return max(f.seconds-(now-f.at).Seconds(), 0)
}

// left returns the tokens that the other quota has yet to refill.
func (f *formerUse) left(now time.Duration) float64 {
	if seconds := f.secondsLeft(now); seconds > 0 {
		return f.used * seconds / f.seconds
	}
	return 0
}

// under returns the tokens that would be missing now if the quota had changed to q at f.at.
func (f *formerUse) under(q *quota, now time.Duration) float64 {
	if f.secondsLeft(now) == 0 {
		return 0
	}
	return max(min(f.used, 2*q.limit)-q.rate*(now-f.at).Seconds(), 0)
}

// remember makes f the former use of b, unless the present one is larger or lasts much longer.
func (b *bucket) remember(f formerUse) {
	if f.left(b.at) > b.formerUse.left(b.at) && f.secondsLeft(b.at) >= b.formerUse.secondsLeft(b.at)/2 {
		kept := f // allocates only in this branch
		b.formerUse = &kept
	}
}

// rememberUnknown is like remember, for use under a quota whose period is unknown. The use lasts at least as long as a
// starting program may take to learn its limits.
func (b *bucket) rememberUnknown(used float64, at time.Duration) {
	b.remember(formerUse{used: used, at: at, seconds: max(b.period.Seconds(), retention.Seconds(), b.formerUse.secondsLeft(at))})
}
