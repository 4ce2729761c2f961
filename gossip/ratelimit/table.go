package ratelimit

import (
	"cmp"
	"time"
)

const (
	// maxTenants bounds the memory of a limiter, because clients may be able to choose their tenant names.
	maxTenants = 1 << 16

	// maxTenantLimits bounds the number of tenants that have their own limits.
	maxTenantLimits = 1 << 20

	// evictionSample is the number of buckets among which a full table chooses the one to evict.
	evictionSample = 8
)

// A table holds the quotas of all tenants, and the buckets of those that are not idle. No result depends on the
// iteration order of a map, so that simulations are reproducible.
type table struct {
	defaultQuota *quota
	quotas       map[tenantID]*quota // of the tenants that have their own; may be nil

	byID    map[tenantID]*bucket
	buckets []*bucket // the values of byID
	hand    int       // the index in buckets at which the next search for a victim starts
	evicted uint64
	salt    uint64 // differs between nodes; see find
}

// quotaOf returns the quota of a tenant.
func (t *table) quotaOf(id tenantID) *quota { return cmp.Or(t.quotas[id], t.defaultQuota) }

// find returns the bucket of a tenant, advanced to now. A tenant without a bucket gets a full one.
func (t *table) find(id tenantID, r *rules, now time.Duration) *bucket {
	b := t.byID[id]
	if b != nil {
		b.advance(r, now)
		return b
	}
	if len(t.buckets) < maxTenants {
		b = new(bucket)
		t.buckets = append(t.buckets, b)
	} else {
		b = t.evict(r, now)
	}
	// If all nodes started with the same credit, evenly spread requests would win on all of them at the same time.
	const golden = 0x9e3779b97f4a7c15
	credit := float32((uint64(id)+t.salt*golden)>>40) / (1 << 24)

	// An evicted bucket is reused with its place in the queue, so that the queue is bounded too.
	q := t.quotaOf(id)
	*b = bucket{quota: q, id: id, at: now, tokens: q.limit, credit: credit, queued: b.queued}
	if t.byID == nil {
		t.byID = make(map[tenantID]*bucket)
	}
	t.byID[id] = b
	return b
}

// evict removes the least used of a few buckets from byID, and returns it. Evicting the oldest bucket instead would
// let a tenant reset its own bucket with a flood of new names.
func (t *table) evict(r *rules, now time.Duration) (victim *bucket) {
	for range evictionSample {
		t.hand = (t.hand + 1) % len(t.buckets)
		b := t.buckets[t.hand]
		if b.advance(r, now); victim == nil || t.weight(b) < t.weight(victim) {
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
	for _, b := range t.buckets {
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
		if delete(t.quotas, id); len(t.quotas) == 0 {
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

// sweep examines up to n buckets from index i on, and frees the idle ones. It returns the index at which to continue,
// or -1 at the end.
func (t *table) sweep(i, n int, r *rules, now time.Duration) int {
	for range n {
		if i >= len(t.buckets) {
			return -1
		}
		b, last := t.buckets[i], len(t.buckets)-1
		if b.advance(r, now); !b.isIdle() {
			i++
			continue
		}
		delete(t.byID, b.id)
		t.buckets[i], t.buckets[last] = t.buckets[last], nil
		t.buckets = t.buckets[:last]
	}
	return i
}

// shrink releases the capacity of a table that is mostly empty, because a map never shrinks.
func (t *table) shrink() {
	if len(t.buckets) >= cap(t.buckets)/8 {
		return
	}
	t.buckets = append([]*bucket(nil), t.buckets...)
	t.byID = make(map[tenantID]*bucket, len(t.buckets))
	for _, b := range t.buckets {
		t.byID[b.id] = b
	}
}
