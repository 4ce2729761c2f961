package inspect_test

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// Two of three nodes return after a crash. They have links, so the page must not blame the sentinel for Status.Partitioned.
func TestNodeThatHasGivenUpSaysSo(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 3, func(cfg *gossip.Config) { cfg.Interval, cfg.KeepInfos, cfg.Resolvers = 0, []string{""}, nil })
		for i := 1; i < 3; i++ {
			_, err := c.App(i).Join(s.Context(), c.Host(0).Transport().Addr())
			nodetest.Must(s, err)
		}
		s.RunFor(10 * time.Second)
		for i := range 3 {
			c.Crash(i)
		}
		c.Start(0)
		c.Start(1)
		s.RunFor(time.Minute)

		n := &watchedNode{Gossip: c.App(1)}
		if got := n.look(s); !strings.Contains(got, "may be stale") {
			s.Errorf("the page says %q, want it to say that the node may be stale", got)
		}
		if _, onPage := n.said("sentinel"); onPage {
			s.Errorf("the page mentions the sentinel: %v", n.verdicts)
		}
	})
}
