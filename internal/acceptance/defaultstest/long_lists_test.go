package defaultstest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// The hub has many seeds, one of which waits for the holder. The other nodes lose both, in either order.
func TestChainWaitsAlthoughHubAndWaitingSeedAreLost(t *testing.T) {
	shortrun.SkipUnlessFull(t, "starts 34 nodes")
	for name, fault := range map[string]func(c *newCluster, waiting *nodeProcess){
		"the seed is cut off first": func(c *newCluster, _ *nodeProcess) {
			c.Partition(c.address("waiting"))
			c.RunFor(4 * time.Second)
			c.Partition(c.address("hub"))
		},
		"the seed crashes while the hub is cut off": func(c *newCluster, waiting *nodeProcess) {
			c.Partition(c.address("hub"))
			waiting.Crash()
		},
	} {
		for _, limit := range []int{0, 256} {
			wantReady(t, fmt.Sprint(name, ", Limits.Value ", limit), 0, func(c *newCluster) {
				waiting := c.start(named("waiting"), "hub", "holder")
				for _, name := range numbered(32) {
					c.start(named(name), "hub")
				}
				c.start(withValueLimit("hub", limit), append(numbered(32), "waiting")...)
				c.RunFor(20 * time.Second)
				fault(c, waiting)
			})
		}
	}
}

// The address of a load balancer is never that of a member, so the worker has a missing seed for good.
func TestManySeedsDoNotWaitForMemberThatIsNoSeed(t *testing.T) {
	for _, tt := range []struct{ size, limit int }{{size: 16, limit: 256}, {size: 33}}[:shortrun.FullSize(2, 1, 1)] {
		wantReady(t, fmt.Sprint(tt.size, " seeds"), tt.size+1, func(c *newCluster) {
			c.start(withValueLimit("worker", tt.limit), "n0", "balancer")
			seeds := numbered(tt.size)
			for i, name := range seeds {
				if i == tt.size-1 {
					c.RunFor(10 * time.Second)
				}
				c.start(withValueLimit(name, tt.limit), seeds...)
			}
		})
	}
}

// startWithDifferentSeeds starts the nodes names[from:]. Each has all nodes but its predecessor as seeds, so no checksum is of use.
func (c *newCluster) startWithDifferentSeeds(names []string, from int) {
	for i := from; i < len(names); i++ {
		c.start(named(names[i]), slices.Concat(names[i:], names[:i])[:len(names)-1]...)
	}
}

func TestNewClusterWithDifferentLongListsIsReady(t *testing.T) {
	for _, size := range sizes(6, 35) {
		wantReady(t, fmt.Sprint(size, " nodes"), size, func(c *newCluster) { c.startWithDifferentSeeds(numbered(size), 0) })
	}
}

func TestNodeThatCannotHoldTheListsNamesItsLimit(t *testing.T) {
	shortrun.Skip(t, "starts 20 nodes")
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c, names := &newCluster{site: newSite(s, time.Millisecond)}, numbered(20)
		c.startWithDifferentSeeds(names, 1)
		_, err := c.startWith(func(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
			ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			return grapevine.Start(ctx, cfg)
		}, withValueLimit(names[0], 256), names[:19]...).Wait(time.Minute)
		if want := "raise Limits.Value (256)"; !strings.Contains(fmt.Sprint(err), want) {
			s.Errorf("Start() = %v, want an error that contains %q", err, want)
		}
	})
}

// The descriptor of the last node fits in its Limits.Value, but leaves no room even for a checksum.
func TestNodeWithoutRoomForItsSeeds(t *testing.T) {
	name := strings.Repeat("c", 40) // so that the limit allows the descriptor of b
	withID := func(limit int) grapevine.Config {
		return grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.NodeID, c.Limits.Value = 7, limit }}
	}
	for first, want := range map[string]int{"holder": 0, name: 2} {
		wantReady(t, "the seed of b is "+first, want, func(c *newCluster) {
			alone := c.start(withID(0))
			descriptor, err := c.await(alone).GetInfo(gossip.MakeNodeIDKey(7))
			nodetest.Must(c, err)
			alone.Stop()
			c.ready.Store(0)

			c.start(named("b"), first)
			c.start(withID(len(descriptor)+4), "b")
		})
	}
}

// watchLists returns a value for Config.Setup that reports the list of seeds in each descriptor whose key matches pattern.
func watchLists(pattern string, report func(length int)) func(*grapevine.Node) error {
	return func(n *grapevine.Node) error {
		_, err := n.RegisterCallback(pattern, func(_ string, value []byte) {
			var d gossippb.NodeDescriptor
			if d.UnmarshalVT(value) == nil {
				report(len(d.GetHubs()))
			}
		})
		return err
	}
}

// Equal lists must not be named in full, because n nodes would hold n² IDs each.
func TestEqualListsAreNamedByChecksum(t *testing.T) {
	const size = 12
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c, seeds := &newCluster{site: newSite(s, time.Millisecond)}, numbered(size)
		var longest atomic.Int64
		watch := watchLists("^"+gossip.KeyNodeIDPrefix+":", func(length int) { longest.Store(max(longest.Load(), int64(length))) })
		c.start(grapevine.Config{Name: seeds[0], Setup: watch}, seeds...)
		for _, name := range seeds[1:] {
			c.start(named(name), seeds...)
		}
		c.wantReady(size)
		s.RunFor(5 * time.Second)
		if got := longest.Load(); got != 1 {
			s.Errorf("the longest list in a descriptor has %d IDs, want 1", got)
		}
	})
}

// The node "slow" names its seeds when a peer asks. A node with another ID then replaces its seed b, long before its next check.
func TestNodeWithLongPingIntervalUpdatesItsList(t *testing.T) {
	wantReady(t, "b is replaced", 3, func(c *newCluster) {
		b := c.start(grapevine.Config{Name: "b", Configure: func(c *gossip.Config) { c.NodeID = 7 }}, "holder")
		c.start(grapevine.Config{Name: "slow", Configure: func(c *gossip.Config) { c.Timers.Ping = 10 * time.Minute }}, "b", "c")
		c.start(named("c"), "slow")
		if _, err := b.Wait(90 * time.Second); err == nil {
			c.Error("b is ready without the holder")
		}
		b.Stop()
		c.RunFor(10 * time.Second)
		c.start(named("b"), "c")
	})
}

// The node "slow" gains a seed after its last peer has stopped asking it for pings. A distant node could still act on its list.
func TestNodeWithLongPingIntervalWithdrawsItsList(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := &newCluster{site: newSite(s, time.Millisecond)}
		var hasList []bool
		watch := watchLists("^"+gossip.MakeNodeIDKey(7)+"$", func(length int) { hasList = append(hasList, length > 0) })
		c.start(grapevine.Config{Name: "b", Setup: watch}, "holder")
		seeds := c.addrs("b", "holder")
		growing := resolver.Func(func(context.Context) ([]transport.Addr, error) {
			if s.Now() < time.Minute {
				return seeds[:1], nil
			}
			return seeds, nil
		})
		c.start(grapevine.Config{Name: "slow", Resolvers: []resolver.Resolver{growing}, Configure: func(c *gossip.Config) {
			c.NodeID, c.Timers.Ping = 7, 10*time.Minute
		}})
		asker := c.start(named("c"), "slow")
		s.RunFor(30 * time.Second)
		asker.Crash()
		s.RunFor(3 * time.Minute)
		if got, want := slices.Compact(hasList), []bool{false, true, false}; !slices.Equal(got, want) {
			s.Errorf("the descriptors have a list: %v, want %v", got, want)
		}
	})
}
