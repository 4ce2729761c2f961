package overlaptest

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"
)

// A target is one of the calls of the store that a scenario counts.
type target struct {
	number  int           // counted from 0
	calls   atomic.Int64  // the number of calls so far
	reached chan struct{} // closed when the call begins
}

// count counts a call, and returns its distance from the target: zero for the target itself, and negative before it.
func (tg *target) count() int {
	distance := int(tg.calls.Add(1)) - 1 - tg.number
	if distance == 0 {
		close(tg.reached)
	}
	return distance
}

// await waits until the target has begun, but for at most timeout.
func (tg *target) await(timeout time.Duration) {
	select {
	case <-tg.reached:
	case <-time.After(timeout):
	}
}

// suffers returns an injector that counts all calls, and applies f to the target.
func (tg *target) suffers(f fault) injector {
	return tg.triggers(func() fault { return f })
}

// triggers returns an injector that counts all calls, and makes the target wait for f.
func (tg *target) triggers(f func() fault) injector {
	return func(call, *rand.Rand) fault {
		if tg.count() != 0 {
			return fault{}
		}
		return f()
	}
}

// atEveryCall runs a scenario once with a target that is never reached, to count the calls, and then with each of those calls as
// the target. So no test has to know how many calls a node makes.
//
// Except at the full size, it visits only evenly spaced calls: one with -short, and otherwise about as many as sample says. The
// first of them depends on the name of the test, so that the rows of a table cover different calls.
func atEveryCall(t *testing.T, sample int, scenario func(*world, *target)) {
	t.Helper()
	t.Parallel()

	// This run is not a subtest, because -run must be able to select a single call.
	calls := playWithTarget(t, math.MaxInt32, scenario)
	if calls == 0 {
		t.Fatal("calls of the store = 0, want at least 1")
	}

	visits := workload{short: 1, complete: sample, full: calls}.size()
	step := (calls + visits - 1) / visits
	h := fnv.New32a()
	h.Write([]byte(t.Name()))
	for number := int(h.Sum32() % uint32(step)); number < calls; number += step {
		t.Run(fmt.Sprint("call_", number), func(t *testing.T) { playWithTarget(t, number, scenario) })
	}
}

// playWithTarget runs a scenario once, and returns the number of calls that it has counted.
func playWithTarget(t *testing.T, number int, scenario func(*world, *target)) (calls int) {
	t.Helper()
	aimed(t, func(w *world) {
		// Virtual time would stand still during a wait for a channel that was made outside the world.
		tg := &target{number: number, reached: make(chan struct{})}
		scenario(w, tg)
		calls = int(tg.calls.Load())
	})
	return calls
}
