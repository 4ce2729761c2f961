package events

import (
	"slices"
	"time"
)

const (
	// holeTimeout is how long a subscription waits for an event that it knows to exist. Entries take different paths
	// while the overlay is repaired, and a node needs this long to notice that it is lagging.
	holeTimeout = 10 * time.Second

	// lostTimeout is how long a subscription waits before it reports a sender as lost. News of a failure or a
	// restart can overtake the sender's last entries.
	lostTimeout = 2 * time.Second

	// restartTimeout replaces lostTimeout once a later run of the sender is known, whose events have to wait. The
	// earlier run's entries have had the whole restart to arrive, and one that comes later still yields a gap.
	restartTimeout = 200 * time.Millisecond

	// behindTimeout replaces the other timeouts while the node is known to be missing entries.
	behindTimeout = time.Minute
)

// A stream is a subscription's state about the events of one run of one sender.
type stream struct {
	cursor
	news news // guarded by subscription.mu

	headKey   string
	head      head // the latest head that was seen; zero after a resumption until the head arrives
	ring      ring
	isGone    bool          // the replica has no head
	isRunning bool          // the sender is a live member, and keeps its head fresh
	lostAt    time.Duration // monotonic time since which the sender is not running and all known events are read, or 0

	// isUntracked means that an Untracked gap has been reported since the head was last seen.
	isUntracked bool

	// The subscription has known since the monotonic time holeAt that the events up to holeEnd exist.
	holeAt  time.Duration
	holeEnd uint64
}

// news is what the node has told a subscription about a stream.
type news struct {
	high     uint64 // the highest sequence number that is known to have been used
	old      uint64 // the highest sequence number that is known to precede the subscription
	isStale  bool   // the head or the sender's state may have changed
	isQueued bool   // the stream is in subscription.queue
}

func (n *news) note(seq uint64, isOld bool) {
	n.high = max(n.high, seq)
	if isOld {
		n.old = max(n.old, seq)
	}
}

