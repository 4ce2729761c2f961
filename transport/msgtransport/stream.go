package msgtransport

import "time"

// maxSilence is how long a stream waits for any message from its peer, once it has sent one that needs an answer.
const maxSilence = 30 * time.Second

// A phase is a step in the life of a stream. A stream may skip phases, but never returns to one.
type phase byte

const (
	opening  phase = iota // this end has dialed, and has no answer yet
	halfOpen              // this end has received an open, and nothing else
	open
	closing // this end is closed, and delivers what was written before
)

// A stream is the protocol state of one end of a reliable byte stream. It has no clock, lock or goroutine: its owner passes it
// the messages that arrive, and takes a message from it whenever sendAt has come.
type stream struct {
	phase phase
	path  *path
	out   sender
	in    receiver

	stamp       uint64 // of the last message that was sent
	echo        uint64 // the highest of those stamps that the peer has echoed
	peerStamp   uint64 // the highest stamp that has arrived
	peerStampAt instant

	ackAt     instant // when the peer must be told about the state of in
	toldLimit uint64  // the limit that it was last told

	probeAt   instant // when to ask for an answer again, if the stream is still waiting for one
	probes    int     // the number of times that it has asked without progress
	silenceAt instant // when the peer counts as gone
	isBusy    bool    // whether the stream counts in path.busy
}

// newStream returns a stream in the phase opening or halfOpen. Its first message is due. The caller must call release.
func newStream(ph phase, p *path) stream {
	p.streams++
	return stream{phase: ph, path: p, out: sender{path: p}, silenceAt: never}
}

// release removes the stream from its path, and discards everything but the unread bytes.
func (s *stream) release() {
	s.setBusy(false)
	s.path.streams--
	s.out = sender{path: s.path}
	s.in.early = nil
}

func (s *stream) setBusy(isBusy bool) {
	switch {
	case isBusy && !s.isBusy:
		s.path.addBusy(1)
	case !isBusy && s.isBusy:
		s.path.addBusy(-1)
	}
	s.isBusy = isBusy
}

func instantOf(stamp uint64) instant { return instant(stamp) * time.Microsecond }

func stampOf(t instant) uint64 { return uint64(t / time.Microsecond) }

// isWaiting reports whether the stream needs a message from its peer. An idle stream does not, and sends nothing.
func (s *stream) isWaiting() bool { return s.phase == opening || s.phase == closing || !s.out.isDone() }

// sendAt returns when the stream has a message to send.
func (s *stream) sendAt() instant {
	switch {
	case s.out.canSend():
		return 0
	case s.isWaiting():
		return min(s.ackAt, s.probeAt)
	}
	return s.ackAt
}

// send returns the next message, without its addresses. It must be called only once sendAt has come. The payload has at most
// maxPayload bytes, and is valid until the next call of a method.
func (s *stream) send(now instant, maxPayload int) message {
	s.stamp = max(s.stamp+1, stampOf(now))
	s.ackAt, s.toldLimit = never, s.in.limit()
	m := message{kind: kindAck, stamp: s.stamp, echo: s.peerStamp, ack: s.in.next, held: s.in.held, limit: s.toldLimit}
	if s.peerStamp != 0 {
		m.delay = stampOf(now - s.peerStampAt)
	}

	switch {
	case s.out.canSend():
		s.setBusy(true)
		m.isUrgent = s.phase == closing
		s.out.send(&m, maxPayload)
		s.probeAt = now + s.path.timeout(s.probes, now)
	case s.isWaiting() && now >= s.probeAt:
		s.probe(&m)
		s.probeAt = now + s.path.timeout(s.probes, now)
	default:
		return m // needs no answer
	}
	s.silenceAt = min(s.silenceAt, now+maxSilence)
	return m
}

// probe makes m ask for the answer that the stream is waiting for.
func (s *stream) probe(m *message) {
	switch {
	case s.phase == opening:
		m.kind = kindOpen
		s.setBusy(true)
	case s.phase == closing && s.out.isDone():
		m.kind = kindClose
		s.setBusy(true)
	default:
		m.isUrgent = true // the answer shows which segments are lost, and has the peer's current limit
	}
	s.probes++
}

// receive applies an open, an ack or a segment from the peer. It reports whether m shows that a message of this end has
// arrived since the last such report.
func (s *stream) receive(m *message, now instant) (isEcho bool) {
	if m.echo > s.stamp || !s.out.isValid(m) {
		return false
	}
	s.silenceAt, s.path.heardAt = never, now
	if m.stamp > s.peerStamp {
		s.peerStamp, s.peerStampAt = m.stamp, now
	}
	isEcho = m.echo > s.echo
	if isEcho {
		s.echo = m.echo
		sentAt := instantOf(m.echo)
		s.path.measured(now-sentAt-instantOf(min(m.delay, stampOf(now))), sentAt, now)
	}

	hasProgressed := s.out.acknowledged(m, now)
	if s.phase < open && m.kind != kindOpen {
		s.phase = open
	}
	s.setBusy(len(s.out.segments) > 0)
	if hasProgressed {
		s.probes, s.probeAt = 0, now+s.path.timeout(0, now)
		if s.phase == closing && s.out.isDone() {
			s.probeAt = now
		}
	}

	if m.kind == kindData {
		s.ackAt = min(s.ackAt, now+ackDelay)
		if !s.in.add(m.seq, m.payload) {
			s.ackAt = now // the sender may have to repair a loss
		}
	}
	if m.isUrgent {
		s.ackAt = now
	}
	return isEcho
}

// write buffers as much of p as fits, and returns that number of bytes.
func (s *stream) write(p []byte, now instant) int {
	s.path.expire(now)
	return s.out.write(p)
}

// read moves unread bytes to p, and returns their number.
func (s *stream) read(p []byte, now instant) int {
	n := s.in.read(p)
	if s.in.limit()-s.toldLimit >= s.in.capacity()/2 {
		s.ackAt = now
	}
	return n
}

// close begins the phase closing.
func (s *stream) close(now instant) {
	s.phase = closing
	s.in.discard()
	s.out.dropUnsendable() // waiting for a peer that does not read would keep it from learning of the close
	s.retry(now)
}

// retry makes the stream ask immediately for an answer that it is waiting for.
func (s *stream) retry(now instant) { s.probes, s.probeAt = 0, now }
