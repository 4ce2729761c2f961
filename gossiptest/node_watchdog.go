package gossiptest

// This file notices tests that are blocked in a method of a node, while the manual clock that would end the wait stands still.
// No code of this package is on the test's stack then, so a timer inspects that stack.

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// A clockWatchdog watches one test. In a bubble it has its own timer, and otherwise it belongs to the patrol. Neither has a goroutine
// between inspections, because a test may check for leaks.
type clockWatchdog struct {
	audit *audit

	mu           sync.Mutex  // guards the following fields
	timer        *time.Timer // nil outside a bubble
	isOnPatrol   bool
	isStopped    bool
	isLastChance bool           // whether the timer is set to deadlockDelay
	running      sync.WaitGroup // the inspection in progress

	// Only the patrol uses the remaining fields.
	call      blockedCall   // the result of the last inspection
	times     []time.Time   // the times of the manual clocks when that call was first seen
	waited    time.Duration // how long both have stayed the same
	hasWarned bool
}

// deadlockDelay is so long that a bubble reaches it only if nothing else has a timer, when synctest is about to report
// a deadlock. The watchdog sets no timer after that, because it would hide any other deadlock.
const deadlockDelay = 10 * 365 * 24 * time.Hour

// start starts the watchdog unless it is running.
func (w *clockWatchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.timer != nil || w.isOnPatrol:
	case isInBubble():
		w.timer = time.AfterFunc(hungWaitInBubble, func() { w.unlessStopped(w.inspectBubble) })
	default:
		w.isOnPatrol = true
		sharedPatrol.join(w)
	}
}

// stop returns once the watchdog no longer uses the test.
func (w *clockWatchdog) stop() {
	w.mu.Lock()
	w.isStopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
	isOnPatrol := w.isOnPatrol
	w.mu.Unlock()
	if isOnPatrol {
		sharedPatrol.leave(w)
	}
	w.running.Wait()
}

func (w *clockWatchdog) unlessStopped(inspect func()) {
	w.mu.Lock()
	if w.isStopped {
		w.mu.Unlock()
		return
	}
	w.running.Add(1)
	w.mu.Unlock()
	defer w.running.Done()
	inspect()
}

// inspectBubble only warns the first time, because the call may have a deadline. If the bubble has a ticker, that warning is all
// that the test gets.
func (w *clockWatchdog) inspectBubble() {
	w.mu.Lock()
	isLastChance := w.isLastChance
	if !isLastChance && !w.isStopped {
		w.isLastChance = true
		w.timer.Reset(deadlockDelay)
	}
	w.mu.Unlock()

	test := w.audit.goroutine
	switch call := blockedCalls(goroutines.All(), map[string]*clockWatchdog{test: w})[test]; {
	case call.method == "":
	case isLastChance:
		w.audit.t.Errorf("gossiptest: %v", call)
		w.audit.endHang()
	default:
		printWarning(w.audit.t, call.String())
	}
}

// observe takes the result of an inspection in real time, which has ended a lap of the given length. It warns once if the test stays
// blocked in one call while no clock moves. It never fails the test, because the call may have a deadline, or may concern a node on
// another clock.
func (w *clockWatchdog) observe(call blockedCall, lap time.Duration) {
	var times []time.Time
	if call.method != "" {
		times = w.audit.manualTimes()
	}
	if call.method == "" || call != w.call || !slices.EqualFunc(times, w.times, time.Time.Equal) {
		w.call, w.times, w.waited = call, times, 0
		return
	}
	w.waited += lap
	if w.waited >= hungWait && !w.hasWarned {
		w.hasWarned = true
		printWarning(w.audit.t, call.String())
	}
}

// A patrol inspects all tests that run in real time with one timer. The runtime can only capture the stacks of all goroutines
// together, so the cost of one timer for each test would grow with the square of their number.
type patrol struct {
	mu        sync.Mutex                // guards the following fields
	watchdogs map[string]*clockWatchdog // by the goroutine of the test
	timer     *time.Timer               // nil unless an inspection is scheduled or in progress
	inspected chan struct{}             // closed when that inspection ends

	// watch lasts for as long as there are watchdogs, because it needs two laps to recognize a goroutine that stays in a system call.
	watch *goroutines.Stopwatch
}

