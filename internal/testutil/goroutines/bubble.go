package goroutines

import (
	"runtime"
	"slices"
	"strings"
	"time"
)

// Label returns the value of a profiler label in a stack trace, or "".
func Label(stack, key string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, value, _ := strings.Cut(strings.ReplaceAll(head, `"`, ""), key+": ")
	return value[:max(strings.IndexAny(value, ",}"), 0)]
}

const (
	// maxSnapshots ends WaitInBubble if a goroutine never blocks, because it polls for something that the caller has yet to do.
	maxSnapshots = 5000

	// maxDoubts is the number of snapshots for which WaitInBubble waits for a goroutine that may belong to another test.
	maxDoubts = 100

	// maxYield bounds the CPU time between two of those snapshots. If all processors are busy, a single yield can give a
	// goroutine of another test a whole time slice.
	maxYield = time.Millisecond
)

// WaitInBubble is like synctest.Wait, but also counts a goroutine that waits for a mutex as blocked.
//
// The runtime takes a goroutine out of its bubble while it helps the garbage collector. WaitInBubble recognizes such a
// goroutine by the given label or, if the caller does not have that label, by its creator.
func (w *Waiter) WaitInBubble(label string) {
	for attempt := range maxSnapshots {
		w.yield(1 << min(2*attempt, 10)) // back off, because each snapshot stops the other goroutines
		if !w.isBubbleBusy(w.snapshot(), label) {
			return
		}
	}
}

// yield lets other goroutines run up to n times.
func (w *Waiter) yield(n int) {
	began := cpuTime()
	for range n {
		runtime.Gosched()
		if len(w.doubts) > 0 && cpuTime()-began >= maxYield {
			return
		}
	}
}

// isBubbleBusy reports whether another goroutine in the bubble of all[0] may be active.
func (w *Waiter) isBubbleBusy(all []goroutine, label string) bool {
	own, hasLabels := Bubble(all[0].stack), Label(all[0].stack, label) != ""
	var doubtful []string // the IDs of the active goroutines whose creators have exited
	isBusy := slices.ContainsFunc(all[1:], func(g goroutine) bool {
		switch bubble := Bubble(g.stack); {
		case IsDurablyBlocked(g.stack), !IsActive(g.stack):
			return false
		case bubble != "":
			return bubble == own
		case Label(g.stack, label) != "", hasState(g.stack, "GC assist"):
			return true
		case hasLabels, g.parent == "", hasState(g.stack, "syscall"): // it has not left a bubble for the garbage collector
			return false
		}
		if i := slices.IndexFunc(all, func(p goroutine) bool { return p.id == g.parent }); i >= 0 {
			// The caller of synctest.Test appears in the bubble, but the goroutines that it started earlier are outside.
			return Bubble(all[i].stack) == own && !hasState(all[i].stack, "synctest.Run")
		}
		doubtful = append(doubtful, g.id)
		return false
	})
	return isBusy || w.doubt(doubtful)
}

// doubt counts a snapshot for each of the goroutines, and reports whether any of them is still worth waiting for. The garbage
// collector soon returns a goroutine to its bubble, but a goroutine of another test may never block.
func (w *Waiter) doubt(ids []string) bool {
	if w.doubts == nil {
		w.doubts = make(map[string]int)
	}
	for _, id := range ids {
		w.doubts[id]++
	}
	return slices.ContainsFunc(ids, func(id string) bool { return w.doubts[id] <= maxDoubts })
}
