package ratelimit

import (
	"time"
)

const (
	// maxTenants bounds the memory of a limiter, because clients may be able to choose their tenant names.
	maxTenants = 1 << 16

	// evictionSample is the number of buckets among which a full table chooses the one to evict.
	evictionSample = 8
)

// A table holds the buckets of the tenants that are not idle. The zero value is empty. No result depends on the
// iteration order of a map, so that simulations are reproducible.
type table struct {
	byID    map[tenantID]*bucket
	buckets []*bucket // the values of byID
	hand    int       // the index in buckets at which the next search for a victim starts
	evicted uint64
	salt    uint64 // differs between nodes; see find
}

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
	credit := float64((uint64(id)+t.salt*golden)>>11) / (1 << 53)

	// An evicted bucket is reused with its place in the queue, so that the queue is bounded too.
	*b = bucket{id: id, at: now, tokens: r.limit, credit: credit, queued: b.queued}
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
		if b.advance(r, now); victim == nil || b.tokens > victim.tokens {
			victim = b
		}
	}
	delete(t.byID, victim.id)
	t.evicted++
	return victim
}

// setLimit changes the limit and the rate in r, and converts all buckets.
func (t *table) setLimit(r *rules, limit, rate float64, now time.Duration) {
	old := *r
	r.limit, r.rate, r.maxCost = limit, rate, min(r.maxCost, limit)
	for _, b := range t.buckets {
		if b.advance(&old, now); limit != old.limit {
			tokens := b.tokens - float64(b.waived)
			b.tokens = r.convert(tokens, old.limit)
			b.waived = float32((old.limit - tokens) - (limit - b.tokens))
		}
	}
}

// sweep examines up to n buckets from index i on, and frees the idle ones. It returns the index at which to continue,
// or -1 at the end.
func (t *table) sweep(i, n int, r *rules, now time.Duration) int {
	for range n {
		if i >= len(t.buckets) {
			return -1
		}
		b, last := t.buckets[i], len(t.buckets)-1
		if b.advance(r, now); !b.isIdle(r) {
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
