package ratelimit

import (
	"cmp"
	"iter"
	"time"
)

const (
	// maxTenants bounds the number of buckets with the default limit, because clients may be able to choose their
	// tenant names.
	maxTenants = 1 << 18

	// protectedTenants is the number of those buckets that are never evicted. Evicting the least used of all would not
	// protect anyone from a flood of new names that each use up their limit.
	protectedTenants = maxTenants / 2

	// maxTenantLimits bounds the number of tenants that have their own limits.
	maxTenantLimits = 1 << 20

	// evictionSample is the number of buckets among which a full table chooses the one to evict.
	evictionSample = 8

	// evictionStride is the distance between those buckets. Neighbors are often equally heavy, because reports are
	// sorted. It is odd, so that every bucket gets its turn.
	evictionStride = 81_007
)

// A table holds the quotas of all tenants, and the buckets of those that are not idle. No result depends on the
// iteration order of a map, so that simulations are reproducible.
type table struct {
	defaultQuota *quota
	quotas       map[tenantID]*quota // of the tenants that have their own; may be nil

	// Each value of byID is in one of two lists, depending on whether the tenant had its own quota when the bucket was
	// created, or when evict met it. Only common[protectedTenants:] can be evicted. No bucket moves there from a lower index.
	byID        map[tenantID]*bucket
	own, common []*bucket

	hand    int // the index among the unprotected buckets at which the next search for a victim starts
	active  int // the number of buckets that the last sweep found active, plus those created since
	evicted uint64
	salt    uint64 // differs between nodes; see find
}

// quotaOf returns the quota of a tenant.
func (t *table) quotaOf(id tenantID) *quota { return cmp.Or(t.quotas[id], t.defaultQuota) }

// all returns the buckets, with the protected ones first.
func (t *table) all() iter.Seq[*bucket] {
	return func(yield func(*bucket) bool) {
		for _, list := range [...][]*bucket{t.own, t.common} {
			for _, b := range list {
				if !yield(b) {
					return
				}
			}
		}
	}
}

// find returns the bucket of a tenant, advanced to now. A tenant without a bucket gets a full one. The argument
// expectsQuota says that the tenant has its own quota on a peer, which this node may have yet to learn.
func (t *table) find(id tenantID, expectsQuota bool, r *rules, now time.Duration) *bucket {
	b := t.byID[id]
	if b != nil {
		b.advance(r, now)
		return b
	}
	q := t.quotaOf(id)
	switch {
	case (expectsQuota || q != t.defaultQuota) && len(t.own) < maxTenantLimits:
		b = new(bucket)
		t.own = append(t.own, b)
	case len(t.common) < maxTenants:
		b = new(bucket)
		t.common = append(t.common, b)
	default:
		b = t.evict(r, now)
	}
	t.active++

	// If all nodes started with the same credit, evenly spread requests would win on all of them at the same time.
	const golden = 0x9e3779b97f4a7c15
	credit := float32((uint64(id)+t.salt*golden)>>40) / (1 << 24)

	// An evicted bucket is reused with its place in the queue, so that the queue is bounded too.
	*b = bucket{quota: q, id: id, at: now, tokens: q.limit, credit: credit, queued: b.queued}
	if t.byID == nil {
		t.byID = make(map[tenantID]*bucket)
	}
	t.byID[id] = b
	return b
}

// evict removes the least used of a few unprotected buckets from byID, and returns it. Evicting the oldest bucket
// instead would let a tenant reset its own bucket with a flood of new names. If it comes across a tenant that has been
// given its own quota, it moves that bucket to t.own instead, and returns a new one in its place.
func (t *table) evict(r *rules, now time.Duration) (victim *bucket) {
	unprotected := t.common[protectedTenants:]
	for range evictionSample {
		t.hand = (t.hand + evictionStride) % len(unprotected)
		b := unprotected[t.hand]
		if b.quota != t.defaultQuota && len(t.own) < maxTenantLimits {
			t.own, unprotected[t.hand] = append(t.own, b), new(bucket)
			return unprotected[t.hand]
		}
		b.advance(r, now)
		if victim == nil || t.weight(b) < t.weight(victim) {
			victim = b
		}
	}
	delete(t.byID, victim.id)
	t.evicted++
	return victim
}

// weight returns how much the eviction of b would lose, relative to a limit. A flood of new names has the default limit.
// A higher limit does not count, because the flood would otherwise displace a large tenant again and again before it
// had used a comparable part of its limit.
func (t *table) weight(b *bucket) float64 {
	return max(b.limit-b.tokens, b.formerUse.left(b.at)) / min(b.limit, t.defaultQuota.limit)
}

// setDefault changes the quota of the tenants that do not have their own.
func (t *table) setDefault(q *quota, r *rules, now time.Duration) {
	if *q == *t.defaultQuota {
		return // a program may set the limit at every reload of its settings
	}
	for b := range t.all() {
		if b.quota == t.defaultQuota {
			b.advance(r, now)
			b.setQuota(r, q)
		}
	}
	t.defaultQuota = q
}

// setQuota gives a tenant its own quota, or the default one if q is nil. It returns false, and changes nothing, if too
// many tenants have their own.
func (t *table) setQuota(id tenantID, q *quota, r *rules, now time.Duration) bool {
	switch {
	case q == nil:
		delete(t.quotas, id)
		if len(t.quotas) == 0 {
			t.quotas = nil // a map never shrinks
		}
	case t.quotas == nil:
		t.quotas = map[tenantID]*quota{id: q}
	case len(t.quotas) >= maxTenantLimits && t.quotas[id] == nil:
		return false
	default:
		t.quotas[id] = q
	}
	if b := t.byID[id]; b != nil {
		b.advance(r, now)
		b.setQuota(r, t.quotaOf(id))
	}
	return true
}

// sweep examines up to sweepBatch buckets of t.own or t.common from index i on, and frees the idle ones. It returns the
// index at which to continue, or -1 at the end, and the number of active buckets among them.
func (t *table) sweep(list *[]*bucket, i int, r *rules, now time.Duration) (next, active int) {
	for range sweepBatch {
		buckets := *list
		if i >= len(buckets) {
			return -1, active
		}
		b, last := buckets[i], len(buckets)-1
		b.advance(r, now)
		if b.isActive() {
			active++
		}
		if !b.isIdle() {
			i++
			continue
		}
		delete(t.byID, b.id)
		buckets[i], buckets[last] = buckets[last], nil
		*list = buckets[:last]
	}
	return i, active
}

// shrink releases the capacity of a table that is mostly empty, because a map never shrinks.
func (t *table) shrink() {
	if len(t.byID) >= (cap(t.own)+cap(t.common))/8 {
		return
	}
	t.own, t.common = append([]*bucket(nil), t.own...), append([]*bucket(nil), t.common...)
	t.byID = make(map[tenantID]*bucket, len(t.byID))
	for b := range t.all() {
		t.byID[b.id] = b
	}
}
