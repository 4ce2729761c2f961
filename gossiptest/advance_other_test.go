package gossiptest_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
)

// Programs that were written when Advance accepted only two types must still compile.
var (
	_ func(testing.TB, *gossiptest.Clock, time.Duration) = gossiptest.Advance
	_                                                    = gossiptest.Advance[*bclock.Mock]
	_                                                    = advanceEither[*gossiptest.Clock]
)

func advanceEither[C *gossiptest.Clock | *bclock.Mock](t testing.TB, clk C) {
	gossiptest.Advance(t, clk, 0)
}

// A foreignClock is like the fake clocks of other libraries: it does not reveal its timers, and calls their functions on
// new goroutines once it has reached the target time.
type foreignClock struct {
	base  *gossiptest.Clock
	steps int      // the number of calls to Advance
	due   []func() // the functions that the current Advance has found due
}

func (c *foreignClock) Now() time.Time { return c.base.Now() }

func (c *foreignClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return c.base.AfterFunc(d, func() { c.due = append(c.due, f) })
}

func (c *foreignClock) Advance(d time.Duration) {
	c.steps++
	c.base.Advance(d)
	for _, f := range c.due {
		go f()
	}
	c.due = nil
}

func newForeignClock() *foreignClock { return &foreignClock{base: gossiptest.NewClock(time.Time{})} }

func TestAdvanceMovesAnyManualClock(t *testing.T) {
	for name, newClock := range map[string]func() clock.Clock{
		"foreign":      func() clock.Clock { return newForeignClock() },
		"wrapped Mock": func() clock.Clock { return clock.Wrap(bclock.NewMock()) },
		"wrapper":      func() clock.Clock { return &gossipfake.Clock{Base: newForeignClock()} },
	} {
		if testing.Short() && name != "foreign" {
			continue
		}
		run := func(t *testing.T) {
			clk := newClock()
			net := gossiptest.NewNetwork(clk, nil)
			opts := &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) { c.Interval = time.Second }}
			a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
			began := clk.Now()
			if err := a.AddInfo("k", nil, time.Second); err != nil {
				t.Fatal(err)
			}
			for _, step := range []struct {
				d      time.Duration
				exists bool
			}{{0, true}, {time.Second - 1, true}, {1, false}} {
				gossiptest.Advance(t, clk, step.d)
				if _, err := b.GetInfo("k"); (err == nil) != step.exists {
					t.Errorf("after %v, GetInfo = %v", clk.Now().Sub(began), err)
				}
			}
			if got := clk.Now().Sub(began); got != time.Second {
				t.Errorf("the clock has moved by %v, want 1s", got)
			}
		}
		t.Run(name, run)
		t.Run(name+" in a bubble", func(t *testing.T) { synctest.Test(t, run) })
	}
}

func TestAdvanceStepsForeignClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := newForeignClock()
		var ticks, echoes atomic.Int64
		var tick func()
		tick = func() {
			ticks.Add(1)
			clk.AfterFunc(0, func() { echoes.Add(1) })
			clk.AfterFunc(100*time.Millisecond, tick)
		}
		clk.AfterFunc(100*time.Millisecond, tick)
		gossiptest.Advance(t, clk, time.Second)
		if ticks.Load() != 10 || echoes.Load() != 10 {
			t.Errorf("%d ticks and %d timers with no delay have fired, want 10 of each", ticks.Load(), echoes.Load())
		}
	})
}

func TestAdvanceLimitsStepsOfForeignClock(t *testing.T) {
	if testing.Short() {
		t.Skip("the steps take seconds")
	}
	clk := newForeignClock()
	gossiptest.Advance(t, clk, time.Hour)
	if clk.steps != 10_001 {
		t.Errorf("an hour took %d steps, want 10,000 and one of zero", clk.steps)
	}
}

// Each step of a Mock sleeps for a millisecond, so the time of a bubble counts the steps.
func TestAdvanceTakesOneStepOnIdleWrappedMock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		gossiptest.Advance(t, clock.Wrap(bclock.NewMock()), time.Second)
		if steps := time.Since(began).Milliseconds(); steps != 1 {
			t.Errorf("Advance took %d steps, want 1", steps)
		}
	})
}
