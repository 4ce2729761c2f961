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

// ClockHarness tells [TestClock] how to create and advance a [clock.Clock] implementation. Only New is required.
type ClockHarness struct {
	// New returns a new clock. It is called once for each case, on the goroutine running the test. That is
	// inside a synctest bubble, except for the "monotonic" case.
	New func(t *testing.T) clock.Clock

	// Advance moves c, a clock returned by New, forward by d, which is never negative. It may return before the
	// timer functions that became due have returned. Leave Advance nil if the clock follows package time; the cases
	// then sleep in their synctest bubble, which takes no real time.
	Advance func(c clock.Clock, d time.Duration)

	// Timeout is the time after which a case is reported as hung, as in [TransportHarness]. Zero means 15 seconds.
	// It is measured in real time, although the case runs in a synctest bubble.
	Timeout time.Duration

	// Wrap is for a clock that wraps another, and applies the wrapper to c. The "capabilities" case passes it a
	// [clock.Manual], and fails if the wrapper hides that.
	Wrap func(c clock.Clock) clock.Clock
}

// A ClockCase is a test of one rule in the contract of package clock.
type ClockCase struct {
	Name string // subtest name, in lowercase with hyphens
	Rule string // the rule, quoted from the documentation of package clock

	run func(tr *clockTrial)
}

// TestClock checks a [clock.Clock] implementation and its timers against the contract of package clock. It runs
// each of [ClockCases] as a subtest, and a failure quotes the violated rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestClock(t, conformance.ClockHarness{
//			New:     func(t *testing.T) clock.Clock { return myclock.NewManual() },
//			Advance: func(c clock.Clock, d time.Duration) { c.(*myclock.Manual).Advance(d) },
//		})
//	}
//
// Each case runs in its own testing/synctest bubble, so TestClock must be called outside any bubble. A deadlock on
// channels is reported immediately, and a deadlock on a mutex after the harness's Timeout, in both cases with the
// stacks of the goroutines. Run the test with -race.
func TestClock(t *testing.T, h ClockHarness) {
	cases := append(ClockCases(), ClockCase{capabilitiesCase, wrapperRule, tryClockCapabilities})
	runSuite(t, &h.Timeout, nil, cases, nil, func(c ClockCase) string { return c.Name },
		func(t *testing.T, c ClockCase) outcome { return c.outcome(t, h) })
}

// Run runs the case in a new testing/synctest bubble. It returns nil if the clock follows the rule, and otherwise
// an error that describes the violation. Run itself never fails t; only the harness can.
func (c ClockCase) Run(t *testing.T, h ClockHarness) error {
	t.Helper()
	return c.outcome(t, h).err
}

func (c ClockCase) outcome(t *testing.T, h ClockHarness) outcome {
	if c.Name == monotonicCase {
		return c.tryMonotonic(t, h)
	}
	tr := newTrial()
	// A failed case blocks forever on this channel, which is never closed. It is created outside the synctest
	// bubble so that synctest does not report the wait as a deadlock.
	abandoned := make(chan struct{})
	over := make(chan outcome, 1)
	ct := &clockTrial{id: tr.id, wrap: h.Wrap}
	ct.cite(c.Rule)
	go labelGoroutines(context.Background(), tr.id, func() {
		defer close(over) // deferred in case New calls t.Fatal
		var result outcome
		synctest.Test(t, func(t *testing.T) {
			made := h.New(t)
			move := time.Sleep
			if h.Advance != nil {
				move = func(d time.Duration) { h.Advance(made, d) }
			}
			ct.Clock = made
			ct.calls = make(chan func()) // must belong to the bubble
			ct.followsTime = h.Advance == nil
			ct.move = func(d time.Duration) {
				move(d)
				synctest.Wait()
			}
			result = c.try(ct, bubbleTimeout)
			if hang, ok := errors.AsType[*hangError](result.err); ok {
				hang.summary = fmt.Sprintf("%s: hangs: its goroutines are deadlocked\nrule: %s", c.Name, ct.cited())
			}
			if result.err != nil {
				over <- result
				// Block forever. The failed case may have left goroutines behind, and synctest would panic if the
				// bubble ended with them still blocked.
				<-abandoned
			}
		})
		over <- result
	})
	timeout := cmp.Or(h.Timeout, defaultStall)
	if result, ok := await(over, timeout); ok {
		return result
	}
	return outcome{err: tr.hang(c.Name, ct.cited(), fmt.Sprintf("not finished after %v", timeout))}
}

