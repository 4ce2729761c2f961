package events

import (
	"time"

	"github.com/grapevine-go/grapevine/gossip"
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

	*reading           // nil unless the stream is active
	siblings *nodeRuns // the streams of the same node, including this one; nil for a shared stream

	headValue string        // the latest head that was seen, or ""; shares memory with the replica
	began     time.Duration // monotonic time at which the stream was declared; valid if hasHead
	activeAt  time.Duration // monotonic time at which the latest head was written; valid if hasHead
	name      string        // the sender's, or ""

	// These two fields are valid while the stream is dormant.
	forgetAt  time.Duration // monotonic time before which poll would not forget the stream
	heapIndex int           // index in subscription.dormant

	// firstIncarnation is the sender's incarnation when the subscription learned of the stream.
	firstIncarnation uint64

	hasEnded       bool // the latest head that was seen ends the stream
	isGone         bool // the replica has no head
	isRunning      bool // the sender is a live member, and keeps its head fresh
	isListedAsLost bool // the stream is in subscription.lost

	// isForeign means that the stream came from a position, but belongs to the other name with the same keys. A stored
	// position may list such a stream. It counts as gone, and yields neither events nor gaps.
	isForeign bool

	// isUntracked means that an Untracked gap has been reported since the head was last seen.
	isUntracked bool

	// isReplaced means that the sender was seen to have restarted before the subscription began.
	isReplaced bool

	// hasRival means that the sender was seen running although a higher incarnation of its ID was known. That one
	// came from a copied disk or a wrong clock, and does not show that the sender has restarted.
	hasRival bool
}

// reading is the state that a stream needs only while it is active.
type reading struct {
	headKey string
	head    head // parsed from headValue; zero after a resumption until the head arrives
	ring    ring
	hole    hole

	// lostAt is the monotonic time since which the sender has not been running and no event after lostHigh has become
	// known, or 0. It runs while the stream waits for earlier runs, so that their timeouts do not add up.
	lostAt   time.Duration
	lostHigh uint64

	// isScanned means that the ring has been searched for the events that arrived before the subscription knew the
	// stream. The result is kept in found until the head is seen.
	isScanned bool
	found     news

	awaited *stream   // the earlier run among whose waiters this stream is, or nil
	waiters []*stream // the streams to queue when this one is settled
}

// hasHead reports whether the subscription has ever seen the head of st.
func (st *stream) hasHead() bool { return st.headValue != "" }

// setHead sets the head of the active stream st. The first head fixes the ring.
func (s *subscription) setHead(st *stream, value string, h head) {
	st.headValue, st.head, st.hasEnded = value, h, h.ended
	if st.ring.capacity == 0 {
		st.ring = ring{prefix: ringPrefix(s.topic, st.id.node), capacity: h.capacity, offset: h.offset, isUpper: h.isUpper}
	}
}

// news is what the node has told a subscription about a stream.
type news struct {
	high      uint64 // the highest sequence number that is known to have been used
	old       uint64 // the highest sequence number that is known to precede the subscription
	stored    uint64 // the highest sequence number of an event that the replica is known to have had
	isStale   bool   // the head or the sender's state may have changed
	isQueued  bool   // the stream is in subscription.queue
	isDormant bool   // the stream is dormant, and is not in subscription.woken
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
	if ok && !h.belongsTo(s.form) {
		st.isForeign = true
		ok = false
	}
	st.isGone = !ok
	st.isRunning = ok && !h.ended && now-written < staleHeadAge &&
		node.Incarnation(uint64(st.id.node)) == h.incarnation
	if !ok {
		return n
	}
	n.note(h.last, written-h.idle < s.since)
	st.isUntracked = false
	if st.incarnation != h.incarnation {
		st.siblings.isSorted = false
	}
	isFirst := !st.hasHead()
	s.setHead(st, value, h)
	st.incarnation, st.activeAt = h.incarnation, written
	s.indexDisowned(st)
	if isFirst {
		st.began, st.name = written-h.age, h.name
		if h.name == "" || gossip.CheckName(h.name) != nil {
			st.name = s.bus.g.NodeName(st.id.node)
		}
		if !st.isScanned {
			s.scan(st)
		}
	}
	st.isReplaced = !st.isRunning && (st.isReplaced || s.hasNewDescriptor(st))
	st.hasRival = st.hasRival || st.isRunning && s.hasHigherIncarnation(st)
	s.mu.Lock()
	defer s.mu.Unlock()
	st.news.note(max(n.high, st.found.high), false)
	st.news.note(max(n.old, st.found.old), true)
	st.news.stored = max(st.news.stored, st.found.high)
	return st.news
}

