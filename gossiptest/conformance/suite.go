package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

const (
	defaultTimeout = time.Minute      // default time limit for a case
	defaultStall   = 15 * time.Second // time without progress after which a case hangs, unless the harness has a Timeout
	reportTime     = 3 * time.Second  // time that a case leaves before the deadline of the test
)

// An outcome is the result of a case. While the case is running, only its goroutine may access the fields.
type outcome struct {
	err     error
	summary string // text for the log, or ""
	advice  []advice

	skipped  string   // why the case had nothing to test, or ""
	skipKind skipKind // how the summary lists the skip

	risks     []risk   // the parts of the case that could not run, and that can find a serious fault
	unchecked []string // the other parts that could not run, each with the reason and the remedy
	unsure    []string // the parts that ran only if the harness does something that the suite cannot observe
}

// runSuite runs each case as a subtest of t, and skips those in omitted. The cases are ordered so that each relies only on
// the promises that earlier ones have checked. After a failure, runSuite therefore skips the rest, which would blame the
// same fault on other rules.
//
// The timeout argument points to the harness's Timeout field, which runSuite lowers near the test's deadline so that a
// hang is still reported. The soaks argument has the time that each of the longest cases spends waiting.
func runSuite[C any](t *testing.T, timeout *time.Duration, soaks map[string]time.Duration, cases []C, omitted unset, name func(C) string, run func(*testing.T, C) outcome) {
	given, failed := *timeout, ""
	var all findings
	leftOut := len(cases)
	for _, c := range cases {
		t.Run(name(c), func(t *testing.T) {
			leftOut--
			if failed != "" {
				t.Skipf("not checked until the case %s passes", failed)
			}
			isFinished := false
			defer func() { // deferred in case the harness calls t.Fatal or t.Skip
				if t.Failed() {
					failed = name(c)
				} else if !isFinished {
					all.add(name(c), outcome{skipped: "the harness has skipped the case"})
				}
			}()
			finish := func(result outcome) {
				isFinished = true
				all.add(name(c), result)
				if result.err != nil {
					t.Error(result.err)
				} else if result.skipped != "" {
					t.Skip("not checked: " + result.skipped)
				}
			}
			if omitted.has(name(c)) {
				finish(omitted[name(c)])
			}
			*timeout = given
			if deadline, ok := t.Deadline(); ok {
				left := time.Until(deadline)
				if soak := soaks[name(c)]; soak > 0 {
					left -= soak
					if left < defaultStall {
						finish(outcome{skipped: "too little time is left; raise go test -timeout"})
					}
				}
				if left = max(left/2, left-reportTime); left < cmp.Or(given, defaultTimeout) {
					*timeout = max(left.Truncate(time.Millisecond), time.Millisecond)
				}
			}
			result := run(t, c)
			if hang, ok := errors.AsType[*hangError](result.err); ok {
				if *timeout != given {
					hang.summary += "\nthe time limit was shortened because of go test -timeout"
				}
				// Print a hang immediately. If the test's cleanup hangs too, go test never prints the error.
				fmt.Fprintf(os.Stderr, "%s: %s\n", t.Name(), hang.summary)
			}
			if result.summary != "" {
				t.Log(result.summary)
			}
			finish(result)
		})
	}
	if leftOut > 0 {
		all.add(fmt.Sprint(leftOut, " cases"), outcome{skipped: "go test -run or -skip has left them out"})
	}
	if failed == "" {
		t.Log(all.summary())
	}
	if len(all.advice) > 0 {
		t.Log("advice, which does not fail the suite:" + showGaps(all.advice))
	}
}

// A hangError reports a case that did not finish.
type hangError struct {
	summary, goroutines string
}

func (e *hangError) Error() string { return e.summary + "\n" + e.goroutines }

