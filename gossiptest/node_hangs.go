package gossiptest

// This file explains and ends the hangs of tests outside a simulation. A slow test looks like one that hangs, so each wait
// first gets a warning, which does no harm. A failure comes much later, and only where no deadline can end the wait.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

const (
	// These durations are in real time; see goroutines.Stopwatch.
	slowWait = 3 * time.Second  // a wait gets a warning
	hungWait = 10 * time.Second // a wait counts as a hang; twice the default of Timers.Shutdown

	// hungWaitInBubble replaces both in a synctest bubble, where a correct test may sleep for long at no cost.
	hungWaitInBubble = time.Hour
)

func isInBubble() bool { return goroutines.Bubble(goroutines.Own()) != "" }

// awaitOrWarn waits until done is closed or the wait counts as a hang, and reports whether done is closed. It prints the
// warning if the wait is slow.
func awaitOrWarn(t testing.TB, done <-chan struct{}, warning string) bool {
	first, rest := slowWait, hungWait-slowWait
	if isInBubble() {
		first, rest = hungWaitInBubble, 0
	}
	if isClosedWithin(done, first) {
		return true
	}
	printWarning(t, warning)
	return isClosedWithin(done, rest)
}

// isClosedWithin waits until done is closed or the timeout has expired, and reports whether done is closed.
func isClosedWithin(done <-chan struct{}, timeout time.Duration) bool {
	if isDone(done) {
		return true
	}
	ctx, cancel := goroutines.WithTimeout(context.Background(), timeout)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return isDone(done)
}

// awaitConnected waits for NewNode until n is connected. The channel ended is closed if n stops.
func awaitConnected(t testing.TB, n *Node, id gossip.NodeID, ended <-chan struct{}) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-n.Connected():
		case <-ended:
		}
	}()

	text := fmt.Sprintf("NewNode waits for node %d to hear from the first node or its peers. "+
		"Check that they are running, that no fault cuts them off, and that they have the same ClusterID", id)
	clk := manualClock(hook.Of(n))
	var began time.Time
	if clk != nil {
		began = clk.Now()
		text += ". If the network has latency, frames wait for the manual clock: " +
			"call Network.SetLatency after the nodes have started, or use StartNode, which advances the clock"
	}
	if !awaitOrWarn(t, done, text) && clk != nil && clk.Now().Equal(began) {
		t.Fatalf("gossiptest: %s", text)
	}
	<-done
	if !isDone(n.Connected()) { // the cleanup reports the error
		t.Fatalf("gossiptest: node %d stopped before it was connected", id)
	}
}

// A clockWatchdog notices that a test is blocked in a method of a node, while the manual clock that would end the wait
// stands still. No code of this package is on the test's stack then, so the watchdog inspects that stack from a timer. It has
// no goroutine between inspections, because a test may check for leaks.
type clockWatchdog struct {
	audit *audit

	mu           sync.Mutex // guards the following fields
	timer        *time.Timer
	isStopped    bool
	isLastChance bool           // whether the timer is set to deadlockDelay
	running      sync.WaitGroup // the inspection in progress
}

const (
	watchdogPeriod = 2 * time.Second        // between inspections
	watchdogLap    = 100 * time.Millisecond // between two looks at a test that is blocked

	// deadlockDelay is so long that a bubble reaches it only if nothing else has a timer, when synctest is about to report
	// a deadlock. The watchdog sets no timer after that, because it would hide any other deadlock.
	deadlockDelay = 10 * 365 * 24 * time.Hour
)

// start starts the watchdog unless it is running.
func (w *clockWatchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.timer != nil:
	case isInBubble():
		w.timer = time.AfterFunc(hungWaitInBubble, func() { w.unlessStopped(w.inspectBubble) })
	default:
		w.timer = time.AfterFunc(watchdogPeriod, func() { w.unlessStopped(w.inspect) })
	}
}

// stop returns once the watchdog no longer uses the test.
func (w *clockWatchdog) stop() {
	w.mu.Lock()
	w.isStopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
	w.mu.Unlock()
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

	switch call := w.blockedCall(goroutines.All()); {
	case call.method == "":
	case isLastChance:
		w.fail(call)
	default:
		printWarning(w.audit.t, call.String())
	}
}

// inspect warns once if the test stays blocked in one call while no clock moves. It never fails the test, because the call may
// have a deadline, or may concern a node on another clock.
func (w *clockWatchdog) inspect() {
	call, times := w.blockedCall(goroutines.All()), w.audit.manualTimes()
	watch := goroutines.NewStopwatch()
	for waited := time.Duration(0); call.method != ""; {
		time.Sleep(watchdogLap)
		counted, stacks := watch.Lap(watchdogLap, nil)
		if w.blockedCall(stacks) != call || !slices.EqualFunc(times, w.audit.manualTimes(), time.Time.Equal) {
			break
		}
		waited += counted
		if waited >= slowWait-watchdogPeriod {
			printWarning(w.audit.t, call.String())
			return
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isStopped {
		w.timer.Reset(watchdogPeriod)
	}
}

// fail fails the test, and stops its nodes so that the call returns.
func (w *clockWatchdog) fail(call blockedCall) {
	w.audit.t.Errorf("gossiptest: %v", call)
	w.audit.endHang()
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

// blockedCall returns the call in which the test or one of its subtests is blocked, or the zero blockedCall.
func (w *clockWatchdog) blockedCall(stacks []string) blockedCall {
	test := w.audit.goroutine
	for _, stack := range stacks {
		isSubtest := goroutines.Creator(stack) == test && strings.Contains(stack, "\ntesting.tRunner(")
		if goroutines.IDOf(stack) != test && !isSubtest || goroutines.IsActive(stack) {
			continue
		}
		if method := libraryEntry(stack); method != "" {
			return blockedCall{method, goroutines.Position(stack)}
		}
	}
	return blockedCall{}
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
	arguments := strings.LastIndex(entry, "(")
	if arguments < 0 || strings.Contains(entry, "/gossiptest") {
		return ""
	}
	name := strings.TrimSuffix(entry[:arguments], "[...]")
	return name[strings.LastIndex(name, ".")+1:]
}
