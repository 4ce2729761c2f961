package goroutines

import (
	"runtime"
	"slices"
	"strings"
)

// Label returns the value of a profiler label in a stack trace, or "". Stack traces have labels since Go 1.26, with
// GODEBUG=tracebacklabels=1.
func Label(stack, key string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, value, _ := strings.Cut(strings.ReplaceAll(head, `"`, ""), key+": ")
	return value[:max(strings.IndexAny(value, ",}"), 0)]
}

// maxSnapshots ends WaitInBubble if a goroutine never blocks, because it polls for something that the caller has yet to do.
const maxSnapshots = 5000

// WaitInBubble is like synctest.Wait, but also counts a goroutine that waits for a mutex as blocked. The runtime takes a
// goroutine out of its bubble while it helps the garbage collector, so WaitInBubble also waits for the goroutines outside
// any bubble that have the given label.
func (w *Waiter) WaitInBubble(label string) {
	for attempt := range maxSnapshots {
		for range 1 << min(2*attempt, 10) { // back off, because each snapshot stops the other goroutines
			runtime.Gosched()
		}
		all := w.snapshot()
		isBusy := func(g goroutine) bool {
			head, _, _ := strings.Cut(g.stack, "\n")
			bubble := Bubble(head)
			isMember := bubble == Bubble(all[0].stack) || bubble == "" && (Label(head, label) != "" || hasState(head, "GC assist"))
			return isMember && !strings.Contains(head, "(durable)") && IsActive(g.stack)
		}
		if !slices.ContainsFunc(all[1:], isBusy) {
			return
		}
	}
}
