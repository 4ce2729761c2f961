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
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

const (
	defaultTimeout = time.Minute     // default time limit for a case
	shortTimeout   = 3 * time.Second // time limit for a case after an earlier case has hung
)

// An outcome is the result of a case.
type outcome struct {
	err     error
	skipped string // why the case had nothing to test, or ""
	summary string // text for the log, or ""
}

// unset maps the names of the cases that cannot run to the field of the harness that they need.
type unset map[string]string

// add records that the given cases need field, unless it is set.
func (u unset) add(isSet bool, field string, cases ...string) unset {
	for _, name := range cases {
		if !isSet {
			u[name] = field
		}
	}
	return u
}

// runSuite runs each case as a subtest of t, and skips those in omitted. The timeout argument points to the harness's Timeout
// field, which runSuite lowers in two situations. After a hang, the suite has already failed, and later cases are likely to hang
// for the same reason, so they get shortTimeout. Near the test's deadline, a case must leave time for the remaining
// ones, so that every case is reported even if all of them hang.
func runSuite[C any](t *testing.T, timeout *time.Duration, cases []C, omitted unset, name func(C) string, run func(*testing.T, C) outcome) {
	most, hung := cmp.Or(*timeout, defaultTimeout), false
	for i, c := range cases {
		t.Run(name(c), func(t *testing.T) {
			if field := omitted[name(c)]; field != "" {
				t.Skipf("the harness does not set %s", field)
			}
			limit, why := most, ""
			if hung && shortTimeout < limit {
				limit, why = shortTimeout, "an earlier case hung"
			}
			if deadline, ok := t.Deadline(); ok {
				left, later := time.Until(deadline), time.Duration(len(cases)-i) // the rest of the test counts as a case
				if share := max(left/(later+1), left-later*shortTimeout); share < limit {
					limit, why = share.Truncate(time.Millisecond), "of go test -timeout"
				}
			}
			*timeout = limit
			result := run(t, c)
			if hang := (*hangError)(nil); errors.As(result.err, &hang) {
				hung = hung || !hang.slow
				if why != "" {
					hang.summary += "\nthe time limit was shortened because " + why
				}
				// Print a hang immediately. If the test's cleanup hangs too, go test never prints the error.
				fmt.Fprintf(os.Stderr, "%s: %s\n", t.Name(), hang.summary)
			}
			if result.summary != "" {
				t.Log(result.summary)
			}
			if result.err != nil {
				t.Error(result.err)
			} else if result.skipped != "" {
				t.Skip(result.skipped)
			}
		})
	}
}

// A hangError reports a case that did not finish.
type hangError struct {
	summary, goroutines string
	slow                bool // the case was still making progress
}

func (e *hangError) Error() string { return e.summary + "\n" + e.goroutines }

// A trial is one execution of a test case. Every goroutine started by the case, the harness or the implementation
// under test belongs to the trial.
type trial struct {
	id      string        // profiler label of the trial's goroutines
	members *goroutineSet // selects the trial's goroutines from a stack dump
	calls   chan func()   // functions for the test's goroutine to run; see onTest
	failed  error         // why the case failed; accessed only by the case's goroutine
	skipped string        // see outcome; likewise
	summary string        // see outcome; likewise

	timeout  time.Duration // time limit of the case; set by try
	progress progress
}

// newTrial returns a new trial. It must be called on the goroutine that will call trial.try.
func newTrial() trial {
	id := fmt.Sprintf("%016x", rand.Uint64())
	return trial{id: id, members: newGoroutineSet(id), calls: make(chan func())}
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

// trial.must does nothing if all of errs are nil. Otherwise it fails the case and exits the calling goroutine, like
// t.Fatal. It may be called only on the goroutine that runs the case; other goroutines have to return their errors to
// that goroutine.
func (tr *trial) must(errs ...error) {
	tr.progress.note()
	if err := errors.Join(errs...); err != nil {
		tr.failed = err
		runtime.Goexit()
	}
}

// mustAfter is like trial.must but prefixes the error with the circumstances of the check.
func (tr *trial) mustAfter(circumstances string, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.must(fmt.Errorf("%s: %w", circumstances, err))
	}
}

