package conformance

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

// The cases in this file are for a clock that follows package time, and so may be used in production.

const (
	monotonicCase = "monotonic"
	isManual      = "the case is for a clock that follows package time; if this one does, leave the harness's Advance nil"
)

// tryMonotonic checks that setting the system clock does not move the clock. It runs outside a synctest bubble, where times
// have no monotonic reading. A test cannot set the system clock, but entering a bubble sets it back to the year 2000.
func (c ClockCase) tryMonotonic(t *testing.T, h ClockHarness) outcome {
	if h.Advance != nil {
		return outcome{skipped: isManual, skipKind: inapplicable}
	}
	clk := h.New(t)
	before := clk.Now()
	if before != before.Round(0) { // Round strips the monotonic reading
		return outcome{}
	}
	if time.Since(before).Abs() > time.Minute {
		return outcome{skipped: "Now has no monotonic reading, and may or may not follow the system clock; derive it from time.Now with Add"}
	}
	var after time.Time
	synctest.Test(t, func(*testing.T) { after = clk.Now() })
	if !after.Before(before) {
		return outcome{}
	}
	return outcome{err: fmt.Errorf("%s: Now returns the system's time without a monotonic reading, so setting the system clock moves "+
		"every deadline; UTC, In, Round, Truncate and time.Unix drop the reading. If Now adds time.Since to a fixed time, "+
		"set the harness's Advance to a function that sleeps\nrule: %s", c.Name, c.Rule)}
}

// tryManyTimers fires and stops timers in bursts. The clock must drop none, and must release them afterward.
func tryManyTimers(tr *clockTrial) {
	if !tr.followsTime {
		tr.doesNotApply(isManual)
	}
	// A queue may keep what its last burst has left in it, so there are several.
	const bursts, size = 8, 1500
	type payload [64]byte
	var calls atomic.Int64
	var fired, stopped []weak.Pointer[payload]
	for burst := 1; burst <= bursts; burst++ {
		for i := range size {
			p := new(payload)
			timer := tr.AfterFunc(time.Second, func() { calls.Add(1); runtime.KeepAlive(p) })
			if i%4 == 0 {
				timer.Stop()
				stopped = append(stopped, weak.Make(p))
			} else {
				fired = append(fired, weak.Make(p))
			}
		}
		tr.move(time.Second)
		if got := int(calls.Load()); got != len(fired) {
			tr.cite(afterFuncRule)
			tr.fatalf("in bursts of %d timers, %d functions were called, want %d", size, got, len(fired))
		}
	}
	tr.move(time.Hour)
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	for i, timers := range [][]weak.Pointer[payload]{fired, stopped} {
		kept := 0
		for _, p := range timers {
			if p.Value() != nil {
				kept++
			}
		}
		if kept > len(timers)*3/4 {
			tr.fatalf("an hour after they were due, the clock retains %d of %d timers that %s", kept, len(timers),
				[]string{"have fired", "were stopped"}[i])
		}
	}
	runtime.KeepAlive(tr.Clock)
}
