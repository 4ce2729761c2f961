package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// manualClocks returns a harness for gossiptest.Clock, wrapped by br unless br is nil.
func manualClocks(br func(c *gossiptest.Clock) clock.Clock) conformance.ClockHarness {
	return conformance.ClockHarness{
		New: func(*testing.T) clock.Clock {
			c := gossiptest.NewClock(time.Time{})
			if br != nil {
				return br(c)
			}
			return c
		},
		Advance: func(c clock.Clock, d time.Duration) { c.(interface{ Advance(time.Duration) }).Advance(d) },
	}
}

func TestClockContract(t *testing.T) {
	for _, c := range shortrun.Rows(4, []struct {
		name string
		h    conformance.ClockHarness
	}{
		{name: "Clock", h: manualClocks(nil)},
		{name: "System", h: conformance.ClockHarness{New: func(*testing.T) clock.Clock { return clock.System() }}},
		{name: "From", h: conformance.ClockHarness{New: func(*testing.T) clock.Clock { return clock.From(time.Now, time.AfterFunc) }}},
		{name: "Wrap", h: conformance.ClockHarness{New: func(*testing.T) clock.Clock { return clock.Wrap(bclock.New()) }}},
	}) {
		t.Run(c.name, func(t *testing.T) { conformance.TestClock(t, c.h) })
	}
}

// TestClockContractOfMock checks which rules the Mock of benbjohnson/clock violates: a negative duration briefly
// sets it back, as clock.Wrap documents. The other limitations listed there are not rules or do not show in a
// bubble, with one timing-dependent exception: a Stop or Reset during Add may be too late and still return true.
func TestClockContractOfMock(t *testing.T) {
	var mock *bclock.Mock
	h := conformance.ClockHarness{
		New: func(*testing.T) clock.Clock {
			mock = bclock.NewMock()
			return clock.Wrap(mock)
		},
		Advance: func(_ clock.Clock, d time.Duration) { mock.Add(d) },
	}
	broken, chance := []string{"negative"}, []string{"stop-beside"}
	for _, c := range conformance.ClockCases() {
		t.Run(c.Name, func(t *testing.T) {
			err := c.Run(t, h)
			switch {
			case slices.Contains(chance, c.Name):
				t.Log(err)
			case slices.Contains(broken, c.Name) != (err != nil):
				t.Errorf("only the cases %q should fail, but this one does: %v", broken, err)
			}
		})
	}
}

// TestHostClock checks the clock of a simulated host.
func TestHostClock(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "none") // some cases make concurrent calls
	for _, c := range conformance.ClockCases() {
		t.Run(c.Name, func(t *testing.T) {
			gossiptest.RunSeeds(t, scaled(10, 1), func(s *gossiptest.Sim) {
				hosts := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) idle { return idle{} })
				clk := hosts.Host(0).Clock()
				if err := c.Try(clk, 200*365*24*time.Hour, s.RunFor); err != nil {
					s.Error(err)
				}
			})
		})
	}
}

// TestClockTry runs the cases without a *testing.T, on a manual clock.
func TestClockTry(t *testing.T) {
	for _, c := range conformance.ClockCases() {
		clk := gossiptest.NewClock(time.Time{})
		if err := c.Try(clk, 0, clk.Advance); err != nil {
			t.Error(err)
		}
	}
}

// TestClockCaseReleasesFunctions checks that a case that fails while a timer function is blocked unblocks that
// function.
func TestClockCaseReleasesFunctions(t *testing.T) {
	for _, c := range conformance.ClockCases() {
		if !slices.Contains([]string{"no-lock", "stop-does-not-wait", "reset-running"}, c.Name) {
			continue
		}
		var moving atomic.Int64 // number of calls of Advance that have not returned
		manual := gossiptest.NewClock(time.Time{})
		// This clock wrongly reports every timer as pending while it is advancing.
		clk := brokenClock{Clock: manual, afterFunc: func(d time.Duration, f func()) clock.Timer {
			t := manual.AfterFunc(d, f)
			return brokenTimer{
				Timer: t,
				stop:  func() bool { return t.Stop() || moving.Load() > 0 },
				reset: func(d time.Duration) bool { return t.Reset(d) || moving.Load() > 0 },
			}
		}}
		err := c.Try(clk, 0, func(d time.Duration) {
			moving.Add(1)
			defer moving.Add(-1)
			manual.Advance(d)
		})
		if n := moving.Load(); err == nil || n > 0 {
			t.Errorf("Try returned %v, and the clock still moves in %d goroutines; want an error, and none", err, n)
		}
	}
}

