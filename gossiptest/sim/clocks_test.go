package sim_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestOnlyWrongClockIsCorrected: over links that are slow or vary, and with hosts that are busy in turn, the
// node whose clock is wrong corrects it, and no other node does.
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
				for i := range 100 { // each for 1.5 s, three at a time
					start, node := time.Duration(i)*500*time.Millisecond, 7*i%opts.Nodes
					s.After(start, func() { s.Slow(node, 80) })
					s.After(start+1500*time.Millisecond, func() { s.Slow(node, 1) })
				}
			}
			s.RunFor(time.Minute)
			// The second time, a faster frame has shown the time better.
			if n := corrected[wrong]; n > 2 || (n > 0) != (ahead != 0) {
				t.Errorf("%s: a clock that is ahead by %v is corrected %d times", tt.name, ahead, n)
			}
			if delete(corrected, wrong); len(corrected) > 0 {
				t.Errorf("%s: with one clock ahead by %v, others are corrected, by node: %v",
					tt.name, ahead, corrected)
			}
		}
	}
}