// A trial is one execution of a test case. Every goroutine started by the case, the harness or the implementation
// under test belongs to the trial.
type trial struct {
	id      string      // profiler label of the trial's goroutines
	calls   chan func() // functions for the test's goroutine to run; see onTest
	servers serverNet   // the proxies that the harness has started; see Proxy

	outcome // its err is the error of the check that has failed, without a rule

	lingering []<-chan error // see awaitLingering; accessed only by the case's goroutine until that has ended

	rule atomic.Pointer[string] // the rule that a failure or a hang quotes; see cite

	timeout  time.Duration // time limit of the case; set by try
	stall    time.Duration // time without progress after which the case hangs if it has the default time limit; 0 means never
	extra    time.Duration // time that the case spends waiting on purpose, which does not count toward its limit
	work     time.Duration // time that the workloads of the case may take, which does not count toward its limit either
	progress progress
	undo     func() // if not nil, restores a setting of the process; accessed only by the test's goroutine

	// diagnose, if not nil, is called on the test's goroutine after the case has failed, or hung if symptom is nil. It returns
	// a violation that explains the failure better than the case's own check, and the rule for it, or else nil.
	diagnose func(symptom error) (rule string, cause error)
}

// newTrial returns a new trial. It must be called on the goroutine that will call trial.try.
func newTrial() trial {
	id := fmt.Sprintf("%016x", rand.Uint64())
	return trial{id: id, calls: make(chan func())}
}

// onTest runs f on the test's goroutine and waits for it to return. Harness functions must run there because they
// may call t.Fatal.
func (tr *trial) onTest(ctx context.Context, f func()) {
	called := make(chan struct{})
	select {
	case tr.calls <- func() { f(); close(called) }:
	case <-ctx.Done():
		tr.must(ctx.Err())
	}
	select {
	case <-called:
	case <-ctx.Done():
		tr.must(ctx.Err())
	}
}

// cite sets the rule that a failure or a hang quotes from now on, in a case that checks several rules.
func (tr *trial) cite(rule string) { tr.rule.Store(&rule) }

// cited returns the rule that a failure would quote now.
func (tr *trial) cited() string { return *tr.rule.Load() }

// under calls f, whose failure or hang quotes rule.
func (tr *trial) under(rule string, f func()) {
	outer := tr.cited()
	tr.cite(rule)
	f()
	tr.cite(outer) // not deferred, because a failure exits the goroutine
}

// trial.must does nothing if all of errs are nil. Otherwise it fails the case and exits the calling goroutine, like
// t.Fatal. It may be called only on the goroutine that runs the case; other goroutines have to return their errors to
// that goroutine.
func (tr *trial) must(errs ...error) {
	tr.progress.note()
	if err := errors.Join(errs...); err != nil {
		tr.err = err
		runtime.Goexit()
	}
}

// mustAfter is like trial.must but prefixes the error with the circumstances of the check.
func (tr *trial) mustAfter(circumstances string, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.must(fmt.Errorf("%s: %w", circumstances, err))
	}
}

// A violation is an error that breaks a particular rule, in whichever case it occurs. If violations are nested, a failure
// quotes the outermost one.
type violation struct {
	error
	rule string
}

func (v violation) Unwrap() error { return v.error }

// breaks returns err as a violation of rule, or nil if err is nil.
func breaks(rule string, err error) error {
	if err == nil {
		return nil
	}
	return violation{err, rule}
}

// mustFollow is like trial.mustAfter for a check of another rule than that of the case.
func (tr *trial) mustFollow(rule, circumstances string, errs ...error) {
	tr.mustAfter(circumstances, breaks(rule, errors.Join(errs...)))
}

func (tr *trial) fatalf(format string, args ...any) { tr.must(fmt.Errorf(format, args...)) }

