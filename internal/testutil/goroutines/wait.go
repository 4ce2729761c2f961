package goroutines

import (
	"runtime"
	"slices"
	"strings"
	"time"
)

// A Waiter waits until the other goroutines of the calling test are blocked. It is the counterpart of synctest.Wait
// for tests outside a bubble. The zero Waiter is ready for use by one goroutine.
//
// It inspects the stack traces of all goroutines, which the runtime captures with the world stopped. A goroutine
// that another one has woken is runnable from that moment, so a snapshot in which all goroutines are blocked proves
// that no work is under way.
type Waiter struct {
	buf []byte
}

// Wait returns "" once the goroutines are blocked. If that takes longer than timeout, it returns the stack trace of
// a goroutine that is not. In a synctest bubble, where the time does not pass, Wait has no timeout.
func (w *Waiter) Wait(timeout time.Duration) (busy string) {
	began := time.Now()
	for attempt := 0; ; attempt++ {
		runtime.Gosched()
		all := w.snapshot()
		if busy = findBusy(all); busy == "" || time.Since(began) > timeout {
			return busy
		}
		// Each snapshot stops the goroutines that are being waited for, so back off. In a bubble, sleeping would
		// advance the bubble's time.
		if attempt >= 3 && Bubble(all[0].stack) == "" {
			time.Sleep(time.Duration(min(attempt, 100)) * 20 * time.Microsecond)
		}
	}
}

// A goroutine is a parsed stack trace.
type goroutine struct {
	id, parent string // the parent is "" if the runtime started the goroutine
	state      string
	stack      string
}

// snapshot returns all goroutines, starting with the caller.
func (w *Waiter) snapshot() (all []goroutine) {
	n := runtime.Stack(w.buf, true)
	for n == len(w.buf) {
		w.buf = make([]byte, max(1<<16, 2*n))
		n = runtime.Stack(w.buf, true)
	}
	for stack := range strings.SplitSeq(string(w.buf[:n]), "\n\n") {
		g := goroutine{stack: stack}
		head, _, _ := strings.Cut(stack, "\n")
		g.id, _, _ = strings.Cut(strings.TrimPrefix(head, "goroutine "), " ")
		_, g.state, _ = strings.Cut(head, "[")
		if _, creator, ok := strings.Cut(stack, " in goroutine "); ok {
			g.parent, _, _ = strings.Cut(creator, "\n")
		}
		all = append(all, g)
	}
	return all
}

// blockedStates are the prefixes of the states in which a goroutine waits for something other than a processor.
// Waiting for a mutex is not among them, because a goroutine of another test may be about to release the mutex.
var blockedStates = []string{
	"chan receive", "chan send", "select", "sleep", "IO wait", "coroutine", "sync.Cond.Wait", "sync.WaitGroup.Wait",
	"synctest.", "finalizer wait", "cleanup wait",
}

func (g *goroutine) isBlocked() bool {
	return slices.ContainsFunc(blockedStates, func(s string) bool { return strings.HasPrefix(g.state, s) }) ||
		strings.Contains(g.stack, "\nos/signal.signal_recv(") // waits for signals in a system call
}

func (g *goroutine) isTest() bool {
	return strings.Contains(g.stack, "\ncreated by testing.(*T).Run ")
}

// findBusy returns the stack trace of a goroutine that is not blocked and may belong to the same test as all[0], or
// "" if there is none. A goroutine belongs to the nearest test among its ancestors. If an ancestor has exited, the
// test is unknown, and findBusy assumes that it is the caller's.
func findBusy(all []goroutine) string {
	byID := make(map[string]*goroutine, len(all))
	for i := range all {
		byID[all[i].id] = &all[i]
	}
	// A subtest may use the nodes that its parent started.
	var lineage []*goroutine
	for g := &all[0]; g != nil; g = byID[g.parent] {
		lineage = append(lineage, g)
	}
	bubble := Bubble(all[0].stack)
	for i := 1; i < len(all); i++ {
		g := &all[i]
		if g.isBlocked() || Bubble(g.stack) != bubble {
			continue
		}
		test := g
		for test != nil && !test.isTest() {
			test = byID[test.parent]
		}
		if test == nil || slices.Contains(lineage, test) {
			return g.stack
		}
	}
	return ""
}
