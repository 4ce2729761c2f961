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
	buf    []byte
	doubts map[string]int // by goroutine ID; see maxDoubts
}

// Wait returns "" once the goroutines are blocked. If that takes longer than timeout, as a [Stopwatch] measures it, Wait
// returns the stack trace of a goroutine that is not. In a synctest bubble, where the time does not pass, Wait has no
// timeout.
func (w *Waiter) Wait(timeout time.Duration) (busy string) {
	var watch *Stopwatch
	rechecks := 0 // the successive snapshots in which only goroutines of an unknown bubble were busy
	began, period := time.Now(), timeout/lapsPerTimeout+1
	for attempt, total := 0, time.Duration(0); ; attempt++ {
		runtime.Gosched()
		all := w.snapshot()
		busy = findBusy(all)
		if Bubble(all[0].stack) != "" { // sleeping would advance the bubble's time
			switch isKnown, isPossible := findAbsent(all); {
			case busy != "":
				rechecks = 0
			case isKnown:
				rechecks = 0
				yieldBriefly()
			case isPossible && rechecks < maxDoubts: // other tests may keep starting goroutines
				rechecks++
				yieldBriefly()
			default:
				return ""
			}
			continue
		}
		if busy == "" || total >= timeout {
			return busy
		}
		if attempt < 3 {
			continue
		}
		// Each snapshot stops the goroutines that are being waited for, so back off. After one period, take only one
		// snapshot in each lap, whose CPU time would otherwise be mostly that of the snapshots.
		if waited := time.Since(began); waited < period {
			time.Sleep(max(time.Duration(min(attempt, 100))*20*time.Microsecond, waited/16))
			continue
		}
		if watch == nil {
			watch = NewStopwatch()
		}
		time.Sleep(period)
		counted, _ := watch.Lap(period, func(stack string) bool { return IDOf(stack) == IDOf(busy) })
		total += counted
	}
}

// yieldBriefly gives a garbage collection some time, which the snapshots would otherwise keep interrupting.
func yieldBriefly() {
	for n, began := 0, cpuTime(); n < 1<<10 && cpuTime()-began < maxYield; n++ {
		runtime.Gosched()
	}
}

// A goroutine is a parsed stack trace.
type goroutine struct {
	id, parent string // the parent is "" if the runtime started the goroutine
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
		all = append(all, goroutine{id: IDOf(stack), parent: Creator(stack), stack: stack})
	}
	return all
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
		// A goroutine that waits for a mutex is busy, because a goroutine of another test may be about to release it.
		if awaitsEvent(g.stack) || Bubble(g.stack) != bubble {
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
