package conformance

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

func tryNow(tr *clockTrial) {
	var mu sync.Mutex // guards the variables "latest" and "back"
	var latest time.Time
	var back error
	look := func() {
		mu.Lock()
		defer mu.Unlock()
		now := tr.Now()
		if now.Before(latest) && back == nil {
			back = fmt.Errorf("Clock.Now returned %v, and then %v, which is %v earlier", latest, now, latest.Sub(now))
		}
		latest = now
	}
	often := func() error {
		for range 100 {
			look()
		}
		mu.Lock()
		defer mu.Unlock()
		return back
	}
	// All cases call Now in a timer's function, so the first must recognize the deadlock.
	tr.AfterFunc(time.Second, func() { tr.under(noLockRule, func() { tr.Now() }) })
	tr.move(time.Second)
	for _, d := range []time.Duration{0, 1, time.Millisecond, time.Second, 36 * time.Hour, 0, time.Second} {
		tr.AfterFunc(d/2, look)
		tr.AfterFunc(d, look)
		before := tr.Now()
		tr.move(d)
		if passed := tr.Now().Sub(before); passed < d {
			tr.cite("Now returns the current time.")
			tr.fatalf("Now advanced by %v, want at least %v", passed, d)
		}
		tr.must(concurrently(often, often))
	}
}

func tryAfterFunc(tr *clockTrial) {
	for _, d := range []time.Duration{1, 10 * time.Microsecond, time.Millisecond, time.Second, 36 * time.Hour, 60 * 24 * time.Hour} {
		tr.startTimer(d)
		tr.advanceClock(0)
		tr.advanceClock(d - 1)
		tr.advanceClock(1)
		tr.advanceClock(2 * d)
	}
}

func tryLongest(tr *clockTrial) {
	// Move past the clock's start, so that adding the longest Duration overflows in a clock that counts nanoseconds
	// in an int64.
	tr.advanceClock(time.Second)
	longest, other := tr.startTimer(math.MaxInt64), tr.startTimer(time.Hour)
	other.reset(math.MaxInt64 - 1)
	for _, d := range []time.Duration{0, time.Second, 48 * time.Hour} {
		tr.advanceClock(d)
	}
	longest.stop()
	other.stop()
}

func tryOnTime(tr *clockTrial) {
	for _, step := range []time.Duration{time.Hour, 700 * time.Millisecond} {
		for i := range 5 {
			tr.startTimer(time.Duration(5-i) * time.Second)
			tr.advanceClock(0) // lets a scheduler go to sleep, from which the next, earlier timer must wake it
		}
		for passed := time.Duration(0); passed < 10*time.Second; passed += step {
			tr.advanceClock(step)
		}
	}
}

// tryNoDelay checks that each duration is due immediately, both for a new timer and when resetting a fired, pending
// or stopped timer.
func (tr *clockTrial) tryNoDelay(durations ...time.Duration) {
	for _, d := range durations {
		t := tr.startTimer(d)
		tr.advanceClock(0)
		tr.advanceClock(time.Second)
		t.reset(d) // reset a fired timer
		tr.advanceClock(0)
		t.reset(time.Hour)
		t.reset(d) // reset a pending timer
		tr.advanceClock(0)
		t.reset(time.Hour)
		t.stop()
		t.reset(d) // reset a stopped timer
		tr.advanceClock(0)
		tr.advanceClock(2 * time.Hour)
	}
}

func tryNotSynchronous(tr *clockTrial) {
	var inside atomic.Pointer[string] // ID of the goroutine that is inside AfterFunc or Reset, or nil
	var caught atomic.Bool
	f := func() {
		if g := inside.Load(); g != nil && *g == goroutines.ID() {
			caught.Store(true)
		}
	}
	call := func(name string, g func()) {
		this := goroutines.ID()
		inside.Store(&this)
		g()
		inside.Store(nil)
		if caught.Load() {
			tr.fatalf("%s called the timer function synchronously", name)
		}
		tr.move(0)
	}
	for _, d := range []time.Duration{0, -1, 1, -time.Hour} {
		var timer clock.Timer
		reset := func() { call(fmt.Sprintf("Reset(%v)", d), func() { timer.Reset(d) }) }
		call(fmt.Sprintf("AfterFunc(%v)", d), func() { timer = tr.AfterFunc(d, f) })
		reset()
		timer.Reset(time.Hour)
		reset()
		timer.Stop()
	}
}

