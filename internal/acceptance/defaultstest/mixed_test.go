package defaultstest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestChainWaitsForNodesFromNew(t *testing.T) {
	wantReady(t, "first", 0, func(c *newCluster) {
		c.countBare("b", false, "holder")
		c.start(named("c"), "b")
	})
	wantReady(t, "last", 0, func(c *newCluster) {
		c.start(named("b"), "holder")
		c.countBare("c", false, "b")
	})
	wantReady(t, "leaf", 0, func(c *newCluster) {
		c.start(named("b"), "holder")
		c.countBare("", false, "b")
	})
	wantReady(t, "dial-only", 0, func(c *newCluster) {
		c.start(named("b"), "holder")
		c.countBare("c", true, "b")
	})
}

func TestChainWaitsWithSmallValues(t *testing.T) {
	for first, want := range map[string]int{"holder": 0, "c": 2} {
		wantReady(t, "the seed of b is "+first, want, func(c *newCluster) {
			c.start(withValueLimit("b", 256), first)
			c.start(withValueLimit("c", 256), "b")
		})
	}
}

// The last of the hub's many seeds waits for the holder.
func TestChainWaitsBehindManySeeds(t *testing.T) {
	nodetest.SkipIfShort(t, "starts 35 nodes")
	const size = 34
	for isAbsent, want := range map[bool]int{true: 0, false: size + 1} {
		wantReady(t, fmt.Sprint("a holder is absent: ", isAbsent), want, func(c *newCluster) {
			for i, name := range numbered(size) {
				own := []string{"hub"}
				if i == size-1 && isAbsent {
					own = append(own, "holder")
				}
				c.start(grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.NodeID = gossip.NodeID(i + 1) }}, own...)
			}
			c.start(named("hub"), numbered(size)...)
		})
	}
}

// When a waiting seed crashes, the nodes that learn of it first must not act before the hub has withdrawn its list.
func TestChainWaitsAlthoughUnnamedSeedCrashes(t *testing.T) {
	for _, offset := range offsets(8, 130*time.Millisecond) {
		wantReady(t, fmt.Sprint("offset ", offset), 0, func(c *newCluster) {
			waiting := c.start(named("waiting"), "holder")
			for _, name := range numbered(6) {
				c.start(named(name), "hub")
				c.RunFor(70 * time.Millisecond)
			}
			c.start(withValueLimit("hub", 100), append(numbered(6), "waiting")...)
			c.RunFor(20*time.Second + offset)
			waiting.Crash()
		})
	}
}

func TestNewClusterIsReadyAlthoughListsExceedOneLimit(t *testing.T) {
	const size = 12
	wantReady(t, "Limits.Value 128", size, func(c *newCluster) {
		seeds := numbered(size)
		c.start(withValueLimit(seeds[0], 128), seeds...)
		for _, name := range seeds[1:] {
			c.start(named(name), seeds...)
		}
	})
}

func TestListsOfSeedsAreNoMemberEvents(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := &newCluster{site: newSite(s, time.Millisecond)}
		var updates atomic.Int64
		watch := func(n *grapevine.Node) error {
			events := n.WatchMembers(s.Context())
			go func() {
				for e := range events {
					if e.Kind == members.Updated {
						updates.Add(1)
					}
				}
			}()
			return nil
		}
		c.start(grapevine.Config{Name: "b", Setup: watch}, "a")
		c.start(named("c"), "b")
		s.RunFor(10 * time.Second)
		c.start(named("a"), "c")
		c.wantReady(3)
		s.RunFor(10 * time.Second)
		if got := updates.Load(); got > 0 {
			s.Errorf("%d members were updated, although the application has changed nothing", got)
		}
	})
}
