package clock

import (
	"math"
	"time"

	bclock "github.com/benbjohnson/clock"
)

// Manual is an optional interface of a [Clock] whose time stands still until a test advances it. The clock of
// package gossiptest implements it, and so does the result of [Wrap] for a Mock.
//
// By default, a node with a Manual clock does not delay frames in order to batch them, because the delay would last
// until the test advances the clock. Writes therefore reach the node's peers while the clock stands still, and
// grapevine.Start returns without waiting to join. With a fake clock that is not Manual, both wait until the test advances it.
//
// In a test, move a Manual clock with gossiptest.Advance, which waits for the nodes to react.
//
// The node also finds a Manual clock behind a wrapper that has a method "Unwrap() Clock", which returns what it wraps.
type Manual interface {
	Clock

	// Advance moves the time forward by d and fires the timers that become due.
	Advance(d time.Duration)
}

// mock adapts a Mock from github.com/benbjohnson/clock to Manual.
type mock struct {
	Clock
	m *bclock.Mock
}

func (c mock) Advance(d time.Duration) { c.m.Add(d) }

// Mock lets gossiptest.Advance stop at each timer of the Mock.
func (c mock) Mock() *bclock.Mock { return c.m }

// AfterFunc creates the timer with a distant deadline, and then resets it. The Mock schedules a timer before it
// stores the function, and without a lock, so a timer that is due could otherwise fire without calling f.
func (c mock) AfterFunc(d time.Duration, f func()) Timer {
	t := c.Clock.AfterFunc(math.MaxInt64, f)
	t.Reset(d)
	return t
}
