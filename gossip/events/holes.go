package events

import "time"

// This file decides how long a subscription waits for an event that is known to exist but is not in the replica.
// The event may be on its way, or it may have expired or been overwritten. Waiting for one that is gone would only let
// the events after it expire too.

// probeInterval is how often a subscription checks whether a missing event can still arrive.
const probeInterval = 200 * time.Millisecond

// A hole is what a subscription knows about the missing events of a stream.
type hole struct {
	// The subscription has known since the monotonic time since that the events up to end exist.
	since time.Duration
	end   uint64

	final     uint64        // no event up to this one that is still missing will arrive in time
	nextProbe time.Duration // monotonic time
}

// readHole handles a stream whose next event exists but cannot be delivered. It returns a gap once waiting is
// pointless. The argument high is the highest sequence number that is known to exist.
func (s *subscription) readHole(st *stream, high uint64, isLate bool, now time.Duration) (e Event[[]byte], ok bool) {
	h := &st.hole
	if st.next > h.end {
		h.since, h.end = now, high
	}
	timeout := s.timeout(holeTimeout)
	if st.head.retention > 0 {
		timeout = min(timeout, st.head.retention/2) // do not let the events after the hole expire
	}
	end := st.next // the first event after the gap
	if st.hasHead() && high-st.next >= st.ring.capacity {
		end = high - st.ring.capacity + 1 // the sender has overwritten the earlier ones
	}
	switch isDue := now-h.since >= timeout; {
	case isDue && (isLate || !st.hasHead()):
		end = max(end, h.end+1)
	case isDue:
		end, _ = s.firstRetained(st, end, max(h.end, h.final))
	case end <= h.final:
		end, _ = s.firstRetained(st, end, h.final)
	case s.probe(st, end, high, now):
		// Read st again, because the entries that have arrived meanwhile may show that the events precede the subscription.
		s.mu.Lock()
		s.enqueue(st)
		s.mu.Unlock()
		return e, false
	case st.flags&exact == 0 && s.isBehind:
		end = st.next // entries that are yet to arrive may show that the missing events precede the subscription
	}
	if end == st.next {
		s.nextPoll = min(s.nextPoll, max(h.since+timeout, now+probeInterval))
		return e, false
	}
	e = s.gap(st, Missed)
	if st.flags&exact != 0 {
		e.gap.Count = end - st.next
	}
	st.next, st.moved = end, s.epoch+now
	return e, true
}

// probe reports whether the event seq is missing for good. If so, it raises st.hole.final to at least seq.
func (s *subscription) probe(st *stream, seq, high uint64, now time.Duration) bool {
	if !st.hasHead() {
		return false
	}
	entries, h := s.bus.node.Entries, &st.hole
	value, occupiedAt, _ := entries.Lookup(st.ring.key(seq))
	occupant, isOccupied := parseRecord(value)
	if isOccupied && occupant.run == st.id.run && occupant.seq == seq {
		return false
	}
	// Events expire in order. Once an event is about to expire, it is too late for those before it.
	lifetime := st.head.retention - 2*probeInterval
	due := h.nextProbe
	if !isOccupied || occupiedAt < st.began {
		due = max(due, st.began+lifetime) // the event has not been overwritten, and cannot expire earlier
	}
	if s.isBehind && s.isOverdue(now) {
		due = max(due, now+probeInterval) // the gap for all senders comes first, once the node has caught up
	}
	if now < due {
		s.nextPoll = min(s.nextPoll, due)
		return false
	}

	// Find an entry that the sender wrote after the missing events.
	next, written := s.firstRetained(st, seq, high)
	key := st.ring.key(next)
	if next > high {
		key, written = st.headKey, st.activeAt-st.head.idle
	}
	wasHere := next > high && high > st.head.last // the subscription knows of high only because the replica had it
	if wasHere || now-written >= lifetime || entries.HasEarlierWrites(key, st.incarnation) {
		h.final = max(seq, next-1)
		return true
	}
	h.nextProbe = now + probeInterval
	s.nextPoll = min(s.nextPoll, h.nextProbe)
	return false
}

// firstRetained returns the first event of st from first to last that the replica has, and the time of its write. If
// the replica has no such event, it returns last+1, or first if that is greater.
func (s *subscription) firstRetained(st *stream, first, last uint64) (next uint64, written time.Duration) {
	s.mu.Lock()
	stored := st.news.stored
	s.mu.Unlock()
	if stored < first { // the usual case for a past run, which is not worth a search of the ring
		return max(first, last+1), 0
	}
	const shortHole = 16 // the number of lookups that are tried before a search of the ring
	for next = first; next <= last && next < first+shortHole; next++ {
		if _, written, ok := s.lookup(st, next); ok {
			return next, written
		}
	}
	if next > last {
		return next, 0
	}
	next = last + 1
	s.eachEvent(st.ring, func(rec record, at time.Duration) {
		if rec.run == st.id.run && rec.seq >= first && rec.seq < next {
			next, written = rec.seq, at
		}
	})
	return next, written
}
