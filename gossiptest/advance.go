package gossiptest

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// Advance moves a manual clock forward by d, and returns when the nodes and the code under test have reacted: frames
// have been delivered, entries have expired, and callbacks and watches have handled the changes. The clock is either
// a [Clock] or a Mock from github.com/benbjohnson/clock. With a d of zero, Advance only waits for the reactions to
// earlier calls.
//
// Advance stops at every timer that becomes due, and waits there until all goroutines of the test are blocked, as
// testing/synctest does. Nodes therefore exchange their heartbeats and stay connected. It needs no synctest bubble,
// and may be used in parallel tests. It cannot see data in flight on a real socket, and does not wait for a goroutine
// that sleeps in real time.
//
// The cost is proportional to the number of timers that fire, and grows with the number of goroutines in the process,
// including those of parallel tests that wait for their turn. To let hours pass, lengthen Config.Interval and
// Timers.Ping. Alternatively, call [Clock.Advance], which the nodes experience as a suspended process, and then
// this function. A Mock has no such shortcut: its Add and Set sleep for a millisecond after each timer, so the nodes
// keep setting new ones, and an hour takes three idle nodes 15 seconds or more.
//
// The test fails if d is negative, or if a goroutine keeps running or waits for a mutex for ten seconds, not counting
// the time that it waits for a processor on a busy machine.
//
// Advance must be called from the goroutine running the test, and not within [Run], which has [Sim.RunFor].
func Advance[C *Clock | *bclock.Mock](t testing.TB, clk C, d time.Duration) {
	t.Helper()
	var c stepper
	switch clk := any(clk).(type) {
	case *Clock:
		c = clk
	case *bclock.Mock:
		c = mockStepper{clk}
	}
	if err := advance(c, d, settleTimeout); err != nil {
		t.Fatalf("gossiptest: Advance(%v): %v", d, err)
	}
}

// settleTimeout is how long Advance waits for the goroutines of a test to block; see goroutines.Stopwatch.
const settleTimeout = 10 * time.Second

// A stepper is a manual clock that knows when its next timer is due.
type stepper interface {
	Now() time.Time
	Next() (time.Time, bool)
	Advance(time.Duration)
}

func advance(c stepper, d, timeout time.Duration) error {
	if d < 0 {
		return errors.New("negative duration")
	}
	var waiter goroutines.Waiter
	end := c.Now().Add(d)
	for immediate := 0; immediate < maxImmediate; {
		if busy := waiter.Wait(timeout); busy != "" {
			return fmt.Errorf("a goroutine has not blocked within %v:\n%s", timeout, busy)
		}
		now := c.Now()
		next, ok := c.Next()
		if !ok || next.After(end) {
			if !now.Before(end) {
				return nil
			}
			next = end
		}
		immediate++
		if next.After(now) {
			immediate = 0
		}
		c.Advance(max(0, next.Sub(now)))
	}
	return fmt.Errorf("%d timers with no delay fired at %v: is one resetting itself in a loop?", maxImmediate, c.Now())
}

// mockStepper adapts a Mock to the interface stepper.
type mockStepper struct{ *bclock.Mock }

func (m mockStepper) Advance(d time.Duration) { m.Add(d) }

// Next reads the Mock's unexported list of timers, which no method exposes. Advancing in fixed steps instead would
// let the time move while goroutines react, so results would depend on scheduling. The fields are the same in
// versions 1.3.0 to 1.3.5, and the module is archived.
func (m mockStepper) Next() (next time.Time, ok bool) {
	field := func(name string) reflect.Value {
		f := reflect.ValueOf(m.Mock).Elem().FieldByName(name)
		return reflect.NewAt(f.Type(), f.Addr().UnsafePointer())
	}
	mu, timers := field("mu").Interface().(sync.Locker), field("timers").Elem()
	mu.Lock()
	defer mu.Unlock()
	for _, timer := range timers.Seq2() {
		if due := timer.Interface().(interface{ Next() time.Time }).Next(); !ok || due.Before(next) {
			next, ok = due, true
		}
	}
	return next, ok
}
