package jobs

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
)

// TestTimersStopInAnyOrder stops half of many timers, and checks that exactly the others fire.
func TestTimersStopInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 100
		posted := make(chan func(), n)
		r := New(Config{Clock: &Clock{Source: clock.System()}, Post: func(f func()) { posted <- f }})
		var timers [n]*Timer
		var fired, stopped [n]bool
		for i := range n {
			timers[i] = r.After(time.Second, func() { fired[i] = true })
		}
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n)[:n/2] {
			if stopped[i] = timers[i].Stop(); !stopped[i] || timers[i].Stop() {
				t.Errorf("timer %d: want only the first Stop to return true", i)
			}
		}
		for range n / 2 {
			(<-posted)()
		}
		for i := range n {
			if fired[i] == stopped[i] {
				t.Errorf("timer %d: fired is %t, and stopped is %t", i, fired[i], stopped[i])
			}
		}
		last := r.After(time.Second, func() {})
		r.StopTimers()
		if last.Stop() || len(r.timers) != 0 {
			t.Error("a timer is pending after StopTimers")
		}
	})
}
