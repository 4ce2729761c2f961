package simhost_test

import (
	"runtime/pprof"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// A turn takes the stack traces of all goroutines, which is too slow for a crowd, or for a client that polls a crashed node.
func TestOrphanTurnsAreFew(t *testing.T) {
	if seeded.Enabled() {
		t.Skip("the seed decides the order")
	}
	// As in package gossiptest, a label identifies the goroutines while the garbage collector has taken them out of the bubble.
	t.Setenv("GODEBUG", "tracebacklabels=1")
	pprof.SetGoroutineLabels(pprof.WithLabels(t.Context(), pprof.Labels("seed", "1")))
	for callers, want := range map[int]uint64{3: 3, 400: 0} {
		inWorld(t, 1, 1, func(w *simhost.World) {
			r := w.Host(0).Start(func(r *simhost.Run) error {
				<-r.Context().Done()
				return nil
			})
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					<-r.Context().Done()
					r.Gate("call")
					r.Gate("return")
				})
			}
			time.Sleep(time.Second)
			r.Crash(false)
			wg.Wait()
			for range 3 {
				time.Sleep(time.Second)
				r.Gate("poll")
			}
			if got := w.OrphanTurns(); got != want {
				t.Errorf("%d callers took %d turns, want %d", callers, got, want)
			}
		})
	}
}
