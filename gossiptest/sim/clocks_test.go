package sim_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestOnlyWrongClockIsCorrected checks that only the node with a skewed clock corrects it, even when links are slow
// or jittery and hosts are intermittently busy.
func TestOnlyWrongClockIsCorrected(t *testing.T) {
	const wrong = 7
	for _, tt := range []struct {
		name string
		opts sim.Options
		busy bool
	}{
		{name: "fast"},
		{name: "busy hosts", busy: true},
		{name: "slow", opts: sim.Options{Latency: 400 * time.Millisecond}},
		{name: "varying", opts: sim.Options{Latency: 300 * time.Millisecond, Jitter: 1, Spread: sim.LogNormal}},
	} {
		for _, ahead := range unlessShort([]time.Duration{-time.Hour, -3 * time.Second, 0, 3 * time.Second, time.Hour}, []time.Duration{time.Hour}) {
			opts, corrected := tt.opts, map[int]int{}
			opts.Nodes = 20
			opts.OnEvent = func(e sim.Event) {
				if e.Kind == sim.Remark && e.Text == "clock corrected" {
					corrected[e.Node]++
				}
			}
			s := sim.New(opts)
			s.SetClock(wrong, ahead, 0)
			s.StartAll(time.Second)
			if tt.busy {
				for i := range 100 { // each host is busy for 1.5s, three hosts at a time
					start, node := time.Duration(i)*500*time.Millisecond, 7*i%opts.Nodes
					s.After(start, func() { s.Slow(node, 80) })
					s.After(start+1500*time.Millisecond, func() { s.Slow(node, 1) })
				}
			}
			s.RunFor(time.Minute)
			// A second correction can follow when a faster frame gives a better estimate of the time.
			if n := corrected[wrong]; n > 2 || (n > 0) != (ahead != 0) {
				t.Errorf("%s: a clock that is ahead by %v is corrected %d times", tt.name, ahead, n)
			}
			delete(corrected, wrong)
			if len(corrected) > 0 {
				t.Errorf("%s: with one clock ahead by %v, others are corrected, by node: %v",
					tt.name, ahead, corrected)
			}
		}
	}
}
