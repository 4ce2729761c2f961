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

// baselinePeriod is how long the lowest round-trip time is remembered, at least. It must expire, or a broker that has moved
// farther away would look congested forever.
const baselinePeriod = 10 * time.Second

// A roundTrip estimates a round-trip time as RFC 6298 does. The zero value has no sample yet.
type roundTrip struct {
	isKnown             bool
	smoothed, deviation time.Duration

	lowest       time.Duration // in the current period and the previous one
	recentLowest time.Duration // in the current period
	periodAt     instant
}

func (r *roundTrip) add(sample time.Duration, now instant) {
	sample = min(max(sample, 0), maxRoundTrip)
	if !r.isKnown {
		*r = roundTrip{isKnown: true, smoothed: sample, deviation: sample / 2, lowest: sample, recentLowest: sample, periodAt: now}
		return
	}
	r.deviation += ((r.smoothed - sample).Abs() - r.deviation) / 4
	r.smoothed += (sample - r.smoothed) / 8

	if now-r.periodAt >= baselinePeriod {
		r.lowest, r.recentLowest, r.periodAt = r.recentLowest, sample, now
	}
	r.lowest, r.recentLowest = min(r.lowest, sample), min(r.recentLowest, sample)
}

// These are the sizes of the congestion window, in bytes.
const (
	firstWindow = 16 << 10
	minWindow   = 12 << 10 // shared by the links of a node, still gives each the 22 kbit/s that keep it alive
	maxWindow   = 1 << 20
	minShare    = 256 // what one stream may always have in flight
)

const (
	// maxQueueing is how much longer than the lowest a round trip may take before the window shrinks. Brokers queue messages
	// instead of dropping them, and a node closes a link whose heartbeats wait in such a queue for three seconds.
	maxQueueing = 400 * time.Millisecond

	// windowLifetime is how long a large window stays valid while it is not used, in addition to two round trips.
	windowLifetime = 2 * time.Second

	// ackDelay is how long an acknowledgment waits for a segment that could carry it.
	ackDelay = 20 * time.Millisecond

	// A timeout allows at least minSlack for variations of the round-trip time, or lossySlack for lossMemory after a loss. Most brokers
	// lose nothing but queue bursts, and each needless probe adds two messages to that queue.
	minSlack   = 200 * time.Millisecond
	lossySlack = 5 * time.Millisecond
	lossMemory = time.Minute

	// maxBackoff is the longest timeout, unless the round trip is longer.
	maxBackoff = 2 * time.Second

	// probeSpacing is added to a timeout for each other busy stream. It limits the probes for a peer to 200 a second, because
	// a thousand links would otherwise bury a slow broker in them.
	probeSpacing = 5 * time.Millisecond
)

// A path holds what all streams to one inbox share: the round-trip time and the congestion window.
type path struct {
	streams    int      // the number of streams that use the path
	busy       int      // the number of those that have messages in flight
	allBusy    *int     // the sum of busy over all paths of the transport
	lossyUntil *instant // shared by all paths of the transport; see lossMemory
	heardAt    instant  // when one of the streams last received a message

	firstTimeout time.Duration // stands in for the round-trip time until that is known
	roundTrip    roundTrip
	isQueueing   bool // whether the latest round trip was too long

	window            int // the bytes that could be in flight if the transport used only this path
	usedAt, reducedAt instant
}

func newPath(firstTimeout time.Duration, allBusy *int, lossyUntil *instant) *path {
	return &path{firstTimeout: firstTimeout, allBusy: allBusy, lossyUntil: lossyUntil, window: firstWindow}
}

// addBusy changes the number of busy streams.
func (p *path) addBusy(n int) {
	p.busy += n
	*p.allBusy += n
}

// share returns the number of bytes that a stream may have in flight. The streams of other paths count too, because all of them
// pass through the broker, and a node often sends a large entry to all of its peers together.
func (p *path) share() int { return max(p.window/max(*p.allBusy, 1), minShare) }

// timeout returns how long a stream waits for an answer after the given number of probes without progress.
func (p *path) timeout(probes int, now instant) time.Duration {
	first := p.firstTimeout
	if r := p.roundTrip; r.isKnown {
		slack := minSlack
		if now < *p.lossyUntil {
			slack = lossySlack
		}
		first = r.smoothed + max(4*r.deviation, slack) + ackDelay
	}
	backoff := min(first<<min(probes, 8), max(first, maxBackoff))
	return backoff + time.Duration(max(p.busy-1, 0))*probeSpacing
}

// reordering returns by how much a message may overtake a segment without proving that the segment is lost.
func (p *path) reordering() time.Duration { return max(p.roundTrip.lowest/4, time.Millisecond) }

// measured records the round-trip time of a message.
func (p *path) measured(sample time.Duration, sentAt, now instant) {
	p.roundTrip.add(sample, now)
	p.isQueueing = sample > p.roundTrip.lowest+maxQueueing
	if p.isQueueing {
		p.reduce(sentAt, now)
	}
}

// grow widens the window because a segment of a full window has arrived. That doubles the window in each round trip.
func (p *path) grow(size int, sentAt, now instant) {
	p.usedAt = now
	if !p.isQueueing && sentAt >= p.reducedAt {
		paths := max(*p.allBusy/max(p.busy, 1), 1)
		p.window = min(p.window+size*min(paths, maxWindow/size), maxWindow)
	}
}

// expire resets a large window that has not been used for a while, because the broker's load may have changed.
func (p *path) expire(now instant) {
	if now-p.usedAt > windowLifetime+2*p.roundTrip.smoothed {
		p.window = min(p.window, firstWindow)
	}
}

// noteLoss records that a segment was lost.
func (p *path) noteLoss(sentAt, now instant) {
	*p.lossyUntil = now + lossMemory
	p.reduce(sentAt, now)
}

// reduce halves the window because a message was lost or delayed. A message that was sent before the previous reduction says
// nothing about the present window.
func (p *path) reduce(sentAt, now instant) {
	if sentAt >= p.reducedAt {
		p.window, p.reducedAt = max(p.window/2, minWindow), now
	}
}