func (tr *trial) fatalf(format string, args ...any) { tr.must(fmt.Errorf(format, args...)) }

// skip ends a case that has nothing to test. Like trial.must, it may be called only on the goroutine that runs the case.
func (tr *trial) skip(why string) {
	tr.skipped = why
	runtime.Goexit()
}

// try calls prepare and then runs the case f on a new goroutine. If the case fails, the outcome has its error with the
// violated rule appended. If the case does not return within timeout, the error is a *hangError. A zero
// timeout means defaultTimeout.
func (tr *trial) try(name, rule string, timeout time.Duration, prepare func(), f func(ctx context.Context)) outcome {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tr.timeout = cmp.Or(timeout, defaultTimeout)
	done := make(chan outcome, 1)
	labelGoroutines(ctx, tr.id, func() {
		prepare()
		go func() {
			end := errors.New("a call under test exited its goroutine with runtime.Goexit")
			defer func() {
				if tr.skipped != "" {
					end = nil
				}
				done <- outcome{cmp.Or(tr.failed, end), tr.skipped, tr.summary}
			}()
			f(ctx)
			end = nil
		}()
	})

	// Stacks cannot tell a goroutine that waits for a timer or for the network from one that waits forever, so a
	// case always gets its whole time limit. It is slow instead of hung if it made progress in the second half.
	watchdog := time.NewTimer(tr.timeout)
	defer watchdog.Stop()
	half := time.NewTimer(tr.timeout / 2)
	defer half.Stop()
	atHalf := -1 // the progress when half fired
	for {
		select {
		case <-half.C:
			atHalf = tr.progress.count()
		case f := <-tr.calls:
			f()
		case result := <-done:
			if result.err != nil {
				result.err = fmt.Errorf("%s: %w\nrule: %s", name, result.err, rule)
			}
			return result
		case <-watchdog.C:
			if atHalf >= 0 && tr.progress.count() != atHalf {
				return outcome{err: tr.tooSlow(name, rule)}
			}
			return outcome{err: tr.hang(name, rule, fmt.Sprintf("not finished after %v", tr.timeout))}
		}
	}
}

// hang returns the error for a hung case, including the stacks of the calls that do not return.
func (tr *trial) hang(name, rule, why string) *hangError {
	summary := fmt.Sprintf("%s: hangs: %s\nrule: %s", name, why, rule)
	calls, stacks := tr.goroutines().pending()
	if len(calls) > 0 {
		summary += "\ncalls that do not return: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary, goroutines: stacks}
}

// tooSlow returns the error for a case that was still making progress at its time limit.
func (tr *trial) tooSlow(name, rule string) *hangError {
	summary := fmt.Sprintf("%s: too slow: not finished after %v, but calls are still returning; "+
		"if the plugin is correct, raise the harness's Timeout\nrule: %s", name, tr.timeout, rule)
	calls, _ := tr.goroutines().pending()
	if len(calls) > 0 {
		summary += "\ncalls in progress: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary, slow: true}
}

// labelGoroutines calls f with a profiler label that every goroutine started by f inherits.
func labelGoroutines(ctx context.Context, id string, f func()) {
	pprof.Do(ctx, pprof.Labels("gossiptest", id), func(context.Context) { f() })
}

// dump returns the stacks of all goroutines, starting with the caller's. It first makes the runtime print
// profiler labels in stack traces, unless GODEBUG already has a setting for them.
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

// trialGoroutines holds the stacks of a trial's goroutines, grouped by state.
type trialGoroutines struct{ running, locking, waiting []string }

// goroutines returns the stacks of the trial's goroutines, except the caller's.
func (tr *trial) goroutines() trialGoroutines {
	var g trialGoroutines
	stacks := dump()
	own := stacks[0] // Before Go 1.26, the filter needs this stack in order to recognize the caller's children.
	for _, stack := range tr.members.filter(stacks) {
		if stack == own {
			continue
		}
		header, _, _ := strings.Cut(stack, "\n")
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
