package defaultstest

import (
	"cmp"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// run starts a node from gossip.New, and counts it once it is ready.
func (c *newCluster) run(t *testing.T, cfg gossip.Config, seeds ...string) {
	cfg.ClusterID, cfg.Transport, cfg.Logger = "demo", hostTransport{c.net.Listen(cmp.Or(cfg.Name, "leaf"))}, slog.New(slog.DiscardHandler)
	for _, seed := range seeds {
		cfg.Resolvers = append(cfg.Resolvers, resolver.Static(transport.MakeAddr("lan", seed)))
	}
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.tasks.Go(func() { g.Run(c.ctx) })
	c.tasks.Go(func() {
		if g.WaitReady(c.ctx) == nil {
			c.ready.Add(1)
		}
	})
}

func TestChainWaitsForNodesFromNew(t *testing.T) {
	for name, script := range map[string]func(*testing.T, *newCluster){
		"first": func(t *testing.T, c *newCluster) {
			c.run(t, gossip.Config{Name: "b"}, "holder")
			c.start(grapevine.Config{Name: "c"}, "b")
		},
		"last": func(t *testing.T, c *newCluster) {
			c.start(grapevine.Config{Name: "b"}, "holder")
			c.run(t, gossip.Config{Name: "c"}, "b")
		},
		"leaf": func(t *testing.T, c *newCluster) {
			c.start(grapevine.Config{Name: "b"}, "holder")
			c.run(t, gossip.Config{}, "b")
		},
		"dial-only": func(t *testing.T, c *newCluster) {
			c.start(grapevine.Config{Name: "b"}, "holder")
			c.run(t, gossip.Config{Name: "c", DialOnly: true}, "b")
		},
	} {
		if ready := countReady(t, func(c *newCluster) { script(t, c) }); ready != 0 {
			t.Errorf("%s: %d nodes are ready without the holder", name, ready)
		}
	}
}

func withValueLimit(name string, limit int) grapevine.Config {
	return grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.Limits.Value = limit }}
}

func TestChainWaitsWithSmallValues(t *testing.T) {
	for _, first := range []string{"holder", "c"} {
		ready := countReady(t, func(c *newCluster) {
			c.start(withValueLimit("b", 256), first)
			c.start(withValueLimit("c", 256), "b")
		})
		if want := map[string]int64{"c": 2}[first]; ready != want {
			t.Errorf("the seed of b is %s: %d nodes are ready, want %d", first, ready, want)
		}
	}
}

// The last of the hub's many seeds waits for the holder.
func TestChainWaitsBehindManySeeds(t *testing.T) {
	for _, isAbsent := range []bool{true, false} {
		const size = 34
		ready := countReady(t, func(c *newCluster) {
			var seeds []string
			for i := range size {
				name, own := fmt.Sprint("n", i), []string{"hub"}
				if i == size-1 && isAbsent {
					own = append(own, "holder")
				}
				c.start(grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.NodeID = gossip.NodeID(i + 1) }}, own...)
				seeds = append(seeds, name)
			}
			c.start(grapevine.Config{Name: "hub"}, seeds...)
		})
		if want := map[bool]int64{false: size + 1}[isAbsent]; ready != want {
			t.Errorf("a holder is absent (%v): %d nodes are ready, want %d", isAbsent, ready, want)
		}
	}
}

// When a waiting seed crashes, the nodes that learn of it first must not act before the hub has withdrawn its list.
func TestChainWaitsAlthoughUnnamedSeedCrashes(t *testing.T) {
	for i := range 8 {
		ready := countReady(t, func(c *newCluster) {
			seeds := []string{"waiting"}
			c.start(grapevine.Config{Name: "waiting"}, "holder")
			for j := range 6 {
				seeds = append(seeds, fmt.Sprint("n", j))
				c.start(grapevine.Config{Name: seeds[j+1]}, "hub")
				time.Sleep(70 * time.Millisecond)
			}
			c.start(withValueLimit("hub", 100), seeds...)
			time.Sleep(20*time.Second + time.Duration(i)*130*time.Millisecond)
			c.net.Crash(addr("waiting"))
		})
		if ready != 0 {
			t.Errorf("run %d: %d nodes are ready without the holder", i, ready)
		}
	}
}

func TestNewClusterIsReadyAlthoughListsExceedOneLimit(t *testing.T) {
	const size = 12
	ready := countReady(t, func(c *newCluster) {
		var seeds []string
		for i := range size {
			seeds = append(seeds, fmt.Sprint("n", i))
		}
		c.start(withValueLimit(seeds[0], 128), seeds...)
		for _, name := range seeds[1:] {
			c.start(grapevine.Config{Name: name}, seeds...)
		}
	})
	if ready != size {
		t.Errorf("%d of %d nodes are ready", ready, size)
	}
}

func TestListsOfSeedsAreNoMemberEvents(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		watch := func(n *grapevine.Node) error {
			events := n.WatchMembers(c.ctx)
			c.tasks.Go(func() {
				for e := range events {
					if e.Kind == members.Updated && c.ctx.Err() == nil {
						t.Errorf("%v, although the application has changed nothing", e)
					}
				}
			})
			return nil
		}
		c.start(grapevine.Config{Name: "b", Setup: watch}, "a")
		c.start(grapevine.Config{Name: "c"}, "b")
		time.Sleep(10 * time.Second)
		c.start(grapevine.Config{Name: "a"}, "c")
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready", ready)
	}
}
