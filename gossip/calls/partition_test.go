package calls_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A partition that ends gossip links, but is too short for a member to fail, must not leave a caller with a connection
// that the member or a relay has closed in the meantime.
func TestIdleConnectionsOutliveShortPartition(t *testing.T) {
	const size, hubs = 11, 9 // enough members that some pairs have no gossip link
	for _, cut := range [][]int{{0}, {2, 5}, {1, hubs + 1}} {
		t.Run(fmt.Sprint(cut), func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, size, func(host int, cfg *gossip.Config) { cfg.Interval, cfg.DialOnly = 0, host >= hubs })
				callAll := func(when string) {
					for from := range size {
						ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
						if err := echo.Query(ctx, c.App(from), "", nil).Wait(); err != nil {
							s.Errorf("%s, the query of host %d: %v", when, from, err)
						}
						cancel()
					}
				}
				s.RunFor(10 * time.Second)
				callAll("at first")
				for _, d := range []time.Duration{3200 * time.Millisecond, 6 * time.Second} {
					s.RunFor(time.Second)
					s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: d, Nodes: cut})
					s.RunFor(d + 10*time.Second)
					callAll(fmt.Sprint("after a partition of ", d))
				}
			})
		})
		if testing.Short() {
			break
		}
	}
}
