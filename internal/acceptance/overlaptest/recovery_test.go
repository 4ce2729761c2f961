package overlaptest

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestOverlappingRepairsEnd loses one write of a store whose rewrite takes several slow steps. Each of two processes may repair
// that, but neither may take the repair of the other for a new loss.
func TestOverlappingRepairsEnd(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 24, 150_000)
		second := w.start("second", pod())
		w.RunFor(time.Minute)
		first.churn(100, true)
		w.db.FailOver(time.Second)

		var steps atomic.Int64
		var writers sync.WaitGroup
		end := time.Now().Add(2 * time.Minute)
		for i, p := range []*process{first, second} {
			p.inject(func(c call) fault {
				if len(c.Value) < 500_000 || !strings.HasPrefix(c.Key, "gossip.log.") {
					return fault{}
				}
				steps.Add(1)
				return fault{stall: 2 * time.Second}
			})
			writers.Go(func() {
				w.RunFor(time.Duration(i) * 4 * time.Second)
				for time.Now().Before(end) {
					_ = p.storeNew(patience) // the ledger records which are confirmed
					w.RunFor(time.Second)
				}
			})
		}
		writers.Wait()
		if got := steps.Load(); got > 20 {
			w.Errorf("the processes have stored %d large segments, want at most 20, which make five rewrites", got)
		}
		w.wantIntact(pod())
	})
}