// inspect brings st up to date with its head and the member list, if necessary, and returns its news.
func (s *subscription) inspect(st *stream, now time.Duration) news {
	s.mu.Lock()
	n := st.news
	st.news.isStale = false
	s.mu.Unlock()
	if !n.isStale {
		return n
	}
	node := s.bus.node
	value, written, _ := node.Entries.Lookup(st.headKey)
	h, ok := parseHead(value)
	st.isGone = !ok
	st.isRunning = ok && !h.ended && now-written < 3*headRefresh &&
		node.Incarnation(uint64(st.id.node)) == h.incarnation
	if !ok {
		return n
	}
	n.note(h.last, written-h.idle < s.since)
	st.isUntracked = false
	isFirst := st.ring.capacity == 0
	st.head, st.incarnation = h, h.incarnation
	if isFirst {
		st.ring = ring{prefix: ringPrefix(s.topic, st.id.node), capacity: h.capacity, offset: h.offset}
		for slot := range h.capacity { // find the events that arrived before the subscription knew the stream
			value, written, _ := node.Entries.Lookup(st.ring.slotKey(slot))
			if rec, ok := parseRecord(value); ok && rec.run == st.id.run {
				n.note(rec.seq, written < s.since)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.news.note(n.high, false)
	st.news.note(n.old, true)
	return st.news
}

// read returns the next event or gap of st, if one is due, and advances the cursor past it.
func (s *subscription) read(st *stream, now time.Duration) (e Event[[]byte], ok bool) {
	n := s.inspect(st, now)
	st.next = max(st.next, n.old+1)
	if st.isRunning {
		st.flags &^= settled
		st.lostAt = 0
	}
	if st.next > n.high {
		return s.readEnd(st, now)
	}
	st.flags &^= settled
	st.lostAt = 0

	// To keep a node's events in order across restarts, a run waits for the earlier runs to settle. If an event of
	// an earlier run arrives after that, it is too late to be delivered.
	runs := s.byNode[st.id.node]
	isUnsettled := func(r *stream) bool { return r.incarnation < st.incarnation && r.flags&settled == 0 }
	if slices.ContainsFunc(runs, isUnsettled) || s.awaitsEarlierRun(st, now) {
		s.nextPoll = min(s.nextPoll, now+restartTimeout)
		return e, false
	}
	isLate := slices.ContainsFunc(runs, func(r *stream) bool {
		return r.incarnation > st.incarnation && r.flags&started != 0
	})
	payload, written, ok := s.lookup(st, st.next)
	switch {
	case ok && written < s.since: // the node has stored the event, but has yet to notify the subscription
		st.next++
		return e, false
	case ok && !isLate:
		e = Event[[]byte]{Sender: st.id.node, Run: st.id.run, Seq: st.next, value: []byte(payload)}
		st.next, st.moved = st.next+1, s.epoch+now
		st.flags |= exact | started
		return e, true
	}
	return s.readHole(st, n.high, isLate, now)
}

// awaitsEarlierRun reports whether the first event of st must wait for a run that the node may not have heard of yet.
// A joining node receives the runs of a sender in any order, and an offset shows that st had a predecessor. The wait is
// limited, because a node may never catch up.
func (s *subscription) awaitsEarlierRun(st *stream, now time.Duration) bool {
	if st.flags&started != 0 || st.ring.offset == 0 || s.epoch+now-st.moved >= min(holeTimeout, st.head.retention/2) {
		return false
	}
	// A node that started without a network may count as caught up before it has joined. It is not ready then, but
	// neither is a draining node, which must not wait if it has the predecessor's last event.
	_, _, hasPrevious := s.bus.node.Entries.Lookup(st.ring.slotKey(st.ring.offset - 1))
	return !s.bus.g.Status().CaughtUp || !hasPrevious && s.bus.g.CheckReady() != nil
}

// lookup returns the payload of the given event of st and the time of its write, if the replica has it.
func (s *subscription) lookup(st *stream, seq uint64) (payload string, written time.Duration, ok bool) {
	if st.ring.capacity == 0 {
		return "", 0, false
	}
	value, written, _ := s.bus.node.Entries.Lookup(st.ring.key(seq))
	rec, ok := parseRecord(value)
	return rec.payload, written, ok && rec.run == st.id.run && rec.seq == seq
}

// readHole handles a stream whose next event exists but cannot be delivered. It returns a gap once waiting is
// pointless. The argument high is the highest sequence number that is known to exist.
func (s *subscription) readHole(st *stream, high uint64, isLate bool, now time.Duration) (e Event[[]byte], ok bool) {
	if st.next > st.holeEnd {
		st.holeAt, st.holeEnd = now, high
	}
	timeout := s.timeout(holeTimeout)
	if st.head.retention > 0 {
		timeout = min(timeout, st.head.retention/2) // do not let the events after the hole expire
	}
	end := st.next // the first event after the gap
	if capacity := st.ring.capacity; capacity > 0 && high-st.next >= capacity {
		end = high - capacity + 1 // the sender has overwritten the earlier ones
	}
	if now-st.holeAt >= timeout {
		if isLate || st.ring.capacity == 0 {
			end = max(end, st.holeEnd+1)
		}
		for ; end <= st.holeEnd; end++ {
			if _, _, ok := s.lookup(st, end); ok {
				break
			}
		}
	} else if st.flags&exact == 0 && s.isBehind {
		return e, false // entries that are yet to arrive may show that the missing events precede the subscription
	}
	if end == st.next {
		return e, false
	}
	e = st.gap(Missed)
	if st.flags&exact != 0 {
		e.gap.Count = end - st.next
	}
	st.next, st.moved = end, s.epoch+now
	return e, true
}

// readEnd handles a stream whose known events have all been read. It returns a gap if the sender has been lost.
func (s *subscription) readEnd(st *stream, now time.Duration) (e Event[[]byte], ok bool) {
	timeout := lostTimeout
	if slices.ContainsFunc(s.byNode[st.id.node], func(r *stream) bool { return r.incarnation > st.incarnation }) {
		timeout = restartTimeout
	}
	switch {
	case st.isRunning || st.flags&settled != 0:
	case st.head.ended:
		st.flags |= settled
	case st.isGone && st.isUntracked && s.bus.node.Incarnation(uint64(st.id.node)) == st.incarnation:
		// The sender is not lost: it ended the stream while the subscriber was away, and the head has expired.
		st.flags |= settled
	case st.lostAt == 0:
		st.lostAt = now
	case now-st.lostAt >= s.timeout(timeout):
		st.flags |= settled
		return st.gap(SenderLost), true
	}
	return e, false
}

// timeout returns d, or a longer duration if the node is known to be missing entries.
func (s *subscription) timeout(d time.Duration) time.Duration {
	if s.isBehind {
		return behindTimeout
	}
	return d
}

// gap returns a gap of unknown size that begins at the cursor.
func (st *stream) gap(why Reason) Event[[]byte] {
	e := MakeGap[[]byte](Gap{Sender: st.id.node, Reason: why})
	e.Run, e.Seq = st.id.run, st.next
	return e
}
