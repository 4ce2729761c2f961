package overlaptest

import (
	"math/rand/v2"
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
		time.Sleep(time.Minute)
		w.db.addReplica()
		first.churn(100, true)
		w.db.failOver(time.Second)

		var steps atomic.Int64
		var writers sync.WaitGroup
		end := time.Now().Add(2 * time.Minute)
		for i, p := range []*process{first, second} {
			p.inject(func(c call, _ *rand.Rand) fault {
				if len(c.value) < 500_000 || !strings.HasPrefix(c.key, "gossip.log.") {
					return fault{}
				}
				steps.Add(1)
				return fault{stall: 2 * time.Second}
			})
			writers.Go(func() {
				for time.Sleep(time.Duration(i) * 4 * time.Second); time.Now().Before(end); time.Sleep(time.Second) {
					_ = p.storeNew(patience) // the ledger records which are confirmed
				}
			})
		}
		writers.Wait()
		if got := steps.Load(); got > 20 {
			w.t.Errorf("the processes have stored %d large segments, want at most 20, which make five rewrites", got)
		}
		w.wantIntact(pod())
	})
}
