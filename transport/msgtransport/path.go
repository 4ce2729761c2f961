package msgtransport

import (
	"math"
	"time"
)

// An instant is a point in time, as the duration since the transport was created.
type instant = time.Duration

// never is the instant of something that is not due.
const never instant = math.MaxInt64

// maxRoundTrip limits a sample of the round-trip time, which can be very long if a process was suspended.
const maxRoundTrip = 10 * time.Second

// A roundTrip estimates a round-trip time as RFC 6298 does. The zero value has no sample yet.
type roundTrip struct {
	isKnown                     bool
	lowest, smoothed, deviation time.Duration
}

func (r *roundTrip) add(sample time.Duration) {
	sample = min(max(sample, 0), maxRoundTrip)
	if !r.isKnown {
		*r = roundTrip{isKnown: true, lowest: sample, smoothed: sample, deviation: sample / 2}
		return
	}
	r.lowest = min(r.lowest, sample)
	r.deviation += ((r.smoothed - sample).Abs() - r.deviation) / 4
	r.smoothed += (sample - r.smoothed) / 8
}

// These are the sizes of the congestion window, in bytes.
const (
	firstWindow = 16 << 10
	minWindow   = 4 << 10
	maxWindow   = 1 << 20
	minShare    = 256 // what one stream may always have in flight
)

const (
	// maxQueueing is the round-trip time above which the window shrinks, unless the peer is far away. Brokers queue messages
	// instead of dropping them, and a node closes a link whose heartbeats wait in such a queue for three seconds.
	maxQueueing = 500 * time.Millisecond

	// ackDelay is how long an acknowledgment waits for a segment that could carry it.
	ackDelay = 20 * time.Millisecond

	// minSlack is the least time that a timeout allows for variations of the round-trip time.
	minSlack = 5 * time.Millisecond

	// maxBackoff is the longest timeout, unless the round trip is longer.
	maxBackoff = 2 * time.Second

	// probeSpacing is added to a timeout for each other busy stream. It limits the probes for a peer to 200 a second, because
	// a thousand links would otherwise bury a slow broker in them.
	probeSpacing = 5 * time.Millisecond
)

// A path holds what all streams to one inbox share: the round-trip time and the congestion window.
type path struct {
	streams int     // the number of streams that use the path
	busy    int     // the number of those that have messages in flight
	heardAt instant // when one of them last received a message

	firstTimeout time.Duration // stands in for the round-trip time until that is known
	roundTrip    roundTrip
	isQueueing   bool // whether the latest round trip was too long

	window    int // the bytes that the streams may have in flight together
	reducedAt instant
}

func newPath(firstTimeout time.Duration) *path {
	return &path{firstTimeout: firstTimeout, window: firstWindow}
}

// share returns the number of bytes that a stream may have in flight.
func (p *path) share() int { return max(p.window/max(p.busy, 1), minShare) }

// timeout returns how long a stream waits for an answer after the given number of probes without progress.
func (p *path) timeout(probes int) time.Duration {
	first := p.firstTimeout
	if r := p.roundTrip; r.isKnown {
		first = r.smoothed + max(4*r.deviation, minSlack) + ackDelay
	}
	backoff := min(first<<min(probes, 8), max(first, maxBackoff))
	return backoff + time.Duration(max(p.busy-1, 0))*probeSpacing
}

// reordering returns by how much a message may overtake a segment without proving that the segment is lost.
func (p *path) reordering() time.Duration { return max(p.roundTrip.lowest/4, time.Millisecond) }

// measured records the round-trip time of a message.
func (p *path) measured(sample time.Duration, sentAt, now instant) {
	p.roundTrip.add(sample)
	p.isQueueing = sample > max(maxQueueing, 2*p.roundTrip.lowest)
	if p.isQueueing {
		p.reduce(sentAt, now)
	}
}

// grow widens the window by the size of a segment that has arrived, which doubles a full window in each round trip.
func (p *path) grow(size int, sentAt instant) {
	if !p.isQueueing && sentAt >= p.reducedAt {
		p.window = min(p.window+size, maxWindow)
	}
}

// reduce halves the window because a message was lost or delayed. A message that was sent before the previous reduction says
// nothing about the present window.
func (p *path) reduce(sentAt, now instant) {
	if sentAt >= p.reducedAt {
		p.window, p.reducedAt = max(p.window/2, minWindow), now
	}
}
