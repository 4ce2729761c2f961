// Package flow implements the flow control of a call connection.
package flow

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// The size of a window, in bytes.
	minWindow     = 8 << 10
	initialWindow = 128 << 10
	maxWindow     = 16 << 20

	// MinPart is the size of the largest payload that is never split, in bytes.
	MinPart = 4 << 10

	// headroom is the number of bytes by which payloads of up to MinPart may exceed the window, so that a small call
	// need not wait for a pong.
	headroom = 16 << 10

	// queueDelay, plus a quarter of the round-trip time, is how long a frame should wait in the buffers below a link.
	queueDelay = 25 * time.Millisecond

	// The bounds on the time between two measurements of the empty path, while the window is full.
	minBaseAge = time.Second
	maxBaseAge = 30 * time.Second
)

// A Window limits the bytes that are in flight in one direction of a connection. Sockets, proxies and relays buffer
// megabytes in the order of arrival, so methods can only take turns if the backlog stays in the sender's own queues.
//
// The sender attaches a ping to about every eighth of the window, and the pong acknowledges all bytes before the ping.
// A fixed size would be too small for a long link or too large for a slow one. As in FAST TCP, the size therefore
// follows the delay of the pings: it is what the path delivers in a round trip without a queue, plus queueDelay. As in
// LEDBAT, the queue is measured in one direction. If it were derived from the round-trip time, large responses would
// shrink the window of the requests, and the reverse. This is rule K12 in gossip/calls/DESIGN.md.
//
// Create a Window with [NewWindow]. It is not safe for concurrent use.
type Window struct {
	size        int
	sent, acked uint64 // cumulative, in bytes
	unpinged    int    // bytes sent since the latest ping
	lastPing    uint64
	pings       []ping // the pings without a pong, oldest first
	mustPing    bool   // whether a ping is due regardless of unpinged

	// The delays of the empty path. A full window cannot tell a path that has become longer from a queue, so the sender
	// occasionally pauses, lets the path drain and measures them again.
	baseRTT    time.Duration // -1 if it is unknown
	baseOneWay time.Duration // includes the offset between the two clocks, so only differences have a meaning
	measured   time.Duration // the monotonic time of the latest measurement
	peak       int           // the largest size since then
	draining   uint64        // the ping whose pong ends the current pause, or 0
	baseline   uint64        // the ping that measures the empty path
}

// A ping records the state of a window when the ping was sent.
type ping struct {
	number   uint64
	at       time.Duration // monotonic time
	sent     uint64
	inFlight int
}

// NewWindow returns the window of a new connection.
func NewWindow() Window { return Window{size: initialWindow, baseRTT: -1, baseline: 1} }

func (w *Window) inFlight() int { return int(w.sent - w.acked) }

// PartSize returns the size of the parts into which a payload is split.
func (w *Window) PartSize() int { return min(max(w.size/8, MinPart), wire.MaxCallPayload) }

// Allows reports whether the next frame of a payload of the given size may be sent. If it returns false, a pong is
// outstanding or a ping is due.
func (w *Window) Allows(size int) bool {
	if size <= MinPart {
		return w.inFlight() < w.size+headroom
	}
	return w.inFlight() < w.size && w.draining == 0
}

// Add counts n bytes that are being sent.
func (w *Window) Add(n int) {
	w.sent += uint64(n)
	w.unpinged += n
}

// LastPing returns the number of the latest ping, or 0 if there has been none.
func (w *Window) LastPing() uint64 { return w.lastPing }

// IsPingDue reports whether the caller should send a ping.
func (w *Window) IsPingDue() bool { return w.mustPing || w.unpinged >= w.PartSize() }

// Solicit makes sure that a living peer will send a pong.
func (w *Window) Solicit() { w.mustPing = w.mustPing || len(w.pings) == 0 }

// Ping returns the number of a new ping, which the caller must send.
func (w *Window) Ping(now time.Duration) uint64 {
	w.lastPing++
	w.pings = append(w.pings, ping{number: w.lastPing, at: now, sent: w.sent, inFlight: w.inFlight()})
	w.unpinged, w.mustPing = 0, false
	if w.lastPing == w.baseline {
		w.measured, w.peak = now, w.size
	}
	// A pause wastes a round trip, so it is rare unless the window has collapsed.
	age := now - w.measured
	if w.draining == 0 && w.inFlight() >= w.size && (age > maxBaseAge || age > minBaseAge && w.size < w.peak/2) {
		w.draining = w.lastPing
	}
	return w.lastPing
}

// Pong acknowledges the pings up to the given number. The peer has received the last of them at the time arrived, on its
// own clock.
func (w *Window) Pong(number uint64, arrived, now time.Duration) {
	for len(w.pings) > 0 && w.pings[0].number <= number {
		p := w.pings[0]
		w.pings, w.acked = w.pings[1:], p.sent
		rtt, oneWay := max(now-p.at, 0), arrived-p.at
		if w.baseRTT < 0 || rtt < w.baseRTT {
			w.baseRTT = rtt
		}
		if p.number == w.baseline {
			w.baseRTT, w.baseOneWay = rtt, oneWay
		} else {
			w.baseOneWay = min(w.baseOneWay, oneWay)
			// The bounds hold whatever the peer's clock does.
			w.resize(p.inFlight, rtt, min(max(oneWay-w.baseOneWay, 0), rtt-w.baseRTT))
		}
		if p.number == w.draining {
			w.draining, w.baseline, w.mustPing = 0, w.lastPing+1, true
		}
	}
}

// resize adjusts the size to the fact that the path has delivered n bytes in the time rtt, of which they spent the time
// queued in its buffers.
func (w *Window) resize(n int, rtt, queued time.Duration) {
	slack := queueDelay + w.baseRTT/4
	target := 2 * n // nothing is queued, so the capacity of the path is still unknown
	if queued > slack/4 {
		// The constant term makes connections that share a bottleneck converge on equal shares.
		target = int(float64(n)*min(float64(rtt-queued+slack)/float64(rtt), 2)) + MinPart
	}
	// A small n without a delay only means that the sender had little to send.
	if target > w.size || queued > slack {
		w.size = min(max(target, w.size/2, minWindow), maxWindow)
		w.peak = max(w.peak, w.size)
	}
}
