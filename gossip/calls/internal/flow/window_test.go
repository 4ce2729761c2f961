package flow

import (
	"math"
	"testing"
	"time"
)

func TestWindowFollowsItsOwnQueue(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name          string
		there, back   time.Duration // the delays of the second ping and its pong; the first takes 10 ms each way
		offset, drift time.Duration // how far the peer's clock is ahead, and how much it gains between the pings
		shrinks       bool
	}{
		{name: "queue in this direction", there: 200 * ms, back: 10 * ms, offset: time.Hour, shrinks: true},
		{name: "peer's clock is behind", there: 200 * ms, back: 10 * ms, offset: -time.Hour, shrinks: true},
		{name: "queue in the other direction", there: 10 * ms, back: 200 * ms},
		{name: "peer's clock gains", there: 10 * ms, back: 10 * ms, drift: time.Second},
		{name: "peer's clock is absurd", there: 10 * ms, back: 10 * ms, drift: math.MaxInt64},
	} {
		w := NewWindow()
		w.Pong(w.Ping(0), tt.offset+10*ms, 20*ms)
		w.Add(initialWindow)
		w.Pong(w.Ping(20*ms), tt.offset+tt.drift+20*ms+tt.there, 20*ms+tt.there+tt.back)
		if shrinks := w.size < initialWindow; shrinks != tt.shrinks || w.inFlight() != 0 {
			t.Errorf("%s: the size went from %d to %d, with %d bytes in flight", tt.name, initialWindow, w.size, w.inFlight())
		}
	}
}