// try calls prepare and then runs the case f on a new goroutine. If the case fails, the outcome has its error with the
// violated rule appended. If the case does not return within timeout, the error is a *hangError. A zero
// timeout means defaultTimeout.
func (tr *trial) try(name, rule string, timeout time.Duration, prepare func(), f func(ctx context.Context)) outcome {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer func() {
		if tr.undo != nil {
			tr.undo()
		}
	}()
	tr.timeout = cmp.Or(timeout, defaultTimeout)
	tr.cite(rule)
	done := make(chan outcome, 1)
	labelGoroutines(ctx, tr.id, func() {
		prepare()
		go func() {
			end := errors.New("a call under test exited its goroutine with runtime.Goexit")
			defer func() {
				if tr.skipped != "" {
					end = nil
				}
				tr.err = cmp.Or(tr.err, end)
				done <- tr.outcome
			}()
			f(ctx)
			end = nil
		}()
	})

	// Stacks cannot tell a goroutine that waits for a timer or for the network from one that waits forever, so a hang
	// is recognized because it makes no progress. At its time limit, a case is slow if it made progress in the second half.
	limit := tr.timeout + tr.extra + tr.work
	if timeout == 0 && tr.stall > 0 {
		limit += slowAllowance // a hang is still found after tr.stall
	}
	watchdog := time.NewTimer(limit)
	defer watchdog.Stop()
	half := time.NewTimer(limit - tr.timeout/2)
	defer half.Stop()
	var ticks <-chan time.Time
	if timeout == 0 && tr.stall > 0 {
		ticker := time.NewTicker(tick)
		defer ticker.Stop()
		ticks = ticker.C
	}
	atHalf := -1 // the progress when half fired
	seen, stalled := 0, time.Duration(0)
	for {
		select {
		case <-half.C:
			atHalf = tr.progress.count()
		case <-ticks:
			if n := tr.progress.count(); n != seen {
				seen, stalled = n, 0
			} else {
				stalled += tick
				if stalled >= tr.stall+tr.extra {
					return outcome{err: tr.hang(name, tr.cited(), fmt.Sprintf("no call has returned for %v", stalled))}
				}
			}
		case f := <-tr.calls:
			f()
			stalled = 0
		case result := <-done:
			tr.awaitLingering()
			if result.err != nil {
				result.err = tr.failure(name, result.err)
			}
			return result
		case <-watchdog.C:
			if atHalf >= 0 && tr.progress.count() != atHalf {
				return outcome{err: tr.tooSlow(name, tr.cited(), limit)}
			}
			return outcome{err: tr.hang(name, tr.cited(), fmt.Sprintf("not finished after %v", limit))}
		}
	}
}

// failure returns the error for a case whose check has failed with err.
func (tr *trial) failure(name string, err error) error {
	if tr.diagnose != nil {
		if rule, cause := tr.diagnose(err); cause != nil {
			return fmt.Errorf("%s: %w\nrule: %s", name, cause, rule)
		}
	}
	broken := violation{rule: tr.cited()}
	errors.As(err, &broken)
	return fmt.Errorf("%s: %w\nrule: %s", name, err, broken.rule)
}