// tryCallsClock calls every clock and timer method from inside a timer function that resets itself each second. It
// covers ten seconds twice: once in ten advances, and once beginning with a single long one. A clock may jump to the end of that
// before it calls the function, as clockwork's does, so it causes between one and ten calls.
func tryCallsClock(tr *clockTrial) {
	for _, step := range []time.Duration{time.Second, 10 * time.Second} {
		idle := tr.startTimer(0)
		tr.advanceClock(0)
		var calls, fresh atomic.Int64
		made, results := make(chan clock.Timer, 1), make(chan error, 100)
		own := tr.AfterFunc(time.Second, func() {
			calls.Add(1)
			timer := <-made
			made <- timer
			tr.Now()
			other := tr.AfterFunc(time.Hour, func() {})
			tr.AfterFunc(0, func() { fresh.Add(1) })
			results <- errors.Join(
				wantStop("a function's own timer, in the function,", timer.Stop(), false),
				wantReset("a function's own timer, in the function,", timer.Reset(time.Second), false),
				wantStop("another timer, which has fired,", idle.Stop(), false),
				wantReset("another timer, which is pending,", other.Reset(time.Minute), true),
				wantStop("another timer, which is pending,", other.Stop(), true))
		})
		made <- own
		for d := step; calls.Load() < 10; d = time.Second {
			before := calls.Load()
			tr.advanceClock(d)
			tr.advanceClock(0)
			if got, most := calls.Load()-before, int64(d/time.Second); got < 1 || got > most {
				tr.cite(rescheduleRule)
				tr.fatalf("a function that resets its timer to a second was called %d times in %v, want at least 1 and at most %d", got, d, most)
			}
		}
		for range 10 {
			tr.must(<-results)
		}
		tr.must(wantStop("a timer that its function has reset", own.Stop(), true))
		tr.advanceClock(time.Hour)
		if calls.Load() != 10 || fresh.Load() != 10 {
			tr.fatalf("a function was called %d times, and the timers that it created fired %d times, want 10 each, even after Stop",
				calls.Load(), fresh.Load())
		}
	}
}

func tryNoLock(tr *clockTrial) {
	pending, stopped := tr.startTimer(time.Hour), tr.startTimer(time.Hour)
	stopped.stop()
	tr.whileRunning(func(*modelTimer) {
		tr.Now()
		made := tr.startTimer(time.Minute)
		pending.reset(time.Minute)
		pending.stop()
		stopped.reset(time.Hour)
		stopped.stop()
		made.reset(time.Hour)
	})
	tr.advanceClock(2 * time.Hour)
}

// tryTies checks timers that are due at the same time but were started and reset at different times, including a
// timer that stops another.
func tryTies(tr *clockTrial) {
	const timers = 100
	for i := range timers {
		left := time.Duration(timers-i) * time.Millisecond
		switch t := tr.startTimer(left); i % 3 {
		case 1:
			t.reset(time.Hour)
			t.reset(left)
		case 2:
			t.stop()
			t.reset(left)
		}
		tr.advanceClock(time.Millisecond / 2)
		tr.advanceClock(time.Millisecond / 2)
	}
	tr.advanceClock(0)
	tr.stopTied(true)
	tr.stopTied(false)
}

// stopTied checks a timer function that stops another timer due at the same time. If victimFirst is true, the timer to
// be stopped is started first.
func (tr *clockTrial) stopTied(victimFirst bool) {
	var calls atomic.Int64
	victim, stopped := make(chan clock.Timer, 1), make(chan bool, 1)
	start := func() { victim <- tr.AfterFunc(time.Second, func() { calls.Add(1) }) }
	if victimFirst {
		start()
	}
	tr.AfterFunc(time.Second, func() { stopped <- (<-victim).Stop() })
	if !victimFirst {
		start()
	}
	tr.advanceClock(time.Second)
	tr.advanceClock(time.Hour)
	tr.mustFollow(stoppedRule, "in a function due at the same time", wantCalls("Stop", <-stopped, calls.Load(), 0))
}

func tryThousandTimers(tr *clockTrial) {
	const timers = 1000
	for i := range timers {
		tr.startTimer(time.Duration(i*7919%timers+1) * time.Millisecond)
	}
	for i, t := range tr.timers {
		switch i % 4 {
		case 1:
			t.stop()
		case 2:
			t.reset(time.Duration(timers-i) * time.Millisecond)
		case 3:
			t.stop()
			t.reset(t.due)
		}
	}
	for range 8 {
		tr.advanceClock(timers * time.Millisecond / 8)
	}
	tr.advanceClock(time.Hour)
	for _, t := range tr.timers {
		t.stop()
	}
}

func tryStop(tr *clockTrial) {
	for _, passed := range []time.Duration{0, 1, time.Minute - 1} {
		t := tr.startTimer(time.Minute)
		tr.advanceClock(passed)
		t.stop()
		tr.advanceClock(time.Hour)
	}
}