// Try is like Run for use without a *testing.T, for example in a program or a simulation. It runs the case with
// clk, which must be a new clock. It returns nil if the clock follows the rule, and otherwise an error that
// describes the violation.
//
// The advance function moves clk forward by d, which is never negative. It must not return until the timer
// functions that became due have returned or blocked. If one of them blocks, advance may wait for another goroutine
// to unblock it.
//
// The case is reported as hung if it takes longer than timeout, as measured by package time. Zero means one minute.
func (c ClockCase) Try(clk clock.Clock, timeout time.Duration, advance func(d time.Duration)) error {
	return c.try(&clockTrial{trial: newTrial(), Clock: clk, move: advance}, timeout).err
}

func (c ClockCase) try(ct *clockTrial, timeout time.Duration) outcome {
	return ct.trial.try(c.Name, c.Rule, timeout, func() {}, func(context.Context) { c.run(ct) })
}

// bubbleTimeout is the timeout for a case in virtual time. No case advances the clock this far, so it expires only
// on a deadlock.
const bubbleTimeout = 10 * 365 * 24 * time.Hour

const (
	noLockRule     = "The clock must not hold any of its locks while f runs."
	afterFuncRule  = "AfterFunc must call f once, as soon as d has elapsed, unless the returned timer is stopped or reset first."
	noDelayRule    = "If d is zero or negative, f is due immediately."
	onTimeRule     = "When f runs, Now must report the time at which f was due, or a later time."
	rescheduleRule = "Reset schedules the function to run after d, whether or not the timer is pending."

	// These are the outcomes of Stop and Reset.
	stoppedRule   = "true: the timer was pending, and its function will not be called."
	stopIdleRule  = "false: the timer was not pending, because it was already stopped or its function has been called."
	replacedRule  = "true: the timer was pending, and the new call replaces the one that was scheduled."
	resetIdleRule = "false: the timer was not pending. An earlier call of its function may still be running."
)

// ClockCases returns all cases of the clock suite.
func ClockCases() []ClockCase {
	return []ClockCase{
		{"now", "Time must never go backward from one call to the next", tryNow},
		{"after-func", afterFuncRule, tryAfterFunc},
		{"longest", "AfterFunc must call f once, as soon as d has elapsed", tryLongest},
		{"on-time", onTimeRule, tryOnTime},
		{"zero", noDelayRule, func(tr *clockTrial) { tr.tryNoDelay(0) }},
		{"negative", noDelayRule + " " + onTimeRule,
			func(tr *clockTrial) { tr.tryNoDelay(-1, -time.Hour, math.MinInt64) }},
		{"not-inside", "AfterFunc and Reset must never call f directly, because their caller may hold a lock that f " +
			"acquires.",
			tryNotSynchronous},
		{"calls-clock", noLockRule + " This allows f to call any method of " +
			"the clock or its timers, including Reset on its own timer.",
			tryCallsClock},
		{"no-lock", noLockRule, tryNoLock},
		{"ties", "Functions that are due at the same time may run in any order.", tryTies},
		{"thousand-timers", "A timer is pending from its creation, and from each Reset, until its function is called " +
			"or the timer is stopped.",
			tryThousandTimers},
		{"stop", stoppedRule, tryStop},
		{"stop-idle", stopIdleRule, tryStopIdle},
		{"stop-beside", stoppedRule, tryStopRace},
		{"stop-does-not-wait", "Stop cancels the scheduled call. It must not wait for a function that is already " +
			"running.", tryStopDoesNotWait},
		{"reset", replacedRule, tryReset},
		{"reset-idle", rescheduleRule, tryResetIdle},
		{"reset-running", resetIdleRule, tryResetRunning},
		{"concurrent", "A Timer must be safe for concurrent use.", tryConcurrentTimers},
		{"many-timers", "Once the time of a timer has passed, the clock must not retain it unless it is pending again.", tryManyTimers},
		{monotonicCase, "A clock that follows the system's time must keep the monotonic reading of [time.Now]",
			func(tr *clockTrial) { tr.doesNotApply(isManual) }}, // for Try; Run calls tryMonotonic instead
	}
}

// A clockTrial is one execution of a ClockCase. For each timer started with startTimer, it tracks the state that the
// timer should be in (a modelTimer). It checks the result of every Stop and Reset against that state, and also the
// number of times each timer has fired whenever the clock has advanced.
type clockTrial struct {
	trial
	clock.Clock
	move   func(d time.Duration) // advances the clock; must not be called concurrently
	passed time.Duration         // total time by which advanceClock has moved the clock
	timers []*modelTimer
	wrap   func(clock.Clock) clock.Clock // ClockHarness.Wrap

	followsTime bool // the harness has no Advance
}

