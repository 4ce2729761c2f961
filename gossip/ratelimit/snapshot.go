package ratelimit

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// This file implements snapshots, in which a limiter passes its buckets to a new one. Nodes of different releases must
// understand each other, so any change of the format requires a new snapshotVersion.
//
// A snapshot is the version byte, a byte that is 1 if the snapshot is complete, the writer's limit, the sequence number of
// the receiver's latest report that it includes or else 0, and then records until the end. A record is the tenant's ID as in
// a report, and the thousandths of a token that are missing from its bucket, including any debt. Numbers are unsigned
// varints.

const (
	snapshotVersion = 1

	// tokenParts is the resolution of a snapshot. With whole tokens, every deploy would give each tenant a request.
	tokenParts = 1000

	maxSnapshotSize = 2 + 2*binary.MaxVarintLen64 + maxTenants*(idSize+binary.MaxVarintLen64)
)

// A snapshot describes the buckets of a limiter that are not full.
type snapshot struct {
	isComplete bool // the limiter is open, and is not waiting for another member's buckets itself
	limit      uint64
	sequence   uint64 // of the receiver's latest report that the buckets include, or 0
	buckets    []usage
}

// A usage says how much is missing from one tenant's bucket.
type usage struct {
	id    tenantID
	parts uint64 // in units of 1/tokenParts
}

// snapshot returns the limiter's current buckets, for a limiter on the given node.
func (l *Limiter) snapshot(receiver gossip.NodeID) snapshot {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.exchange.isShared = true
	r, now := &l.rules, l.now()
	s := snapshot{isComplete: l.hasFetched && l.ctx.Err() == nil, limit: uint64(r.limit),
		sequence: l.exchange.reporters[l.key(receiver)].sequence, buckets: make([]usage, 0, len(l.table.buckets))}
	for _, b := range l.table.buckets {
		b.advance(r, now)
		used := r.limit - b.tokens
		if !r.unheard {
			used -= float64(b.pending.admitted) // the receiver gets these with the next report
		}
		if parts := math.Round(used * tokenParts); parts > 0 {
			s.buckets = append(s.buckets, usage{b.id, uint64(parts)})
		}
	}
	return s
}

// adopt empties each bucket as far as s says, which was taken at most the given time ago. The limiter may already know
// of some of the requests in s, so it takes the larger use instead of the sum. It adds only its own requests that s
// does not include.
func (l *Limiter) adopt(s snapshot, age time.Duration) {
	l.mu.Lock()
	l.exchange.countsFrom = l.now()
	l.mu.Unlock()
	limit := float64(s.limit)
	for batch := range slices.Chunk(s.buckets, sweepBatch) {
		l.mu.Lock()
		l.observeCluster()
		r, now := &l.rules, l.now()
		for _, u := range batch {
			b := l.bucket(u.id, now)
			tokens := r.convert(limit-float64(u.parts)/tokenParts, limit) + r.rate*age.Seconds()
			if tokens -= float64(b.pending.admitted); s.sequence != l.exchange.sequence && !l.exchange.isShared {
				tokens -= float64(b.sent.admitted)
			}
			b.charge(r, b.tokens-tokens)
		}
		l.mu.Unlock()
	}
}

func (s snapshot) encode() []byte {
	value := []byte{snapshotVersion, 0}
	if s.isComplete {
		value[1] = 1
	}
	value = binary.AppendUvarint(binary.AppendUvarint(value, s.limit), s.sequence)
	for _, u := range s.buckets {
		value = binary.AppendUvarint(binary.BigEndian.AppendUint64(value, uint64(u.id)), u.parts)
	}
	return value
}

// decodeSnapshot returns the snapshot in value. The result ok is false if any part of it is malformed.
func decodeSnapshot(value []byte) (s snapshot, ok bool) {
	if len(value) < 2 || value[0] != snapshotVersion || value[1] > 1 {
		return snapshot{}, false
	}
	s.isComplete = value[1] == 1
	rest := reader(value[2:])
	if !rest.uvarint(&s.limit) || s.limit < 1 || s.limit > maxLimit || !rest.uvarint(&s.sequence) {
		return snapshot{}, false
	}
	for len(rest) > 0 {
		var u usage
		if !rest.id(&u.id) || !rest.uvarint(&u.parts) {
			return snapshot{}, false
		}
		s.buckets = append(s.buckets, u)
	}
	return s, true
}
