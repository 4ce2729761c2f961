package conformance_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
)

// converting returns a system clock that passes each time through convert.
func converting(convert func(time.Time) time.Time) func() clock.Clock {
	return func() clock.Clock { return clock.From(func() time.Time { return convert(time.Now()) }, time.AfterFunc) }
}

// registering returns a system clock that keeps each timer in a map, from which one event may remove it.
func registering(removesFired, removesStopped bool) func() clock.Clock {
	return func() clock.Clock {
		var timers sync.Map
		return clock.From(time.Now, func(d time.Duration, f func()) clock.Timer {
			timers.Store(&f, true)
			t := time.AfterFunc(d, func() {
				f()
				if removesFired {
					timers.Delete(&f)
				}
			})
			return brokenTimer{Timer: t, stop: func() bool {
				if removesStopped {
					timers.Delete(&f)
				}
				return t.Stop()
			}}
		})
	}
}

var brokenSystemClocks = []brokenClockKind{
	{caughtBy: "monotonic", how: "converts to UTC", system: converting(time.Time.UTC)},
	{caughtBy: "monotonic", how: "goes through nanoseconds", system: converting(func(t time.Time) time.Time { return time.Unix(0, t.UnixNano()) })},
	{caughtBy: "now", how: "is updated once a millisecond", system: converting(func(t time.Time) time.Time { return t.Truncate(time.Millisecond) })},
	{caughtBy: "many-timers", how: "keeps the timers that have fired", system: registering(false, true)},
	{caughtBy: "many-timers", how: "keeps the timers that were stopped", system: registering(true, false)},
	{caughtBy: "many-timers", how: "has a queue for 1,024 functions", system: func() clock.Clock {
		var calls sync.Map // by the time of the call
		return clock.From(time.Now, func(d time.Duration, f func()) *time.Timer {
			return time.AfterFunc(d, func() {
				if n, _ := calls.LoadOrStore(time.Now(), new(atomic.Int64)); n.(*atomic.Int64).Add(1) <= 1024 {
					f()
				}
			})
		})
	}},
	{caughtBy: "after-func", how: "is a wheel that turns once a day", clock: delayed(func(d time.Duration) time.Duration { return d % (24 * time.Hour) })},
	{caughtBy: "on-time", how: "does not wake up for an earlier timer", clock: func(c *gossiptest.Clock) clock.Clock {
		var latest, asleepUntil time.Time
		return brokenClock{Clock: c,
			advance: func(d time.Duration) { asleepUntil = latest; c.Advance(d) },
			afterFunc: func(d time.Duration, f func()) clock.Timer {
				d = max(d, asleepUntil.Sub(c.Now()))
				latest = c.Now().Add(d)
				return c.AfterFunc(d, f)
			}}
	}},
}

// TestClocksWithoutMonotonicReading checks clocks that need none, because they never follow the system clock backward.
func TestClocksWithoutMonotonicReading(t *testing.T) {
	for name, newClock := range map[string]func() clock.Clock{
		"own epoch": func() clock.Clock {
			start := time.Now()
			return converting(func(t time.Time) time.Time { return time.Unix(0, 0).Add(t.Sub(start)) })()
		},
		"never backward": func() clock.Clock {
			var latest atomic.Int64
			return converting(func(t time.Time) time.Time {
				latest.Store(max(latest.Load(), t.UnixNano()))
				return time.Unix(0, latest.Load())
			})()
		},
	} {
		for _, c := range conformance.ClockCases() {
			if c.Name != "monotonic" {
				continue
			}
			if err := c.Run(t, conformance.ClockHarness{New: func(*testing.T) clock.Clock { return newClock() }}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}
