package events

import (
	"slices"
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

	headKey   string
	head      head // the latest head that was seen; zero after a resumption until the head arrives
	ring      ring
	began     time.Duration // monotonic time at which the stream was declared; valid if hasHead
	activeAt  time.Duration // monotonic time at which the latest head was written; valid if hasHead
	name      string        // the sender's, or ""
	isGone    bool          // the replica has no head
	isRunning bool          // the sender is a live member, and keeps its head fresh
	lostAt    time.Duration // monotonic time since which the sender is not running and all known events are read, or 0

	// firstIncarnation is the sender's incarnation when the subscription learned of the stream.
	firstIncarnation uint64

	// isUntracked means that an Untracked gap has been reported since the head was last seen.
	isUntracked bool

	// isReplaced means that the sender was seen to have restarted before the subscription began.
	isReplaced bool

	// hasRival means that the sender was seen running although a higher incarnation of its ID was known. That one
	// came from a copied disk or a wrong clock, and does not show that the sender has restarted.
	hasRival bool

	hole hole
}

// hasHead reports whether the subscription has ever seen the head of st.
func (st *stream) hasHead() bool { return st.ring.capacity > 0 }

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
	st.head, st.incarnation, st.activeAt = h, h.incarnation, written
	s.indexDisowned(st)
	if !st.hasHead() {
		st.ring = ring{prefix: ringPrefix(s.topic, st.id.node), capacity: h.capacity, offset: h.offset}
		st.began, st.name = written-h.age, h.name
		if h.name == "" || gossip.CheckName(h.name) != nil {
			st.name = s.bus.g.NodeName(st.id.node)
		}
		// Find the events that arrived before the subscription knew the stream.
		s.eachEvent(st, func(seq uint64, written time.Duration) { n.note(seq, written < s.since) })
	}
	st.isReplaced = !st.isRunning && (st.isReplaced || s.hasNewDescriptor(st))
	st.hasRival = st.hasRival || st.isRunning &&
		slices.ContainsFunc(s.byNode[st.id.node], func(r *stream) bool { return r.incarnation > st.incarnation })
	s.mu.Lock()
	defer s.mu.Unlock()
	st.news.note(n.high, false)
	st.news.note(n.old, true)
	return st.news
}

// eachEvent calls f for each event of st that the replica has, in no particular order.
func (s *subscription) eachEvent(st *stream, f func(seq uint64, written time.Duration)) {
	s.bus.node.Entries.Each(st.ring.prefix, func(_, value string, written time.Duration) {
		if rec, ok := parseRecord(value); ok && rec.run == st.id.run {
			f(rec.seq, written)
		}
	})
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
	case st.head.ended, s.wasReplaced(st):
		st.flags |= settled
	case st.isGone && st.isUntracked && s.bus.node.Incarnation(uint64(st.id.node)) == st.incarnation:
		// The sender is not lost: it ended the stream while the subscriber was away, and the head has expired.
		st.flags |= settled
	case st.lostAt == 0:
		st.lostAt = now
	case s.isLost(st, now-st.lostAt):
		st.flags |= settled
		if !s.hadLaterRun(st) {
			return s.gap(st, SenderLost), true
		}
	}
	return e, false
}

// isLost reports whether the sender of st counts as lost once it has not been running for d. Searching its other runs is
// slow if it has thousands, so that comes last.
func (s *subscription) isLost(st *stream, d time.Duration) bool {
	return d >= s.timeout(lostTimeout) ||
		d >= s.timeout(restartTimeout) && slices.ContainsFunc(s.byNode[st.id.node], st.precedes)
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
