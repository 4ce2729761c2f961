package jobs

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

// ClockJump is the smallest change of the wall clock, in nanoseconds, that is treated as a jump.
const ClockJump = int64(time.Second)

// A Clock tells the time of one node in the form that the protocol core uses. It is safe for concurrent use, provided
// that its exported fields do not change.
type Clock struct {
	Source clock.Clock
	Times  simhook.Times // the simulator's time source, or nil to use Source
	Epoch  time.Time     // the base for monotonic time

	lastStep atomic.Int64
}

// Now returns the current monotonic and wall time. The monotonic time starts at 1, because the core treats 0 as
// "never", and is never earlier than LastStep.
func (c *Clock) Now() core.Now {
	now, _ := c.Read()
	return now
}

// Read is like Now, but also returns how far Source is behind LastStep, or 0. Only the event loop can rely on that result,
// because another goroutine may be delayed between the two readings.
func (c *Clock) Read() (now core.Now, behind time.Duration) {
	if c.Times != nil {
		mono, wall := c.Times.Times()
		return core.Now{Mono: max(1, mono, c.LastStep()), Wall: wall}, 0
	}
	t := c.Source.Now()
	mono := 1 + int64(t.Sub(c.Epoch))
	now = core.Now{Mono: max(mono, c.LastStep()), Wall: t.UnixNano()}
	return now, time.Duration(now.Mono - mono)
}

// LastStep returns the monotonic time of the latest input to the core. It is cheaper than Now.
func (c *Clock) LastStep() int64 { return c.lastStep.Load() }

// NoteStep records the monotonic time of an input to the core.
func (c *Clock) NoteStep(mono int64) { c.lastStep.Store(mono) }

// WithTimeout is like context.WithTimeout, but uses c.Source.
func (c *Clock) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := c.Source.AfterFunc(d, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
