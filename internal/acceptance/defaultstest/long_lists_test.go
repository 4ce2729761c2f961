package defaultstest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// numbered returns the names n0, n1 and so on.
func numbered(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("n", i))
	}
	return names
}

// The hub has many seeds, one of which waits for the holder. The other nodes lose both, in either order.
func TestChainWaitsAlthoughHubAndWaitingSeedAreLost(t *testing.T) {
	hub, waiting := []transport.Addr{addr("hub")}, []transport.Addr{addr("waiting")}
	for name, fault := range map[string]func(c *newCluster){
		"the seed is cut off first": func(c *newCluster) {
			c.net.Partition(waiting)
			time.Sleep(4 * time.Second)
			c.net.Partition(waiting, hub)
		},
		"the seed crashes while the hub is cut off": func(c *newCluster) {
			c.net.Partition(hub)
			c.net.Crash(addr("waiting"))
		},
	} {
		for _, limit := range []int{0, 256} {
			ready := countReady(t, func(c *newCluster) {
				c.start(grapevine.Config{Name: "waiting"}, "hub", "holder")
				for _, name := range numbered(32) {
					c.start(grapevine.Config{Name: name}, "hub")
				}
				c.start(withValueLimit("hub", limit), append(numbered(32), "waiting")...)
				time.Sleep(20 * time.Second)
				fault(c)
			})
			if ready != 0 {
				t.Errorf("%s, Limits.Value %d: %d nodes are ready without the holder", name, limit, ready)
			}
		}
	}
}

// The address of a load balancer is never that of a member, so the worker has a missing seed for good.
func TestManySeedsDoNotWaitForMemberThatIsNoSeed(t *testing.T) {
	for _, tt := range []struct{ size, limit int }{{size: 33}, {size: 16, limit: 256}} {
		ready := countReady(t, func(c *newCluster) {
			c.start(withValueLimit("worker", tt.limit), "n0", "balancer")
			seeds := numbered(tt.size)
			for i, name := range seeds {
				if i == tt.size-1 {
					time.Sleep(10 * time.Second)
				}
				c.start(withValueLimit(name, tt.limit), seeds...)
			}
		})
		if ready != int64(tt.size+1) {
			t.Errorf("%+v: %d of %d nodes are ready", tt, ready, tt.size+1)
		}
	}
}

// startWithDifferentSeeds starts the nodes names[from:]. Each has all nodes but its predecessor as seeds, so no checksum is of use.
func (c *newCluster) startWithDifferentSeeds(names []string, from int) {
	for i := from; i < len(names); i++ {
		c.start(grapevine.Config{Name: names[i]}, slices.Concat(names[i:], names[:i])[:len(names)-1]...)
	}
}

func TestNewClusterWithDifferentLongListsIsReady(t *testing.T) {
	const size = 35
	if ready := countReady(t, func(c *newCluster) { c.startWithDifferentSeeds(numbered(size), 0) }); ready != size {
		t.Errorf("%d of %d nodes are ready", ready, size)
	}
}

func TestNodeThatCannotHoldTheListsNamesItsLimit(t *testing.T) {
	countReady(t, func(c *newCluster) {
		names := numbered(20)
		c.startWithDifferentSeeds(names, 1)
		ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
		defer cancel()
		node, err := grapevine.Start(ctx, c.configure(withValueLimit(names[0], 256), names[:19]...))
		if err == nil {
			node.Close()
		}
		if want := "raise Limits.Value (256)"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Start() = %v, want an error that contains %q", err, want)
		}
	})
}

// The descriptor of the last node fits in its Limits.Value, but leaves no room even for a checksum.
func TestNodeWithoutRoomForItsSeeds(t *testing.T) {
	name := strings.Repeat("c", 40) // so that the limit allows the descriptor of b
	withID := func(limit int) grapevine.Config {
		return grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.NodeID, c.Limits.Value = 7, limit }}
	}
	var size int
	countReady(t, func(c *newCluster) {
		node, err := grapevine.Start(c.ctx, c.configure(withID(0)))
		nodetest.Must(t, err)
		defer node.Close()
		descriptor, err := node.GetInfo(gossip.MakeNodeIDKey(7))
		nodetest.Must(t, err)
		size = len(descriptor)
	})
	for first, want := range map[string]int64{"holder": 0, name: 2} {
		ready := countReady(t, func(c *newCluster) {
			c.start(grapevine.Config{Name: "b"}, first)
			c.start(withID(size+4), "b")
		})
		if ready != want {
			t.Errorf("the seed of b is %s: %d nodes are ready, want %d", first, ready, want)
		}
	}
}

