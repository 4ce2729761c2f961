package livestest

import (
	"fmt"
	"testing"
	"time"
)

// TestStartBesideReadyPeer checks that the rules for restarts cost a healthy cluster nothing: a start may take 10% or 20 ms
// longer than without them. A restarted node without seeds may take a second, because it would otherwise not ask at all.
func TestStartBesideReadyPeer(t *testing.T) {
	type row struct {
		kind    seeding
		latency time.Duration
		before  time.Duration // measured with commit fde4714c, which has neither rule U11 nor rule U13
	}
	for _, tt := range []row{
		{kind: first, latency: 10 * time.Millisecond, before: 120 * time.Millisecond},
		{kind: service, latency: 300 * time.Millisecond, before: 2 * time.Second},
		{kind: service, latency: 150 * time.Millisecond, before: time.Second},
		{kind: service, latency: 10 * time.Millisecond, before: 120 * time.Millisecond},
		{kind: service, latency: time.Millisecond, before: 102 * time.Millisecond},
		{kind: fixed, latency: 10 * time.Millisecond, before: 120 * time.Millisecond},
	} {
		for name, change := range inOrder(map[string]func(*spec){"Start": func(*spec) {}, "gossip.New": bare}) {
			liveWith(t, 4, tt.kind, fmt.Sprint(name, ", latency ", tt.latency), func(f *fleet) {
				f.change(change)
				f.setLatency(tt.latency)
				f.parallel(0, 1, 2)
				f.pods[0].put(token, "valid", nil)
				f.RunFor(10 * time.Second)
				check := func(i int) {
					f.ordered(i)
					limit := tt.before + max(tt.before/10, 20*time.Millisecond)
					if len(f.specs[i].Seeds) == 0 {
						limit = time.Second
					}
					if took := f.pods[i].took; took > limit {
						f.Errorf("the start of node %d took %v, want at most %v", i, took, limit)
					}
				}
				check(3)
				for i := range 4 {
					f.RunFor(2 * time.Second)
					f.stop(i)
					check(i)
				}
			})
		}
	}
}
