package core

import (
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file decides from the hashes in a peer's high-water marks when an origin needs a full exchange (rule G8).
//
// Writes in flight make the hashes differ too, and a busy link is never without them. But a hash is a sum over entries, so the
// difference that a lost record causes stays the same whatever else is written, whereas that of a write ends when the write has
// reached both ends. A node therefore waits until it has seen the same difference twice.
//
// If the origin keeps making long-lived writes, each set of marks could cross other ones, and no difference would repeat. That cannot
// happen to the marks of the peer that pushes the origin, because they follow its writes. The marks of any other peer may be older
// than this node's, which therefore compares them with the hashes that it had at those marks.

// hashState is the state of the comparison of hashes on a link. It belongs to antiEntropy.
type hashState struct {
	arriving markSet // the peer's marks that have arrived since the last end marker
	previous markSet // the last complete set, if it had a mismatch

	// samples holds the hashes that this node has had of the origins in previous.mismatches while it expected the peer's marks.
	samples     map[position]uint64
	sampleUntil int64 // monotonic time until which the marks are expected
	nextVisitAt int64 // monotonic time before which a request does not sample the origins again
}

// A position is a high-water mark of the origin with the given Index.
type position struct {
	index int32
	seq   uint64
}

// A markSet describes how one set of the peer's marks differs from this node's. The maps are keyed by the origin's Index.
type markSet struct {
	mismatches map[int32]mismatch // the origins whose hashes differ
	higher     map[int32]uint64   // the higher of the two marks, for the origins whose marks differ
	isLagging  bool               // see hashState.lags
}

// A mismatch describes the hashes of an origin that differ between the ends of a link.
type mismatch struct {
	difference uint64 // the peer's hash minus this node's
	sets       int    // how many sets of marks in a row have shown that difference
}

// dropOrigin forgets the origin with the given Index, which is being garbage-collected.
func (h *hashState) dropOrigin(index int32) {
	for _, set := range []*markSet{&h.arriving, &h.previous} {
		delete(set.mismatches, index)
		delete(set.higher, index)
	}
	h.stopSampling()
}

// expectMarks is called when the peer of l requests a comparison of the digests, which its marks may follow.
func (s *antiEntropy) expectMarks(l *link) {
	h := &l.sync.hashes
	if len(h.previous.mismatches) == 0 || s.now.Mono < h.nextVisitAt {
		return
	}
	h.nextVisitAt = s.now.Mono + s.cfg.Timers.Graft // a correct peer waits longer between requests; see compareSoon
	if s.now.Mono >= h.sampleUntil {
		h.samples = map[position]uint64{}
	}
	h.sampleUntil = s.now.Mono + samplePings*s.cfg.Timers.Ping
	s.sampleUntil = h.sampleUntil
	for _, i := range slices.Sorted(maps.Keys(h.previous.mismatches)) {
		s.sampleHash(l, i)
	}
}

// sampleHashes must be called after the high-water mark of o has advanced, and the records up to it are stored.
func (e *env) sampleHashes(o *origin) {
	if e.now.Mono >= e.sampleUntil {
		return
	}
	for _, l := range e.links.all {
		h := &l.sync.hashes
		if _, ok := h.previous.mismatches[o.Index]; ok && e.now.Mono < h.sampleUntil {
			e.sampleHash(l, o.Index)
		}
	}
}

// sampleHash remembers for l the current hash of the origin with the given Index.
func (e *env) sampleHash(l *link, index int32) {
	if samples := l.sync.hashes.samples; len(samples) < maxSamples {
		samples[position{index, e.store.At(index).Covered}] = e.store.LongLivedHash(index)
	}
}

// stopSampling frees the samples.
func (h *hashState) stopSampling() { h.samples, h.sampleUntil = nil, 0 }

// compareMark records how seq, the peer's high-water mark for o, differs from this node's.
func (h *hashState) compareMark(o *origin, seq uint64) {
	if seq == o.Covered {
		return
	}
	if h.arriving.higher == nil {
		h.arriving.higher = map[int32]uint64{}
	}
	h.arriving.higher[o.Index] = max(seq, o.Covered)
	h.arriving.isLagging = h.arriving.isLagging || h.lags(o, seq)
}

// lags reports whether one end has not reached the mark for o that the other had in the previous set. seq is the peer's mark.
func (h *hashState) lags(o *origin, seq uint64) bool {
	return min(seq, o.Covered) < h.previous.higher[o.Index]
}

// compareHash records how the hash in m, the peer's mark for o, differs from this node's.
func (s *antiEntropy) compareHash(l *link, o *origin, m wire.Mark) {
	isUnknown := m.Seq != o.Covered && !s.store.Holds(o.Index) // the origin's first writes may be on their way
	if !s.hasComparableHash(m) || isUnknown {
		return
	}
	h := &l.sync.hashes
	own := s.store.LongLivedHash(o.Index)
	if then, ok := h.samples[position{o.Index, m.Seq}]; ok && m.Seq < o.Covered {
		own = then
	}
	x := mismatch{difference: hashDifference(m.Lasting-1, own), sets: 1}
	if x.difference == 0 && !s.holdsNothingOf(o.Index) {
		s.backoffs.forget(l, o)
		return
	}

	if last := h.previous.mismatches[o.Index]; last.difference == x.difference && !h.lags(o, m.Seq) {
		x.sets += last.sets
	}
	if h.arriving.mismatches == nil {
		h.arriving.mismatches = map[int32]mismatch{}
	}
	h.arriving.mismatches[o.Index] = x
}

// hashDifference subtracts two results of Store.LongLivedHash. An entry that is added to both does not change the result.
func hashDifference(a, b uint64) uint64 { return (a - b) & store.LongLivedMask }

// hasComparableHash reports whether the peer's mark m has a hash, and this node has all entries that its own hashes should cover.
func (s *antiEntropy) hasComparableHash(m wire.Mark) bool {
	return m.Lasting != 0 && s.withheld.isComplete()
}

// holdsNothingOf reports whether this node has no record of the origin with the given Index, although it has evicted none. A peer
// that lists the origin then has a record that this node has lost or replaced, even if the hashes are equal.
func (s *antiEntropy) holdsNothingOf(index int32) bool {
	return !s.store.Holds(index) && !s.hasEvicted(index)
}

// mayHaveDiverged reports whether the peer's mark m suggests that the two nodes hold different entries of the origin with the
// given Index.
func (s *antiEntropy) mayHaveDiverged(index int32, m wire.Mark) bool {
	return s.hasComparableHash(m) && (m.Lasting != s.store.LongLivedHash(index)+1 || s.holdsNothingOf(index))
}

// exchangeDiverged is called when a set of marks is complete. It starts a full exchange of each origin whose hashes have differed for
// so long that writes in flight do not explain it. isMoving is the result of isBusy.
func (s *antiEntropy) exchangeDiverged(l *link, isMoving bool) {
	h := &l.sync.hashes
	h.previous = markSet{}
	if len(h.arriving.mismatches) == 0 {
		return
	}
	set := h.arriving
	for _, i := range slices.Sorted(maps.Keys(set.mismatches)) {
		o, x := s.trees.copied(i), set.mismatches[i]
		isConfirmed := x.sets >= set.setsNeeded(s.isQuiet(o), isMoving)
		if isConfirmed && s.backoffs.allow(l, o, x.difference) {
			s.exchangeAll(l, o)
			set.mismatches[i] = mismatch{} // reset the count, because the next set may cross the exchange
		}
	}
	h.previous = set
}

// setsNeeded returns how many sets of marks in a row must show the same difference before a full exchange starts. isQuiet describes
// the origin, and isMoving the link.
func (set *markSet) setsNeeded(isQuiet, isMoving bool) int {
	isIdle := isQuiet && !isMoving
	switch {
	case isQuiet && len(set.higher) == 0:
		return 1 // no write is in flight
	case set.isLagging && !isIdle:
		// A write that explains the difference may be queued on a slow link. But the wait must end, because the marks of an
		// origin that only one end lists can differ for good.
		return laggingSets
	}
	return 2
}