// Equal lists must not be named in full, because n nodes would hold n² IDs each.
func TestEqualListsAreNamedByChecksum(t *testing.T) {
	const size = 12
	named := 0
	countReady(t, func(c *newCluster) {
		seeds := numbered(size)
		count := func(n *grapevine.Node) error {
			n.RegisterCallback("^"+gossip.KeyNodeIDPrefix+":", func(_ string, value []byte) {
				var d gossippb.NodeDescriptor
				if d.UnmarshalVT(value) == nil {
					named = max(named, len(d.GetHubs()))
				}
			})
			return nil
		}
		c.start(grapevine.Config{Name: seeds[0], Setup: count}, seeds...)
		for _, name := range seeds[1:] {
			c.start(grapevine.Config{Name: name}, seeds...)
		}
	})
	if named != 1 {
		t.Errorf("the longest list in a descriptor has %d IDs, want 1", named)
	}
}

// The node "slow" names its seeds when a peer asks. A node with another ID then replaces its seed b, long before its next check.
func TestNodeWithLongPingIntervalUpdatesItsList(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		ctx, stop := context.WithCancel(c.ctx)
		cfg := c.configure(grapevine.Config{Name: "b", Configure: func(c *gossip.Config) { c.NodeID = 7 }}, "holder")
		c.tasks.Go(func() {
			if node, err := grapevine.Start(ctx, cfg); err == nil {
				t.Error("b is ready without the holder")
				node.Close()
			}
		})
		c.start(grapevine.Config{Name: "slow", Configure: func(c *gossip.Config) { c.Timers.Ping = 10 * time.Minute }}, "b", "c")
		c.start(grapevine.Config{Name: "c"}, "slow")
		time.Sleep(90 * time.Second)
		stop()
		time.Sleep(10 * time.Second)
		c.start(grapevine.Config{Name: "b"}, "c")
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready", ready)
	}
}

// The node "slow" gains a seed after its last peer has stopped asking it for pings. A distant node could still act on its list.
func TestNodeWithLongPingIntervalWithdrawsItsList(t *testing.T) {
	var hasList []bool
	countReady(t, func(c *newCluster) {
		watch := func(n *grapevine.Node) error {
			n.RegisterCallback("^"+gossip.MakeNodeIDKey(7)+"$", func(_ string, value []byte) {
				var d gossippb.NodeDescriptor
				if d.UnmarshalVT(value) == nil && c.ctx.Err() == nil {
					hasList = append(hasList, len(d.GetHubs()) > 0)
				}
			})
			return nil
		}
		c.start(grapevine.Config{Name: "b", Setup: watch}, "holder")
		growsAt := time.Now().Add(time.Minute)
		growing := resolver.Func(func(context.Context) ([]transport.Addr, error) {
			if time.Now().Before(growsAt) {
				return []transport.Addr{transport.MakeAddr("lan", "b")}, nil
			}
			return []transport.Addr{transport.MakeAddr("lan", "b"), transport.MakeAddr("lan", "holder")}, nil
		})
		c.start(grapevine.Config{Name: "slow", Resolvers: []resolver.Resolver{growing}, Configure: func(c *gossip.Config) {
			c.NodeID, c.Timers.Ping = 7, 10*time.Minute
		}})
		c.start(grapevine.Config{Name: "c"}, "slow")
		time.Sleep(30 * time.Second)
		c.net.Crash(addr("c"))
		time.Sleep(2 * time.Minute)
	})
	if got, want := slices.Compact(hasList), []bool{false, true, false}; !slices.Equal(got, want) {
		t.Errorf("the descriptors have a list: %v, want %v", got, want)
	}
}
