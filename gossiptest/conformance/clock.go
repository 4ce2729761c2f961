package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
)

// ClockHarness describes how to test an implementation of [clock.Clock].
type ClockHarness struct {
	// New returns a new clock. It is called on the goroutine of the test, once for each case.
	New func(t *testing.T) clock.Clock

	// Advance moves c, a clock returned by New, forward by d, which is zero or more. It may return before the
	// functions that are due have returned. Nil means that the clock follows package time, which passes at
	// once in each case's bubble.
	Advance func(c clock.Clock, d time.Duration)

	// Timeout is the time after which a case counts as hanging, as in [TransportHarness]. Zero means a
	// minute. It is real time, although the case runs in the virtual time of a bubble.
	Timeout time.Duration
}

// ClockCase is a rule of package clock's contract, with a test that checks it.
type ClockCase struct {
	Name string // lower case, with hyphens
	Rule string // the sentence of the contract, as quoted from a comment of package clock

	run func(tr *clockTrial)
}

// TestClock checks an implementation of [clock.Clock], and of its timers, against the contract of package
// clock. Each of [ClockCases] is a subtest, whose failure quotes the broken rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestClock(t, conformance.ClockHarness{
//			New:     func(t *testing.T) clock.Clock { return myclock.NewManual() },
//			Advance: func(c clock.Clock, d time.Duration) { c.(*myclock.Manual).Advance(d) },
//		})
//	}
//
// Each case runs in a testing/synctest bubble, where hours pass at once, so TestClock must be called outside
// any bubble. A case that hangs is abandoned, at once if its goroutines wait for channels, or after the
// harness's Timeout if one waits for a lock. The stacks of its goroutines are printed. Run the test with
// -race.
func TestClock(t *testing.T, h ClockHarness) {
	runSuite(t, &h.Timeout, ClockCases(), func(c ClockCase) string { return c.Name },
		func(t *testing.T, c ClockCase) error { return c.Run(t, h) })
}

// Run runs the case in its own bubble. It returns nil if the clock kept the rule, or an error that describes
// how it was broken. t is only used by the harness and the bubble, and only the harness can make it fail.
func (c ClockCase) Run(t *testing.T, h ClockHarness) error {
	t.Helper()
	tr := newTrial()
	abandoned := make(chan struct{}) // created outside the bubble
	over := make(chan error, 1)
	go labelGoroutines(context.Background(), tr.id, func() {
		defer close(over) // also if New ends the test
		var err error
		synctest.Test(t, func(t *testing.T) {
			made := h.New(t)
			move := time.Sleep
			if h.Advance != nil {
				move = func(d time.Duration) { h.Advance(made, d) }
			}
			inner := trial{id: tr.id, members: tr.members, calls: make(chan func())}
			err = c.try(inner, made, bubbleTimeout, func(d time.Duration) {
				move(d)
				synctest.Wait()
			})
			if hang := (*hangError)(nil); errors.As(err, &hang) {
				hang.summary = fmt.Sprintf("%s: hangs: its goroutines wait for each other\nrule: %s", c.Name, c.Rule)
			}
			if err != nil {
				over <- err
				<-abandoned // a bubble cannot end while goroutines of the case are left
			}
		})
		over <- err
	})
	timeout := cmp.Or(h.Timeout, defaultTimeout)
	watchdog := time.NewTimer(timeout)
	defer watchdog.Stop()
	select {
	case err := <-over:
		return err
	case <-watchdog.C:
		return tr.hang(c.Name, c.Rule, fmt.Sprintf("not over after %v", timeout))
	}
}

// Try runs the case with clk, a new clock that advance moves forward. It returns nil if the clock kept the
// rule, or an error that describes how it was broken. Use it in your own environment, such as a program or a
// simulation. advance receives the same durations as ClockHarness.Advance. It must return once the functions
// that are due have returned or are blocked, at the latest when another goroutine lets them continue. A case
// that takes longer than timeout, in package time, counts as hanging; zero means a minute.
func (c ClockCase) Try(clk clock.Clock, timeout time.Duration, advance func(d time.Duration)) error {
	return c.try(newTrial(), clk, timeout, advance)
}

func (c ClockCase) try(tr trial, clk clock.Clock, timeout time.Duration, advance func(d time.Duration)) error {
	ct := &clockTrial{trial: tr, Clock: clk, move: advance}
	return ct.trial.try(c.Name, c.Rule, timeout, func() {}, func(context.Context) { c.run(ct) })
}

// bubbleTimeout is longer than any case takes in the virtual time of a bubble.
const bubbleTimeout = 10 * 365 * 24 * time.Hour

