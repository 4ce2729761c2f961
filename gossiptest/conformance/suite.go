package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

const defaultTimeout = time.Minute // default time limit for a case

// A case is considered hung when stalledSamples consecutive samples of its goroutines' stacks are identical, which
// takes at least 3 s. Taking a sample pauses all goroutines and is slow if there are thousands of them. The wait
// between samples is therefore sampleInterval or the duration of the last sample multiplied by sampleBackoff,
// whichever is longer.
const (
	stalledSamples = 15
	sampleInterval = 200 * time.Millisecond
	sampleBackoff  = 20
)

// runSuite runs each case as a subtest of t. The timeout argument points to the harness's Timeout field. Before
// each case, runSuite divides the time left until the test's deadline among the remaining cases and lowers *timeout
// to one share, so that every case is reported even if all of them hang.
func runSuite[C any](t *testing.T, timeout *time.Duration, cases []C, name func(C) string, run func(*testing.T, C) error) {
	most := *timeout
	for i, c := range cases {
		t.Run(name(c), func(t *testing.T) {
			if deadline, ok := t.Deadline(); ok {
				share := time.Until(deadline) / time.Duration(len(cases)-i+1) // keep one share for the rest of the test
				*timeout = min(cmp.Or(most, defaultTimeout), share.Truncate(time.Millisecond))
			}
			err := run(t, c)
			// Print a hang immediately. If the test's cleanup hangs too, go test never prints the error.
			if hang := (*hangError)(nil); errors.As(err, &hang) {
				fmt.Fprintf(os.Stderr, "%s: %s\n", t.Name(), hang.summary)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// A hangError reports a case that did not finish.
type hangError struct{ summary, goroutines string }

func (e *hangError) Error() string { return e.summary + "\n" + e.goroutines }

// A trial is one execution of a test case. Every goroutine started by the case, the harness or the implementation
// under test belongs to the trial.
type trial struct {
	id      string        // profiler label of the trial's goroutines
	members *goroutineSet // selects the trial's goroutines from a stack dump
	calls   chan func()   // functions for the test's goroutine to run; see onTest
	failed  error         // why the case failed; accessed only by the case's goroutine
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

// The method must does nothing if all of errs are nil. Otherwise it fails the case and exits the calling goroutine,
// like t.Fatal. It may be called only on the goroutine that runs the case; other goroutines have to return their
// errors to that goroutine.
func (tr *trial) must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.failed = err
		runtime.Goexit()
	}
}

// mustAfter is like trial.must but prefixes the error with the string "what", which describes the circumstances of
// the check.
func (tr *trial) mustAfter(what string, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.must(fmt.Errorf("%s: %w", what, err))
	}
}

func (tr *trial) fatalf(format string, args ...any) { tr.must(fmt.Errorf(format, args...)) }

// try calls prepare and then runs the case f on a new goroutine. If the case fails, try returns its error with the
// violated rule appended. If the case stalls or does not return within timeout, try returns a *hangError. A zero
// timeout means defaultTimeout.
func (tr *trial) try(name, rule string, timeout time.Duration, prepare func(), f func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan error, 1)
	labelGoroutines(ctx, tr.id, func() {
		prepare()
		go func() {
			end := errors.New("a call under test exited its goroutine with runtime.Goexit")
			defer func() { done <- cmp.Or(tr.failed, end) }()
			f(ctx)
			end = nil
		}()
	})

	timeout = cmp.Or(timeout, defaultTimeout)
	watchdog := time.NewTimer(timeout)
	defer watchdog.Stop()
	sample := time.NewTimer(sampleInterval)
	defer sample.Stop()
	// In a synctest bubble, stack sampling is not needed to detect a hang. When all goroutines of the bubble are
	// blocked, virtual time jumps ahead and the watchdog timer fires immediately.
	if goroutines.Bubble(goroutines.Own()) != "" {
		sample.Stop()
	}
	last, still := "", 0
	for {
		select {
		case <-sample.C:
			begin := time.Now()
			if now := tr.blockedStacks(); now == "" || now != last {
				last, still = now, 0
			} else if still++; still == stalledSamples {
				return tr.hang(name, rule, "no goroutine is making progress")
			}
			sample.Reset(max(sampleInterval, sampleBackoff*time.Since(begin)))
		case f := <-tr.calls:
			f()
		case err := <-done:
			if err != nil {
				err = fmt.Errorf("%s: %w\nrule: %s", name, err, rule)
			}
			return err
		case <-watchdog.C:
			return tr.hang(name, rule, fmt.Sprintf("not finished after %v", timeout))
		}
	}
}

// hang returns the error for a hung case, including the stacks of its goroutines.
func (tr *trial) hang(name, rule, why string) *hangError {
	summary := fmt.Sprintf("%s: hangs: %s\nrule: %s", name, why, rule)
	if calls := tr.blockedCalls(); len(calls) > 0 {
		summary += "\ncalls that do not return: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary, goroutines: tr.dump()}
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
func (tr *trial) waitIdle(ctx context.Context) {
	for ctx.Err() == nil {
		if g := tr.goroutines(); len(g.running) == 0 {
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
	for _, stack := range tr.members.filter(dump()[1:]) {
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

// blockedStacks returns a snapshot of the trial's stacks for detecting a stall. It returns "" if any goroutine is
// running or sleeping, because the trial can then still make progress.
func (tr *trial) blockedStacks() string {
	g := tr.goroutines()
	if len(g.running) > 0 {
		return ""
	}
	var all strings.Builder
	for _, stack := range append(g.waiting, g.locking...) {
		header, calls, _ := strings.Cut(stack, "\n")
		id, state, _ := strings.Cut(header, "[")
		if strings.HasPrefix(state, "sleep") {
			return ""
		}
		all.WriteString(id + calls)
	}
	return all.String()
}

func (tr *trial) dump() string {
	g := tr.goroutines()
	return strings.Join(append(append(g.waiting, g.locking...), g.running...), "\n\n")
}

// blockedCalls returns the sorted names of the functions under test that the case has called and that have not
// returned.
func (tr *trial) blockedCalls() []string {
	g := tr.goroutines()
	calls := make(map[string]bool)
	for _, stack := range slices.Concat(g.waiting, g.locking, g.running) {
		callee := ""
		for line := range strings.Lines(stack) {
			function, isCall := strings.CutSuffix(strings.TrimSpace(line), ")")
			if !isCall || strings.HasPrefix(line, "\t") {
				continue // skip the header, file positions and the "created by" line
			}
			function = function[:max(0, strings.LastIndexByte(function, '('))]
			if strings.HasPrefix(function, suitePackage) {
				if callee != "" && !runtimeFunc.MatchString(callee) {
					calls[callee[strings.LastIndexByte(callee, '/')+1:]] = true
				}
				break
			}
			callee = function
		}
	}
	return slices.Sorted(maps.Keys(calls))
}

// suitePackage is the prefix of this package's function names in a stack trace.
const suitePackage = "github.com/grapevine-go/grapevine/gossiptest/conformance."

var (
	lockingState = regexp.MustCompile(`^(semacquire|sync\.Mutex|sync\.RWMutex)`)
	waitingState = regexp.MustCompile(`^(chan |select|IO wait|sleep|sync\.Cond\.Wait|sync\.WaitGroup\.Wait)`)
	runtimeFunc  = regexp.MustCompile(`^(runtime|sync|time)\.`)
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
