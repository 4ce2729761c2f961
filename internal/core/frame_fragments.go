package core

import "github.com/grapevine-go/grapevine/internal/wire"

// A transport delivers only whole frames, and a link times out if none arrives for three ping intervals. On a slow
// link, a large frame takes longer than that, so the link would close before the frame arrives, again after every
// reconnect. The writer therefore splits such frames into fragments, each of which counts as a heartbeat. The driver
// reassembles them with a wire.Assembler.

// fragmenter is the state of sending a frame in fragments. It is part of the outbox.
type fragmenter struct {
	id     uint64 // number of fragmented frames so far
	frame  []byte // the frame being sent, or nil
	buffer []byte // memory of the last fragmented frame, kept for the next until a frame is sent whole
	offset int    // number of bytes of frame that have been sent
	usedAt int64  // monotonic time at which the last fragment was sent, or 0

	windowAt int64 // monotonic time at which the current measurement of throughput began
	window   int   // bytes sent since then
	previous int   // bytes sent in the ping interval before that
}

// pending reports whether fragments remain to be sent.
func (g *fragmenter) pending() bool { return g.frame != nil }

// start begins to send a copy of frame.
func (g *fragmenter) start(frame []byte) {
	g.id, g.frame, g.offset = g.id+1, append(g.buffer, frame...), 0
	g.buffer = g.frame[:0]
}

// count adds n sent bytes to the measurement of throughput per interval.
func (g *fragmenter) count(now, interval int64, n int) {
	if elapsed := now - g.windowAt; elapsed >= interval {
		g.windowAt, g.previous, g.window = now, g.window, 0
		if elapsed >= 2*interval {
			g.previous = 0
		}
	}
	g.window = min(g.window+n, 1<<30)
}

// fragmentSize returns the size, in bytes, above which a frame for l is split. It grows with the measured
// throughput, so that a fast link sends full frames whole.
func (w *writer) fragmentSize(l *link) int {
	g, sent := &l.out.fragments, 0
	if w.now.Mono-g.windowAt < 2*w.pingInterval(l) { // otherwise the measurement is out of date
		sent = max(g.window, g.previous)
	}
	if w.now.Mono < w.slowUntil[l.Node] {
		return max(smallFragment, sent/fragmentsPerPing)
	}
	return max(normalFragment, sent/fragmentsPerPing, min((sent-bufferedBytes)/2, wholeFrame))
}

// sendFragment hands the next fragment of the pending frame to the driver.
func (w *writer) sendFragment(l *link) {
	g := &l.out.fragments
	size := min(w.fragmentSize(l), w.frameLimit(l))
	if g.offset == 0 {
		size = smallFragment
	}
	to := min(g.offset+size, len(g.frame))
	b := wire.AppendFragment(w.scratch[:0], g.frame, g.id, g.offset, to)
	g.offset, g.usedAt = to, w.now.Mono
	if to == len(g.frame) {
		g.frame = nil
	}
	w.transmit(l, b)
	w.scratch = b[:0]
}

// linkLost is called when l has failed. If it was sending fragments, they may have been too large for the line, so
// links to the same node use the smallest size for a while. Otherwise the next link would fail in the same way.
func (w *writer) linkLost(l *link) {
	if at := l.out.fragments.usedAt; at != 0 && w.now.Mono-at < busyPings*w.cfg.Timers.Ping {
		if w.slowUntil == nil || len(w.slowUntil) >= maxSlowPeers {
			w.slowUntil = map[uint64]int64{}
		}
		w.slowUntil[l.Node] = w.now.Mono + slowPings*w.cfg.Timers.Ping
	}
}

// transfer tracks whether a link is busy delivering bulk data. It is part of inbound. All times are monotonic.
type transfer struct {
	startedAt int64 // when the first fragment of the incomplete frame arrived, or 0 if no frame is incomplete
	bulkAt    int64 // when the last fragment or large frame arrived, or 0
	took      int64 // how many nanoseconds the last large frame took to arrive
	lossy     bool  // the transport has lost a fragment
}

// noteArrival records a received frame or fragment. It reports whether the transport has lost a fragment.
// ping is the ping interval.
func (t *transfer) noteArrival(now, ping int64, f *wire.Frame) (lost bool) {
	switch p := f.Fragment; {
	case p != nil:
		t.bulkAt = now
		if p.Offset == 0 {
			t.startedAt = now
		}
		t.lossy = t.lossy || p.Lost
		return p.Lost
	case f.Reassembled && t.startedAt != 0:
		t.bulkAt, t.took, t.startedAt = now, now-t.startedAt, 0
	case f.Size >= bulkFrame:
		// A whole frame does not show when it started to arrive. If it follows other bulk data closely, the gap does.
		if t.took = now - t.bulkAt; t.bulkAt == 0 || t.took > ping {
			t.took = 0
		}
		t.bulkAt = now
	}
	return false
}

// busyUntil returns until when more bulk data can be expected, or 0 if the link has not carried any. ping is the
// ping interval, and slack the delay that is normal on an idle link.
func (t *transfer) busyUntil(ping, slack int64) int64 {
	switch {
	case t.bulkAt == 0:
		return 0
	case t.startedAt != 0 && !t.lossy:
		return t.bulkAt + silentPings*ping
	}
	return t.bulkAt + min(3*t.took, silentPings*ping) + slack
}

// caps returns the capabilities to list in a Hello on this link. A transport that loses frames rarely delivers all
// fragments of a large one, so the node asks for whole frames once it has seen a loss.
func (t *transfer) caps() wire.Caps {
	if t.lossy {
		return wire.AllCaps &^ wire.CapFragments
	}
	return wire.AllCaps
}
