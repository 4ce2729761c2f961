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

const defaultTimeout = time.Minute // default time limit of a case

// A case hangs if its goroutines have stood still for so many looks in a row, which take 3 s or
// more: no function has returned, been called or run. A look at thousands of goroutines stops them
// for long, so the pause behind it is so many times as long.
const (
	stalledSamples = 15
	sampleInterval = 200 * time.Millisecond
	sampleBackoff  = 20
)

// runSuite runs each case as a subtest of t. Before each, it sets timeout, the Timeout of the harness, to an
// equal share of the test's remaining time, at most to its first value, so that every case can be reported
// even if all hang.
func runSuite[C any](t *testing.T, timeout *time.Duration, cases []C, name func(C) string, run func(*testing.T, C) error) {
	most := *timeout
	for i, c := range cases {
		t.Run(name(c), func(t *testing.T) {
			if deadline, ok := t.Deadline(); ok {
				share := time.Until(deadline) / time.Duration(len(cases)-i+1) // one more share for the rest of the test
				*timeout = min(cmp.Or(most, defaultTimeout), share.Truncate(time.Millisecond))
			}
			err := run(t, c)
			if hang := (*hangError)(nil); errors.As(err, &hang) { // printed at once, since the cleanup may never end
				fmt.Fprintf(os.Stderr, "%s: %s\n", t.Name(), hang.summary)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// hangError is the error of a case that hangs.
type hangError struct{ summary, goroutines string }

func (e *hangError) Error() string { return e.summary + "\n" + e.goroutines }

// trial is one run of a case. Its goroutines are those started by the case, the harness and the
// tested implementation.
type trial struct {
	id      string        // label of the trial's goroutines
	members *goroutineSet // finds them
	calls   chan func()   // functions to run on the goroutine that called try
	failed  error         // what must was called with; used by the goroutine of the case
}

// newTrial is called by the goroutine that will call try.
func newTrial() trial {
	id := fmt.Sprintf("%016x", rand.Uint64())
	return trial{id: id, members: newGoroutineSet(id), calls: make(chan func())}
}

// onTest calls f on the goroutine of the test, where the harness may end the test, and waits until f has
// returned.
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

// must ends the case with these errors, as T.Fatal ends a test, unless all are nil. Only the goroutine on
// which try has called the case may call it; others return their errors to it.
func (tr *trial) must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.failed = err
		runtime.Goexit()
	}
}

// mustAfter is must for a check that was made after something had happened, or beside it, which the error
// names.
func (tr *trial) mustAfter(what string, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		tr.must(fmt.Errorf("%s: %w", what, err))
	}
}

func (tr *trial) fatalf(format string, args ...any) { tr.must(fmt.Errorf(format, args...)) }

// try calls prepare, and then f, the case, on a new goroutine. If the case fails, try returns its error with
// the broken rule. If f does not return within timeout, or nothing happens any more, try returns a hangError;
// a timeout of zero means a minute.
func (tr *trial) try(name, rule string, timeout time.Duration, prepare func(), f func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan error, 1)
	labelGoroutines(ctx, tr.id, func() {
		prepare()
		go func() {
			end := errors.New("a call has ended the goroutine that made it")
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
	if goroutines.Bubble(goroutines.Own()) != "" { // in a bubble, time passes at once when nothing happens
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
				return tr.hang(name, rule, "nothing happens any more")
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
			return tr.hang(name, rule, fmt.Sprintf("not over after %v", timeout))
		}
	}
}

// hang returns the error of a hanging case, with the stacks of its goroutines.
func (tr *trial) hang(name, rule, why string) *hangError {
	summary := fmt.Sprintf("%s: hangs: %s\nrule: %s", name, why, rule)
	if calls := tr.blockedCalls(); len(calls) > 0 {
		summary += "\ncalls that do not return: " + strings.Join(calls, ", ")
	}
	return &hangError{summary: summary, goroutines: tr.dump()}
}

// labelGoroutines calls f with a profiler label, which all goroutines started from there inherit.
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

// waitIdle waits until all other goroutines of the trial are waiting: for example, a Send that will block has
// blocked. With real sockets it may return slightly early, since data in the kernel has no goroutine. So
// cases use it only to make a situation likely, never to decide whether a rule was broken.
func (tr *trial) waitIdle(ctx context.Context) {
	for ctx.Err() == nil {
		if g := tr.goroutines(); len(g.running) == 0 {
			return
		}
		runtime.Gosched()
	}
}

// waitingGoroutines returns the stacks of the trial's other goroutines that are waiting, once none is running
// any more. Goroutines waiting for a lock count as running, since the holder will release it.
func (tr *trial) waitingGoroutines(ctx context.Context) []string {
	for ctx.Err() == nil {
		if g := tr.goroutines(); len(g.running)+len(g.locking) == 0 {
			return g.waiting
		}
		runtime.Gosched()
	}
	return nil
}

// trialGoroutines contains the stacks of a trial's goroutines by state.
type trialGoroutines struct{ running, locking, waiting []string }

// goroutines returns the trial's goroutines except the calling one.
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

// places returns where the goroutines of the trial wait, or "" if any of them may go on by itself.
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

// blockedCalls returns the functions that the case has called and that have not returned, sorted.
func (tr *trial) blockedCalls() []string {
	g := tr.goroutines()
	calls := make(map[string]bool)
	for _, stack := range slices.Concat(g.waiting, g.locking, g.running) {
		callee := ""
		for line := range strings.Lines(stack) {
			function, isCall := strings.CutSuffix(strings.TrimSpace(line), ")")
			if !isCall || strings.HasPrefix(line, "\t") {
				continue // a header, a file, or where the goroutine was created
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

// suitePackage begins the names of the functions of this package.
const suitePackage = "github.com/grapevine-go/grapevine/gossiptest/conformance."

var (
	lockingState = regexp.MustCompile(`^(semacquire|sync\.Mutex|sync\.RWMutex)`)
	waitingState = regexp.MustCompile(`^(chan |select|IO wait|sleep|sync\.Cond\.Wait|sync\.WaitGroup\.Wait)`)
	runtimeFunc  = regexp.MustCompile(`^(runtime|sync|time)\.`)
)

// background calls f on a new goroutine. Its error can be received once.
func background(f func() error) <-chan error {
	c := make(chan error, 1)
	go func() { c <- f() }()
	return c
}

// concurrently calls the functions concurrently. It returns nil once all have returned nil, or the
// first error immediately, without waiting for the others.
func concurrently(fs ...func() error) error {
	c := make(chan error, len(fs)) // an error of each function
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
