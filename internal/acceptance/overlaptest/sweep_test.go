package overlaptest

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

// A table collects the rows of a test, so that it can run a sample of them.
type table struct {
	t    *testing.T
	rows map[string]func(*testing.T)
}

func newTable(t *testing.T) table { return table{t, make(map[string]func(*testing.T))} }

func (tb table) add(name string, row func(*testing.T)) { tb.rows[name] = row }

// run runs one row with -short, three by default, and otherwise all. Rows that skip themselves do not count.
func (tb table) run() {
	left := workload{short: 1, complete: 3, full: len(tb.rows)}.size()
	byHash := func(a, b string) int { return cmp.Compare(hashOf(tb.t.Name()+a), hashOf(tb.t.Name()+b)) }
	for _, name := range slices.SortedFunc(maps.Keys(tb.rows), byHash) {
		if left <= 0 && !isReplay() {
			return
		}
		tb.t.Run(name, func(t *testing.T) {
			tb.rows[name](t)
			left--
		})
	}
}

// hashOf returns a number that is not negative, and depends on name and on GOSSIPTEST_BASE. Other seeds therefore give another sample.
func hashOf(name string) int {
	sum := sha256.Sum256([]byte(name + os.Getenv("GOSSIPTEST_BASE")))
	return int(binary.BigEndian.Uint32(sum[:]) >> 1)
}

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
	return func(call) fault {
		if tg.count() != 0 {
			return fault{}
		}
		return f()
	}
}

// atEveryCall runs a scenario once with a target that is never reached, to count the calls, and then with each of those calls as
// the target. So no test has to know how many calls a node makes.
//
// Unless the tests are exhaustive, it visits only one call, or about three evenly spaced ones at the full size. The first of them depends on
// the name of the test, so that the rows of a table cover different calls.
func atEveryCall(t *testing.T, scenario func(*world, *target)) {
	t.Helper()

	// This run is not a subtest, because -run must be able to select a single call.
	calls := playWithTarget(t, math.MaxInt32, scenario)
	if calls == 0 {
		t.Fatal("calls of the store = 0, want at least 1")
	}

	visits := workload{short: 1, complete: 1, full: 3}.size()
	if isExhaustive() || isReplay() {
		visits = calls
	}
	step := (calls + visits - 1) / visits
	for number := hashOf(t.Name()) % step; number < calls; number += step {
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