// sharedPatrol is a package variable because the stacks belong to the process.
var sharedPatrol patrol

// patrolPeriod returns the time between two inspections of a process with n goroutines. It grows with their cost, which is about
// 20 microseconds for each goroutine, so that they take about 1% of one processor at most.
func patrolPeriod(n int) time.Duration {
	return max(2*time.Second, time.Duration(n)*2*time.Millisecond)
}

func (p *patrol) join(w *clockWatchdog) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.watchdogs) == 0 {
		p.watchdogs, p.watch = make(map[string]*clockWatchdog), goroutines.NewStopwatch()
	}
	p.watchdogs[w.audit.goroutine] = w
	p.schedule()
}

// leave removes w. If that was the last watchdog, leave returns once the patrol has no goroutine.
func (p *patrol) leave(w *clockWatchdog) {
	p.mu.Lock()
	delete(p.watchdogs, w.audit.goroutine)
	isLast, inspected := len(p.watchdogs) == 0 && p.timer != nil, p.inspected
	if isLast && p.timer.Stop() {
		p.endInspection()
	}
	p.mu.Unlock()
	if isLast {
		<-inspected
	}
}

// schedule sets the timer if it is needed. p.mu must be held.
func (p *patrol) schedule() {
	if p.timer == nil && len(p.watchdogs) > 0 {
		watch, period := p.watch, patrolPeriod(runtime.NumGoroutine())
		p.inspected = make(chan struct{})
		p.timer = time.AfterFunc(period, func() { p.inspect(watch.Lap(period, nil)) })
	}
}

// inspect shows each watchdog its part of the stacks, which were captured at the end of a lap of the given length.
func (p *patrol) inspect(lap time.Duration, stacks []string) {
	p.mu.Lock()
	watchdogs := maps.Clone(p.watchdogs)
	p.mu.Unlock()

	calls := blockedCalls(stacks, watchdogs)
	for test, w := range watchdogs {
		w.unlessStopped(func() { w.observe(calls[test], lap) })
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.endInspection()
	p.schedule()
}

// endInspection records that the inspection is over or canceled. p.mu must be held.
func (p *patrol) endInspection() {
	p.timer = nil
	close(p.inspected)
}

// A blockedCall is a call into the library in which a goroutine is blocked.
type blockedCall struct {
	method   string // such as "WaitReady"
	position string // see goroutines.Position
}

func (c blockedCall) String() string {
	return fmt.Sprintf("the test is blocked in %s, and the manual clock of its nodes stands still. "+
		"If the call needs time to pass, call Advance first, or make the call on another goroutine", c.method)
}

// blockedCalls returns the call in which each of the watched tests, or one of its subtests, is blocked. The keys of both maps are
// the IDs of the tests' goroutines.
func blockedCalls(stacks []string, watched map[string]*clockWatchdog) map[string]blockedCall {
	calls := make(map[string]blockedCall)
	for _, stack := range stacks {
		tests := []string{goroutines.IDOf(stack)}
		if strings.Contains(stack, "\ntesting.tRunner(") {
			tests = append(tests, goroutines.Creator(stack))
		}
		for _, test := range tests {
			if watched[test] == nil || calls[test].method != "" || goroutines.IsActive(stack) {
				continue
			}
			if method := libraryEntry(stack); method != "" {
				calls[test] = blockedCall{method, goroutines.Position(stack)}
			}
		}
	}
	return calls
}

// libraryEntry returns the function of the library that the innermost code of the test has called. It returns "" if that
// code is blocked elsewhere, or in this package, whose waits explain themselves.
func libraryEntry(stack string) string {
	entry := ""
	lines := strings.Split(stack, "\n")[1:]
	for ; len(lines) >= 2; lines = lines[2:] {
		function, file := lines[0], lines[1]
		if goroutines.IsLibrary(function, file) {
			entry = function
		} else if entry != "" || !strings.HasPrefix(function, "sync.") && !strings.HasPrefix(function, "runtime.") {
			break
		}
	}
	function, _, ok := strings.CutLast(entry, "(")
	if !ok || strings.Contains(entry, "/gossiptest") {
		return ""
	}
	name := strings.TrimSuffix(function, "[...]")
	return name[strings.LastIndex(name, ".")+1:]
}