func tryStopIdle(tr *clockTrial) {
	fired := tr.startTimer(time.Minute)
	tr.advanceClock(time.Minute)
	stopped := tr.startTimer(time.Minute)
	stopped.stop()
	for range 2 {
		fired.stop()
		stopped.stop()
		tr.advanceClock(time.Hour)
	}
	fired.reset(time.Minute)
	tr.advanceClock(time.Hour)
	fired.stop()
}

// tryStopRace calls Stop and Reset concurrently with the timer firing, and checks that their results match the
// number of calls.
func tryStopRace(tr *clockTrial) {
	for i := range 60 {
		var calls atomic.Int64
		timer := tr.AfterFunc(time.Millisecond, func() { calls.Add(1) })
		moving := background(func() error {
			tr.move(time.Millisecond)
			return nil
		})
		if i%3 == 0 {
			<-moving
		}
		for range i % 20 {
			runtime.Gosched()
		}
		call, rule, pending, again := "Stop", stoppedRule, false, int64(0)
		if i%2 == 0 {
			call, rule, pending, again = "Reset", rescheduleRule, timer.Reset(time.Hour), 1
		} else {
			pending = timer.Stop()
		}
		if i%3 != 0 {
			<-moving
		}
		tr.move(2 * time.Hour)
		tr.mustFollow(rule, "when the timer is about to fire or has fired", wantCalls(call, pending, calls.Load(), again))
	}
}

func tryStopDoesNotWait(tr *clockTrial) {
	tr.whileRunning(func(t *modelTimer) {
		t.stop()
		t.stop()
	})
	tr.advanceClock(time.Hour)
}

func tryReset(tr *clockTrial) {
	// Reset the timer to an earlier, the same and a later time.
	for _, d := range []time.Duration{time.Second, time.Minute, time.Hour} {
		t := tr.startTimer(time.Minute)
		for range 3 {
			tr.advanceClock(0) // lets a scheduler go to sleep
			t.reset(d)
		}
		tr.advanceClock(d - 1)
		tr.advanceClock(1)
		tr.advanceClock(2 * time.Hour)
	}
}

func tryResetIdle(tr *clockTrial) {
	t := tr.startTimer(time.Minute)
	tr.advanceClock(time.Minute)
	for range 50 { // Reset must work repeatedly with no Stop in between
		t.reset(time.Second)
		tr.advanceClock(time.Second - 1)
		tr.advanceClock(1)
	}
	t = tr.startTimer(time.Minute) // this timer is first stopped before it has ever fired
	for range 3 {
		t.reset(time.Minute)
		t.stop()
		tr.advanceClock(time.Hour)
		t.reset(time.Minute)
		tr.advanceClock(time.Minute - 1)
		tr.advanceClock(time.Hour)
	}
}

func tryResetRunning(tr *clockTrial) {
	tr.whileRunning(func(t *modelTimer) {
		t.reset(time.Minute)
		t.reset(time.Second)
	})
	tr.advanceClock(time.Second)
	tr.advanceClock(time.Hour)
}

// tryConcurrentTimers calls every method from several goroutines while the clock advances. Each timer is used by
// one goroutine and is not due while it is being stopped or reset, so every result is predictable.
func tryConcurrentTimers(tr *clockTrial) {
	const workers, rounds = 8, 20
	type counts struct{ reset, stopped, untouched atomic.Int64 } // how often each of the three timers fired
	count := func(n *atomic.Int64) clock.Timer { return tr.AfterFunc(time.Hour, func() { n.Add(1) }) }
	fs := []func() error{func() error {
		for range rounds {
			tr.move(time.Second)
		}
		return nil
	}}
	calls := make([]counts, workers*rounds)
	for own := range slices.Chunk(calls, rounds) {
		fs = append(fs, func() error {
			for i := range own {
				timer, other := count(&own[i].reset), count(&own[i].stopped)
				count(&own[i].untouched)
				tr.Now()
				if err := errors.Join(
					wantReset("a pending timer, during concurrent calls,", timer.Reset(2*time.Hour), true),
					wantStop("a pending timer, during concurrent calls,", timer.Stop(), true),
					wantReset("a stopped timer, during concurrent calls,", timer.Reset(time.Hour), false),
					wantStop("a pending timer, during concurrent calls,", other.Stop(), true),
				); err != nil {
					return err
				}
			}
			return nil
		})
	}
	tr.must(concurrently(fs...))
	tr.move(2 * time.Hour)
	for i := range calls {
		reset, stopped, untouched := calls[i].reset.Load(), calls[i].stopped.Load(), calls[i].untouched.Load()
		if reset != 1 || stopped != 0 || untouched != 1 {
			tr.fatalf("during concurrent calls, a reset, a stopped and an untouched timer "+
				"fired %d, %d and %d times, want 1, 0 and 1", reset, stopped, untouched)
		}
	}
}