// A modelTimer pairs a timer of the clock under test with the state that the contract requires it to have.
type modelTimer struct {
	clock.Timer
	trial   *clockTrial
	number  int
	state   string        // "pending", "fired" or "stopped"
	due     time.Duration // the value of trial.passed at which the timer is due
	dueTime time.Time     // the clock's own time at which the timer is due
	rule    string        // the rule that decides whether and when the function is called next
	want    int           // number of calls expected so far

	mu    sync.Mutex // guards the following fields
	calls int
	last  time.Time // the clock's time during the most recent call
}

// startTimer starts a timer with duration d and tracks its expected state in tr.timers. Whenever the timer fires, it
// calls the functions in onFire.
func (tr *clockTrial) startTimer(d time.Duration, onFire ...func()) *modelTimer {
	t := &modelTimer{trial: tr, number: len(tr.timers) + 1}
	t.expect(d, afterFuncRule)
	t.Timer = tr.AfterFunc(d, func() {
		now := tr.Now()
		t.mu.Lock()
		t.calls, t.last = t.calls+1, now
		t.mu.Unlock()
		for _, f := range onFire {
			f()
		}
	})
	tr.timers = append(tr.timers, t)
	return t
}

// expect records that the timer should now be pending and should fire after d, as rule demands.
func (t *modelTimer) expect(d time.Duration, rule string) {
	t.rule = rule
	if d <= 0 {
		t.rule = noDelayRule
	}
	d = max(d, 0)
	t.state, t.due, t.dueTime = "pending", t.trial.passed+min(d, math.MaxInt64-t.trial.passed), t.trial.Now().Add(d)
}

// stop calls Stop and checks its result against the model.
func (t *modelTimer) stop() {
	t.trial.must(wantStop("a timer that is "+t.state, t.Stop(), t.state == "pending"))
	if t.state == "pending" {
		t.state, t.rule = "stopped", stoppedRule
	}
}

// reset calls Reset and checks its result against the model.
func (t *modelTimer) reset(d time.Duration) {
	was, rule := t.state, rescheduleRule
	if was == "pending" {
		rule = replacedRule
	}
	t.expect(d, rule)
	t.trial.must(wantReset(fmt.Sprintf("a timer that is %s, to %v,", was, d), t.Reset(d), was == "pending"))
}

// advanceClock moves the clock forward by d and checks that exactly the timers that were due have fired.
func (tr *clockTrial) advanceClock(d time.Duration) {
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
			tr.cite(t.rule)
			tr.fatalf("the function of timer %d, which is %s and was due after %v, was called %d times, want %d after advancing the clock by %v",
				t.number, t.state, t.due, calls, t.want, tr.passed)
		}
		if t.state == "fired" && last.Before(t.dueTime) {
			tr.cite(onTimeRule)
			tr.fatalf("in the function of timer %d, Now returned a time %v before the timer was due", t.number, t.dueTime.Sub(last))
		}
	}
}

// whileRunning starts a timer, advances the clock until it fires, and calls f while the timer's function is
// blocked. It releases that function when f returns or fails the case.
func (tr *clockTrial) whileRunning(f func(t *modelTimer)) {
	begun, end, moved := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var first sync.Once
	t := tr.startTimer(time.Second, func() {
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

// wantStop checks the result of Stop on the described timer.
func wantStop(timer string, got, want bool) error {
	return wantResult("Stop of "+timer, got, want, stoppedRule, stopIdleRule)
}

// wantReset checks the result of Reset on the described timer.
func wantReset(timer string, got, want bool) error {
	return wantResult("Reset of "+timer, got, want, replacedRule, resetIdleRule)
}

// wantResult checks the result of a call. trueRule and falseRule say when the call returns each result.
func wantResult(call string, got, want bool, trueRule, falseRule string) error {
	if got == want {
		return nil
	}
	rule := falseRule
	if want {
		rule = trueRule
	}
	return breaks(rule, fmt.Errorf("%s returned %v, want %v", call, got, want))
}

// wantCalls checks that a timer fired the right number of times after a Stop or Reset that returned wasPending. The
// timer's originally scheduled call must have happened if and only if wasPending is false. extraCalls is the number of
// additional calls expected: 1 after Reset and 0 after Stop.
func wantCalls(call string, wasPending bool, calls, extraCalls int64) error {
	want := extraCalls
	if !wasPending {
		want++
	}
	if calls != want {
		return fmt.Errorf("%s returned %v, but the function was called %d times, want %d", call, wasPending, calls, want)
	}
	return nil
}