// hang returns the error for a hung case, including the stacks of the calls that do not return.
func (tr *trial) hang(name, rule, why string) *hangError {
	if tr.diagnose != nil {
		if broken, cause := tr.diagnose(nil); cause != nil {
			why, rule = fmt.Sprintf("%s, because %v", why, cause), broken
		}
	}
	summary := fmt.Sprintf("%s: hangs: %s\nrule: %s", name, why, rule)
	calls, stacks := tr.goroutines().pending()
	if len(calls) > 0 {
		summary += "\ncalls that do not return: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary, goroutines: stacks}
}

// tooSlow returns the error for a case that was still making progress at its time limit.
func (tr *trial) tooSlow(name, rule string, limit time.Duration) *hangError {
	summary := fmt.Sprintf("%s: too slow: not finished after %v, but calls are still returning; "+
		"if the plugin is correct, raise the harness's Timeout\nrule: %s", name, limit, rule)
	calls, _ := tr.goroutines().pending()
	if len(calls) > 0 {
		summary += "\ncalls in progress: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary}
}

// labelGoroutines calls f with a profiler label that every goroutine started by f inherits.
func labelGoroutines(ctx context.Context, id string, f func()) {
	pprof.Do(ctx, pprof.Labels("gossiptest", id), func(context.Context) { f() })
}

// dump returns the stacks of all goroutines, starting with the caller's. It first makes the runtime print profiler labels in stack
// traces, unless GODEBUG already has a setting for them. They are on by default, but only until the process changes GODEBUG.
func dump() []string {
	if old := os.Getenv("GODEBUG"); !strings.Contains(old, "tracebacklabels=") {
		os.Setenv("GODEBUG", strings.TrimPrefix(old+",tracebacklabels=1", ","))
	}
	return goroutines.All()
}

// waitIdle waits until all of the trial's other goroutines are blocked, so that, for example, a Send that is going
// to block has done so. With real sockets it can return slightly early, because data may still be in the kernel.
// Cases therefore use it only to make a situation likely, and never to decide whether a rule was violated.
//
// A goroutine that polls or blocks in a system call never looks idle, so waitIdle also returns once the case has
// made no progress for a while.
func (tr *trial) waitIdle(ctx context.Context) {
	seen, since := tr.progress.count(), time.Now()
	for ctx.Err() == nil {
		if g := tr.goroutines(); len(g.running) == 0 {
			return
		}
		if n := tr.progress.count(); n != seen {
			seen, since = n, time.Now()
		} else if time.Since(since) > time.Second {
			return
		}
		runtime.Gosched()
	}
}

// waitingGoroutines waits until none of the trial's other goroutines is running, and returns the stacks of those
// that are blocked. A goroutine that waits for a lock counts as running, because the holder will release the lock.
func (tr *trial) waitingGoroutines(ctx context.Context) []string {
	for ctx.Err() == nil {
		if g := tr.goroutines(); len(g.running)+len(g.locking) == 0 {
			return g.waiting
		}
		runtime.Gosched()
	}
	return nil
}

// isIn reports whether one of the trial's other goroutines is in a call of the named function.
func (tr *trial) isIn(function string) bool {
	g := tr.goroutines()
	return slices.ContainsFunc(slices.Concat(g.running, g.locking, g.waiting), func(stack string) bool { return strings.Contains(stack, function) })
}

// trialGoroutines holds the stacks of a trial's goroutines, grouped by state.
type trialGoroutines struct{ running, locking, waiting []string }

// goroutines returns the stacks of the trial's goroutines, except the caller's.
func (tr *trial) goroutines() trialGoroutines {
	var g trialGoroutines
	for _, stack := range dump()[1:] {
		header, _, _ := strings.Cut(stack, "\n")
		if !strings.Contains(header, tr.id) {
			continue
		}
		_, state, _ := strings.Cut(header, "[")
		switch {
		case lockingState.MatchString(state):
			g.locking = append(g.locking, stack)
		case waitingState.MatchString(state):
			g.waiting = append(g.waiting, stack)
		default:
			g.running = append(g.running, stack)
		}
	}
	return g
}

var (
	lockingState = regexp.MustCompile(`^(semacquire|sync\.Mutex|sync\.RWMutex)`)
	waitingState = regexp.MustCompile(`^(chan |select|IO wait|sleep|sync\.Cond\.Wait|sync\.WaitGroup\.Wait)`)
)

// background calls f on a new goroutine and returns a channel that delivers its result once.
func background(f func() error) <-chan error {
	c := make(chan error, 1)
	go func() { c <- f() }()
	return c
}

// concurrently runs each function on its own goroutine. It returns the first error without waiting for the other
// functions, or nil once all of them have succeeded.
func concurrently(fs ...func() error) error {
	c := make(chan error, len(fs)) // buffered so that no goroutine blocks after an early return
	for _, f := range fs {
		go func() { c <- f() }()
	}
	for range fs {
		if err := <-c; err != nil {
			return err
		}
	}
	return nil
}
