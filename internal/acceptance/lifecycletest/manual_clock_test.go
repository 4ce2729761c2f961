package lifecycletest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// Two nodes shut down together after a third has crashed. Neither may wait for time to pass on a manual clock.
func TestShutdownTogetherOnManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		net := gossiptest.NewNetwork(clk, nil)
		var nodes []*gossip.Gossip
		var last gossip.Config
		for id := range gossip.NodeID(3) {
			last = nodetest.Config(net, id+1)
			last.Clock = clk
			g := nodetest.New(t, last)
			defer g.Start(t.Context())() // the crashed node ends with an error
			nodes = append(nodes, g)
		}
		for range 100 {
			synctest.Wait()
			clk.Advance(100 * time.Millisecond)
		}
		net.Crash(last.Transport.Addr())
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for _, g := range nodes[:2] {
			wg.Go(func() {
				if err := g.Shutdown(ctx); errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Shutdown = %v, want it to return while the clock stands still", err)
				}
			})
		}
		wg.Wait()
	})
}
