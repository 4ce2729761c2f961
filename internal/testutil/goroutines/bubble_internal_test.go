package goroutines

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The stack traces are made up, because a test cannot put goroutines into these states.
func TestIsBubbleBusy(t *testing.T) {
	const labels, forever = ` labels:{"seed": "1"}`, maxDoubts + 1
	inState := func(id, parent, state string) goroutine {
		return goroutine{id: id, parent: parent, stack: "goroutine " + id + " [" + state + "]:\n"}
	}
	for _, tc := range []struct {
		name, ownLabels, parent, state string
		want                           int // the number of snapshots for which the bubble is busy
	}{
		{"blocked", "", "1", "select (durable), synctest bubble 3", 0},
		{"woken", "", "1", "runnable (durable), synctest bubble 3", forever},
		{"waiting for a mutex", "", "1", "sync.Mutex.Lock, synctest bubble 3", 0},
		{"in another bubble", "", "9", "runnable, synctest bubble 31", 0},
		{"created in the bubble", "", "1", "runnable", forever},
		{"created outside", "", "2", "runnable", 0},
		{"created before the bubble", "", "5", "runnable", 0},
		{"created by the runtime", "", "", "runnable", 0},
		{"creator has exited", "", "9", "semacquire", maxDoubts},
		{"in a system call", "", "9", "syscall", 0},
		{"with the label", labels, "9", "runnable" + labels, forever},
		{"without the label", labels, "9", "runnable", 0},
	} {
		all := []goroutine{
			inState("1", "9", "running, synctest bubble 3"+tc.ownLabels),
			inState("2", "", "chan receive"),
			inState("3", tc.parent, tc.state),
			inState("4", tc.parent, tc.state), // the waits for several goroutines must not add up
			inState("5", "2", "synctest.Run (durable), synctest bubble 3"),
		}
		var w Waiter
		got := 0
		for got < forever && w.isBubbleBusy(all, "seed") {
			got++
		}
		if got != tc.want {
			t.Errorf("%s: the bubble is busy for %d snapshots, want %d", tc.name, got, tc.want)
		}
	}
}

// With one processor, each yield lasts until the goroutine of another test gives the processor back.
func TestWaitInBubbleBesideBusyGoroutine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const maxTurns = 10 * maxDoubts
	var turns atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() { // exits, so that the creator of the busy goroutine is unknown
		wg.Go(func() {
			for turns.Add(1) < maxTurns {
				for began := cpuTime(); cpuTime()-began < time.Millisecond; {
				}
				runtime.Gosched()
			}
		})
	})
	synctest.Test(t, func(*testing.T) { new(Waiter).WaitInBubble("seed") })
	if got := turns.Swap(maxTurns); got >= maxTurns {
		t.Errorf("WaitInBubble waited for %d turns of a goroutine outside the bubble, want fewer than %d", got, maxTurns)
	}
	wg.Wait()
}