// ClockCases returns the cases.
func ClockCases() []ClockCase {
	return []ClockCase{
		{"now", "Of two calls, one after the other, the second never returns an earlier time than the first", tryNow},
		{"after-func", "AfterFunc calls f once, as soon as d has passed, unless the timer that it returns is stopped " +
			"or reset before.", tryAfterFunc},
		{"longest", "AfterFunc calls f once, as soon as d has passed", tryLongest},
		{"on-time", "When f is called, Now shows the time it was due, or later.", tryOnTime},
		{"zero", "A d of zero or less has passed at once.", func(tr *clockTrial) { tr.tryNoDelay(0) }},
		{"negative", "A d of zero or less has passed at once. When f is called, Now shows the time it was due, or later.",
			func(tr *clockTrial) { tr.tryNoDelay(-1, -time.Hour, math.MinInt64) }},
		{"not-inside", "AfterFunc and Reset never call f themselves, so their caller may hold a lock that f takes.",
			tryNotSynchronous},
		{"calls-clock", "f may call all methods of the clock and of its timers, Reset of the timer it belongs to included.",
			tryCallsClock},
		{"no-lock", "No lock of the clock is held while f runs", tryNoLock},
		{"ties", "The order of functions due at one time is the clock's choice too.", tryTies},
		{"thousand-timers", "It is pending from its making and from each Reset until its function is called or Stop is.",
			tryThousandTimers},
		{"stop", "true: the timer was pending; its function will not be called.", tryStop},
		{"stop-idle", "false: the timer was not pending. Its function was called earlier, and may be running still, " +
			"or the timer was stopped.", tryStopIdle},
		{"stop-beside", "true: the timer was pending; its function will not be called.", tryStopRace},
		{"stop-does-not-wait", "It does not wait for a function that has been called already.", tryStopDoesNotWait},
		{"reset", "true: the timer was pending; of the earlier call and the new one, only the new one will be made.",
			tryReset},
		{"reset-idle", "Reset makes the timer pending, for the time d from now, whether it was pending or not; d is as " +
			"in AfterFunc.", tryResetIdle},
		{"reset-running", "The earlier call of its function may be running still", tryResetRunning},
		{"concurrent", "It is safe for concurrent use.", tryConcurrentTimers},
	}
}

// clockTrial is one run of a case. It keeps a model of the timers that after has started, and compares the
// clock with it: each result of Stop and Reset, and after each advance the number of calls.
type clockTrial struct {
	trial
	clock.Clock
	move   func(d time.Duration) // moves the clock; must be called by one goroutine at a time
	passed time.Duration         // sum of all moves
	timers []*modelTimer
}

// modelTimer is a timer of the tested clock, with what the contract expects of it.
type modelTimer struct {
	clock.Timer
	trial   *clockTrial
	number  int
	state   string        // "pending", "fired" or "stopped"
	due     time.Duration // when it fires if it is pending, in the time of the trial
	dueTime time.Time     // what the clock showed when it became pending, plus the duration
	want    int           // number of calls until now

	mu    sync.Mutex // guards the following fields
	calls int
	last  time.Time // what the clock showed in the last call
}

// after starts a timer. Each call of its function also calls those given.
func (tr *clockTrial) after(d time.Duration, also ...func()) *modelTimer {
	t := &modelTimer{trial: tr, number: len(tr.timers) + 1}
	t.expect(d)
	t.Timer = tr.AfterFunc(d, func() {
		now := tr.Now()
		t.mu.Lock()
		t.calls, t.last = t.calls+1, now
		t.mu.Unlock()
		for _, f := range also {
			f()
		}
	})
	tr.timers = append(tr.timers, t)
	return t
}

// expect makes the model pending, to fire in d.
func (t *modelTimer) expect(d time.Duration) {
	d = max(d, 0)
	t.state, t.due, t.dueTime = "pending", t.trial.passed+min(d, math.MaxInt64-t.trial.passed), t.trial.Now().Add(d)
}

// stop stops the timer, and checks the result.
func (t *modelTimer) stop() {
	t.trial.must(wantResult(fmt.Sprintf("Stop of a timer that is %s", t.state), t.Stop(), t.state == "pending"))
	if t.state == "pending" {
		t.state = "stopped"
	}
}

// reset resets the timer, and checks the result.
func (t *modelTimer) reset(d time.Duration) {
	was := t.state
	t.expect(d)
	t.trial.must(wantResult(fmt.Sprintf("Reset(%v) of a timer that is %s", d, was), t.Reset(d), was == "pending"))
}

// advance moves the clock, and checks that exactly the functions that were due have been called.
func (tr *clockTrial) advance(d time.Duration) {
	tr.move(d)
	tr.passed += d
	tr.check()
}

func (tr *clockTrial) check() {
	for _, t := range tr.timers {
		if t.state == "pending" && t.due <= tr.passed {
			t.state, t.want = "fired", t.want+1
		}
		t.mu.Lock()
		calls, last := t.calls, t.last
		t.mu.Unlock()
		if calls != t.want {
			tr.fatalf("the function of timer %d, which is %s and was due after %v, was called %d times, want %d: %v have passed",
				t.number, t.state, t.due, calls, t.want, tr.passed)
		}
		if t.state == "fired" && last.Before(t.dueTime) {
			tr.fatalf("Now has shown the function of timer %d a time %v before it was due", t.number, t.dueTime.Sub(last))
		}
	}
}

// whileRunning calls f with a timer whose function runs. The function returns when f has, also if the case
// fails there.
func (tr *clockTrial) whileRunning(f func(t *modelTimer)) {
	begun, end, moved := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var first sync.Once
	t := tr.after(time.Second, func() {
		first.Do(func() {
			close(begun)
			<-end
		})
	})
	go func() {
		tr.move(time.Second)
		close(moved)
	}()
	<-begun
	defer func() {
		close(end)
		<-moved
	}()
	tr.passed += time.Second
	tr.check()
	f(t)
}

func wantResult(call string, got, want bool) error {
	if got != want {
		return fmt.Errorf("%s returned %v, want %v", call, got, want)
	}
	return nil
}

// wantCalls checks how often the function of a timer was called. A Stop or Reset that found the timer pending
// has canceled the first call. A Reset has scheduled another one: again is 1.
func wantCalls(call string, pending bool, calls, again int64) error {
	want := again
	if !pending {
		want++
	}
	if calls != want {
		return fmt.Errorf("%s returned %v, but the function was called %d times, want %d", call, pending, calls, want)
	}
	return nil
}
