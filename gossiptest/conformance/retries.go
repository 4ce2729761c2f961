package conformance

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// The code in this file ends an outage within a call, so that a retry inside the plugin succeeds. That finds a retry that
// sends a consumed request body, or keeps a part of the failed response.
//
// A harness's setFailing need not be safe to call while the plugin is running. So the suites do this only to a plugin
// that retries, and meanwhile hold the retrying goroutine in a method of its context. They cannot hold the plugin's other
// goroutines, so they omit the check under the race detector.

const (
	retriesLeftOut = "a retry that succeeds within a call; run without -short and -race"
	noRetrySeen    = "a retry that succeeds within a call, if the plugin retries, unless one kind of failure of Flaky's " +
		"setFailing affects only every other request"
	mayBeDisturbed = "Flaky's setFailing disturbs a call in progress"
)

// A callSite identifies the code that consults a context. It is the same in each attempt, whether the plugin retries in
// a loop, by recursion or with a second call.
type callSite struct {
	line      string // the innermost line outside package context
	functions string // the set of functions on the stack
	isWait    bool   // the line calls Done
}

// An observedContext calls consulted at the start of Done, Err and Value. Value reveals the requests that a plugin makes
// with a derived context.
type observedContext struct {
	context.Context
	consulted func(callSite)
}

func (c *observedContext) Done() <-chan struct{} { c.observe(true); return c.Context.Done() }
func (c *observedContext) Err() error            { c.observe(false); return c.Context.Err() }
func (c *observedContext) Value(key any) any     { c.observe(false); return c.Context.Value(key) }

func (c *observedContext) observe(isDone bool) {
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	var site callSite
	var functions []string
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if site.line == "" && !strings.HasPrefix(frame.Function, "context.") {
			site.line = fmt.Sprint(frame.File, ":", frame.Line)
			site.isWait = isDone && functions == nil
		}
		functions = append(functions, frame.Function)
	}
	slices.Sort(functions)
	site.functions = strings.Join(slices.Compact(functions), " ")
	c.consulted(site)
}

// A briefOutage makes the same call of a plugin before an outage and during it. The plugin is taken to be retrying when it
// reaches a call site more often than before, or waits where it did not before.
type briefOutage struct {
	tr         *trial
	setFailing func(bool) // from the harness, so it must run on the test's goroutine

	// call makes one call of the plugin. Its first result describes a wrong answer, and the second is the plugin's error.
	call func(ctx context.Context) (wrong, failed error)

	mu    sync.Mutex       // guards the maps
	usual map[callSite]int // how often the call before the outage has reached each site
	seen  map[callSite]int // the same for the call during the outage
}

// A briefResult is the result of a call in a briefOutage.
type briefResult struct {
	wrong, failed error
	took          time.Duration
	endedWithin   bool   // the outage ended before the call returned
	unless        string // if set, the condition under which wrong is not the plugin's fault; the suite cannot test it
}

// run returns the result of the last call. By then, the outage is over.
func (b *briefOutage) run(ctx context.Context) briefResult {
	b.usual, b.seen = map[callSite]int{}, map[callSite]int{}
	before := <-b.start(ctx, b.noteUsual)
	if before.wrong != nil || before.failed != nil {
		return before
	}

	b.tr.onTest(ctx, func() { b.setFailing(true) })
	result := b.endAtRetry(ctx)
	// A plugin may also pause between its attempts without consulting its context. It cannot be held then.
	hasPaused := result.took > 4*before.took+time.Millisecond && result.took < outageLimit
	if !result.endedWithin && result.failed != nil && hasPaused {
		result = b.endAfter(ctx, result.took/3)
	}
	if !result.endedWithin {
		b.tr.onTest(ctx, func() { b.setFailing(false) })
	}
	return result
}

// start makes the call on a new goroutine.
func (b *briefOutage) start(ctx context.Context, consulted func(callSite)) <-chan briefResult {
	done := make(chan briefResult, 1)
	go b.measure(ctx, consulted, done)
	return done
}

func (b *briefOutage) measure(ctx context.Context, consulted func(callSite), done chan<- briefResult) {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, outageLimit)
	defer cancel()
	wrong, failed := b.call(&observedContext{ctx, consulted})
	done <- briefResult{wrong: wrong, failed: failed, took: time.Since(begin)}
}

func (b *briefOutage) noteUsual(site callSite) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.usual[site]++
}

func (b *briefOutage) isRetry(site callSite) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seen[site]++
	return b.seen[site] > b.usual[site] && (b.seen[site] > 1 || site.isWait)
}

// endAtRetry makes the call, and ends the outage if the plugin retries.
func (b *briefOutage) endAtRetry(ctx context.Context) briefResult {
	holding, release := context.WithCancel(ctx)
	defer release()
	retrying := make(chan struct{})
	done := b.start(ctx, func(site callSite) {
		if b.isRetry(site) {
			select {
			case retrying <- struct{}{}:
				<-holding.Done()
			case <-holding.Done():
			}
		}
	})
	select {
	case result := <-done:
		return result
	case <-retrying:
	}

	ended, overlapped := make(chan struct{}), make(chan bool, 1)
	b.tr.onTest(ctx, func() {
		defer close(ended)
		id, _, _ := strings.Cut(dump()[0], "[")
		go func() {
			defer release()
			overlapped <- isStuck(id, ended)
		}()
		b.setFailing(false)
	})
	result := <-done
	result.endedWithin = true
	if <-overlapped {
		result.unless = mayBeDisturbed
	}
	return result
}

// isStuck waits until ended is closed and returns false, unless the goroutine whose stack begins with id seems to need
// something that the held plugin has. A timer alone would not do, because it never fires in a synctest bubble while a
// goroutine waits for a mutex.
func isStuck(id string, ended <-chan struct{}) bool {
	for begin, locked := time.Now(), 0; locked < 20 && time.Since(begin) < time.Second; runtime.Gosched() {
		select {
		case <-ended:
			return false
		default:
		}
		for _, stack := range dump() {
			switch state, ok := strings.CutPrefix(stack, id+"["); {
			case ok && lockingState.MatchString(state):
				locked++
			case ok && waitingState.MatchString(state):
				time.Sleep(time.Millisecond)
			}
		}
	}
	return true
}

// endAfter makes the call, and ends the outage if the plugin is waiting after the given time.
func (b *briefOutage) endAfter(ctx context.Context, d time.Duration) briefResult {
	done := b.start(ctx, func(callSite) {})
	sleep(ctx, d)
	isWaiting := slices.ContainsFunc(b.tr.goroutines().waiting, func(stack string) bool {
		return strings.Contains(stack, "(*briefOutage).measure")
	})
	if isWaiting {
		b.tr.onTest(ctx, func() { b.setFailing(false) })
	}
	result := <-done
	if isWaiting {
		result.endedWithin, result.unless = true, mayBeDisturbed
	}
	return result
}

// judgeRetry fails the case if the named call has had a wrong result, and reports whether a retry has succeeded.
func (tr *trial) judgeRetry(rule, call string, r briefResult) bool {
	circumstances := "around an outage during " + call
	if r.endedWithin {
		circumstances = "when an outage ended during " + call + ", so that a retry could succeed (each attempt must start afresh)"
	}
	if r.wrong != nil && r.unless != "" {
		tr.advise(fmt.Sprintf("%s: %v; this is a fault unless %s", circumstances, r.wrong, r.unless), rule)
	} else {
		tr.mustFollow(rule, circumstances, r.wrong)
	}
	return r.endedWithin && r.failed == nil
}
