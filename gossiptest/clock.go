package gossiptest

import (
	"fmt"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/sim/agenda"
)

// Clock is a clock.Clock that stands still until [Clock.Advance] or [Clock.AdvanceToNext] moves it. These
// call the functions that are due, on the goroutine of their caller, and return after the last of them.
//
//   - Functions are called in the order of their due times. Functions due at the same time are called in the
//     order of the calls of AfterFunc or Reset that scheduled them.
//   - While a function runs, Now returns the time at which it was due. No lock is held, so the function may
//     use the clock and all timers, including its own. What it schedules is called by the same Advance if it
//     is due in time.
//   - A duration of zero or less is due at once: the next Advance calls the function, even Advance(0), or the
//     current one does, after the functions already due at the same time. AfterFunc itself never calls it.
//     Advance panics if functions keep scheduling each other without delay.
//
// A Clock is safe for concurrent use, but only one goroutine at a time may move it: Advance and AdvanceToNext
// panic if either is already running, on another goroutine or in a function that it calls.
//
// A Clock does not affect deadlines of contexts, nor anything else that uses package time. This
// also applies in testing/synctest bubbles.
type Clock struct {
	mu     sync.Mutex // guards the following fields, and the timers
	now    time.Time
	armed  agenda.Queue[*timer] // pending
	serial uint64               // serial number of the last AfterFunc or Reset
	moving bool
}

var _ clock.Clock = (*Clock)(nil)

// maxAtOnce is the number of functions scheduled without delay at the same time after which a Clock
// assumes an endless loop.
const maxImmediate = 100_000

// NewClock returns a clock that shows start. If start is the zero Time, it shows midnight UTC of 1
// January 2000, like a new testing/synctest bubble.
func NewClock(start time.Time) *Clock {
	if start.IsZero() {
		start = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	}
	return &Clock{now: start.Round(0)} // remove the monotonic reading
}

// Now returns the time that the clock shows.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// AfterFunc schedules f to be called when the clock has advanced by d.
func (c *Clock) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &timer{clock: c, f: f}
	t.Reset(d)
	return t
}

// Advance moves the clock forward by d and calls the functions due until then, as described at
// [Clock]. It panics if d is negative.
func (c *Clock) Advance(d time.Duration) {
	if d < 0 {
		panic(fmt.Sprintf("gossiptest: Advance(%v): a clock does not go back", d))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moveTo(c.now.Add(d))
}

// AdvanceToNext moves the clock to the time that [Clock.Next] returns, and calls the functions due
// then. If there are none, it does nothing and returns false.
func (c *Clock) AdvanceToNext() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.armed) == 0 {
		return false
	}
	c.moveTo(c.armed[0].Due)
	return true
}

// Pending returns the number of functions waiting to be called.
func (c *Clock) Pending() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.armed)
}

// Next returns the due time of the first pending function, and false if there is none. If that time
// is not after Now, the next Advance calls the function, however short.
func (c *Clock) Next() (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.armed) == 0 {
		return time.Time{}, false
	}
	return c.armed[0].Due, true
}

// moveTo moves the clock to until, and calls the functions due on the way. c.mu is held, except
// while a function runs.
func (c *Clock) moveTo(until time.Time) {
	if c.moving {
		panic("gossiptest: Advance or AdvanceToNext called while the clock is moving: " +
			"functions that it calls must not move it, and only one goroutine at a time may")
	}
	c.moving = true
	defer func() { c.moving = false }() // also if a function panics or ends the goroutine
	// last serial number when the clock reached now; number of functions scheduled and called since then
	before, immediate := c.serial, 0
	for len(c.armed) > 0 && !c.armed[0].Due.After(until) {
		t := c.armed[0]
		c.armed.Remove(t)
		if t.Due.After(c.now) {
			c.now, before, immediate = t.Due, c.serial, 0
		}
		if t.Serial > before {
			immediate++
		}
		if immediate > maxImmediate {
			panic(fmt.Sprintf("gossiptest: %d functions armed at %v with no delay, and called: does one arm itself again?",
				maxImmediate, c.now))
		}
		c.call(t.f)
	}
	c.now = until
}

// call calls f without holding the lock.
func (c *Clock) call(f func()) {
	c.mu.Unlock()
	defer c.mu.Lock()
	f()
}

// timer is a pending call of a function.
type timer struct {
	agenda.Item
	clock *Clock
	f     func()
}

// Stop cancels the call. It reports whether the timer was pending.
func (t *timer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.clock.armed.Remove(t)
}

// Reset reschedules the call for when the clock has advanced by d from now. It reports whether the
// timer was pending.
func (t *timer) Reset(d time.Duration) bool {
	c := t.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	pending := c.armed.Remove(t)
	c.serial++
	t.Serial, t.Due = c.serial, c.now.Add(max(d, 0))
	c.armed.Add(t)
	return pending
}