// TestClockBroken checks that each case finds the error that it is meant to find.
func TestClockBroken(t *testing.T) {
	testBroken(t, conformance.ClockCases(), func(c conformance.ClockCase) string { return c.Name },
		slices.Concat(brokenClocks, brokenTimers, brokenSystemClocks), func(b brokenClockKind) (caughtBy, how string) { return b.caughtBy, b.how },
		func(t *testing.T, c conformance.ClockCase, b brokenClockKind) error {
			if b.system != nil {
				return c.Run(t, conformance.ClockHarness{New: func(*testing.T) clock.Clock { return b.system() }})
			}
			return c.Run(t, manualClocks(b.clock))
		})
}

// TestClockHangsOnLock checks that a lock held while functions run is found after the Timeout,
// since the bubble does not notice it.
func TestClockHangsOnLock(t *testing.T) {
	var mu sync.Mutex // held while functions run
	var over atomic.Bool
	release := sync.OnceFunc(func() {
		over.Store(true)
		mu.Unlock()
	})
	h := manualClocks(func(c *gossiptest.Clock) clock.Clock {
		return brokenClock{
			Clock: c,
			now: func() time.Time {
				mu.Lock()
				defer mu.Unlock()
				return c.Now()
			},
			advance: func(d time.Duration) {
				if !over.Load() {
					mu.Lock() // until release
				}
				c.Advance(d)
			},
		}
	})
	h.Timeout = 100 * time.Millisecond
	for _, c := range conformance.ClockCases() {
		if c.Name != "calls-clock" {
			continue
		}
		bound := time.AfterFunc(5*time.Second, release) // in case the hang is not found
		err := c.Run(t, h)
		bound.Stop()
		release()
		for _, want := range []string{"calls-clock: hangs: not finished after 100ms", "sync.Mutex.Lock", "tryCallsClock", "\nrule: The clock must not hold"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("no %q in: %v", want, err)
			}
		}
	}
}

// TestClockCaseWithoutAdvance checks that a clock must advance by itself if the harness has no
// Advance.
func TestClockCaseWithoutAdvance(t *testing.T) {
	h := manualClocks(nil)
	h.Advance = nil
	for _, c := range conformance.ClockCases() {
		if c.Name == "after-func" {
			if err := c.Run(t, h); err == nil || !strings.Contains(err.Error(), "called 0 times, want 1") {
				t.Errorf("Run with a clock that stands still: %v, want an error with the calls that were not made", err)
			}
		}
	}
}

func TestClockRules(t *testing.T) {
	testRules(t, "../../clock/clock.go", conformance.ClockCases(), func(c conformance.ClockCase) (name, rule string) { return c.Name, c.Rule })
}

// This example runs one case on a correct manual clock and on a clock whose time never changes.
func ExampleClockCase_Try() {
	for _, c := range conformance.ClockCases() {
		if c.Name != "now" {
			continue
		}
		manual := gossiptest.NewClock(time.Time{})
		fmt.Println(c.Try(manual, time.Minute, manual.Advance))
		stopped := clock.From(func() time.Time { return time.Unix(0, 0) }, manual.AfterFunc)
		fmt.Println(c.Try(stopped, time.Minute, manual.Advance))
	}
	// Output:
	// <nil>
	// now: Now advanced by 0s, want at least 1ns
	// rule: Now returns the current time.
}