// scan finds the events that arrived before the subscription knew st. All runs of a node share one ring, so it does the
// same for the node's other active streams.
func (s *subscription) scan(st *stream) {
	s.eachEvent(st.ring, func(rec record, written time.Duration) {
		if r := s.streams[streamID{st.id.node, rec.run}]; r != nil && r.reading != nil && !r.isScanned {
			r.found.note(rec.seq, written < s.since)
		}
	})
	for _, r := range st.siblings.active {
		r.isScanned = true
	}
}

// eachEvent calls f for each event in r that the replica has, whatever its run, in no particular order.
func (s *subscription) eachEvent(r ring, f func(rec record, written time.Duration)) {
	s.bus.node.Entries.Each(r.prefix, func(_, value string, written time.Duration) {
		if rec, ok := parseRecord(value); ok {
			f(rec, written)
		}
	})
}

// read returns the next event or gap of st, if one is due, and advances the cursor past it.
func (s *subscription) read(st *stream, now time.Duration) (e Event[[]byte], ok bool) {
	n := s.inspect(st, now)
	if st.isForeign {
		st.next = max(st.next, n.high+1)
		st.flags |= settled
		return e, false
	}
	st.next = max(st.next, n.old+1)
	if st.isRunning {
		st.flags &^= settled
		st.lostAt = 0
	} else if st.lostAt == 0 || n.high > st.lostHigh {
		st.lostAt, st.lostHigh = now, n.high
	}
	if st.next > n.high {
		return s.readEnd(st, now)
	}
	st.flags &^= settled

	isLate := s.isLate(st, now)
	if s.mustWait(st, n.high, now) {
		s.nextPoll = min(s.nextPoll, now+restartTimeout)
		return e, false
	}
	payload, written, ok := s.lookup(st, st.next)
	switch {
	case ok && written < s.since: // the node has stored the event, but has yet to notify the subscription
		st.next++
		return e, false
	case ok && !isLate:
		e = Event[[]byte]{Sender: st.id.node, Run: st.id.run, Seq: st.next, senderName: st.name, value: []byte(payload)}
		st.next, st.moved = st.next+1, s.epoch+now
		if st.flags&started == 0 {
			st.siblings.started = append(st.siblings.started, st)
		}
		st.flags |= exact | started
		return e, true
	}
	return s.readHole(st, n.high, isLate, now)
}

// lookup returns the payload of the given event of st and the time of its write, if the replica has it.
func (s *subscription) lookup(st *stream, seq uint64) (payload string, written time.Duration, ok bool) {
	if !st.hasHead() {
		return "", 0, false
	}
	value, written, _ := s.bus.node.Entries.Lookup(st.ring.key(seq))
	rec, ok := parseRecord(value)
	return rec.payload, written, ok && rec.run == st.id.run && rec.seq == seq
}

// readEnd handles a stream whose known events have all been read. It returns a gap if the sender has been lost.
func (s *subscription) readEnd(st *stream, now time.Duration) (e Event[[]byte], ok bool) {
	switch {
	case st.isRunning || st.flags&settled != 0:
	case st.hasEnded, s.wasReplaced(st):
		st.flags |= settled
	case st.isGone && st.isUntracked && s.bus.node.Incarnation(uint64(st.id.node)) == st.incarnation:
		// The sender is not lost: it ended the stream while the subscriber was away, and the head has expired.
		st.flags |= settled
	case s.isLost(st, now-st.lostAt):
		st.flags |= settled
		if !s.hadLaterRun(st) {
			return s.gap(st, SenderLost), true
		}
	default:
		s.nextPoll = min(s.nextPoll, (st.lostAt+s.timeout(lostTimeout)).Truncate(pollStep)+pollStep)
	}
	return e, false
}

// isLost reports whether the sender of st counts as lost once it has not been running for d. Searching its other runs is
// slow if it has thousands, so that comes last.
func (s *subscription) isLost(st *stream, d time.Duration) bool {
	return d >= s.timeout(lostTimeout) ||
		d >= s.timeout(restartTimeout) && s.anyRun(st, st.precedes)
}

// timeout returns d, or a longer duration if the node is known to be missing entries.
func (s *subscription) timeout(d time.Duration) time.Duration {
	if s.isBehind {
		return behindTimeout
	}
	return d
}

// gap returns a gap of unknown size that begins at the cursor.
func (s *subscription) gap(st *stream, why Reason) Event[[]byte] {
	if st.name == "" {
		st.name = s.bus.g.NodeName(st.id.node)
	}
	e := MakeGap[[]byte](Gap{Sender: st.id.node, SenderName: st.name, Reason: why})
	e.Run, e.Seq = st.id.run, st.next
	return e
}
