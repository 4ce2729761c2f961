package defaultstest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// All seeds run, and every answer is right. But every third lookup fails, or returns nothing.
func TestNewClusterWithFailingLookups(t *testing.T) {
	const size = 12
	for _, failure := range sample(1, errors.New("SERVFAIL"), nil) {
		wantReady(t, fmt.Sprint("error ", failure), size, func(c *newCluster) {
			all := c.addrs(numbered(size)...)
			for i, name := range numbered(size) {
				var lookups atomic.Int64
				c.start(grapevine.Config{Name: name, Resolvers: []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
					if (int(lookups.Add(1))+i)%3 == 0 {
						return nil, failure
					}
					return all, nil
				})}})
			}
		})
	}
}

// The seed waits for the holder of the data, which is cut off.
func TestSeedsThatCannotNameTheirOwn(t *testing.T) {
	wantReady(t, "leaf as a seed", 0, func(c *newCluster) {
		c.countBare("", false, "holder", "c")
		c.start(named("c"), "leaf")
	})
	wantReady(t, "leaf that does not dial c", 0, func(c *newCluster) {
		c.countBare("", false, "holder")
		c.start(named("c"), "leaf")
	})
	wantReady(t, "leaf as one of the seeds", 0, func(c *newCluster) {
		c.countBare("", false, "holder", "c")
		c.start(named("c"), "leaf", "d")
		c.start(named("d"), "c")
	})
	wantReady(t, "dial-only as a seed", 0, func(c *newCluster) {
		c.start(grapevine.Config{Name: "d", DialOnly: true}, "holder", "c")
		c.start(named("c"), "d")
	})
}

// slowStatic returns a resolver that takes d to list the named machines.
func (c *newCluster) slowStatic(d time.Duration, names ...string) []resolver.Resolver {
	addrs := c.addrs(names...)
	return []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
		time.Sleep(d)
		return addrs, nil
	})}
}

// The new resolver is slow, and still lists the holder.
func TestNewResolverOfWaitingSeed(t *testing.T) {
	for _, delay := range sample(1, 3*time.Second, 0) {
		wantReady(t, fmt.Sprint("delay ", delay), 0, func(c *newCluster) {
			g := c.startBare("b", false, c.static("holder"))
			c.start(named("c"), "b")
			c.RunFor(20 * time.Second)
			g.SetResolvers(c.slowStatic(delay, "holder"))
		})
	}
}

// Each node passes the same, correct list to SetResolvers every second.
func TestNewClusterWithRepeatedSetResolvers(t *testing.T) {
	type row struct {
		size  int
		delay time.Duration
	}
	for _, tt := range sample(1, row{3, 300 * time.Millisecond}, row{12, 100 * time.Millisecond}) {
		wantReady(t, fmt.Sprint(tt.size, " nodes"), tt.size, func(c *newCluster) {
			names := numbered(tt.size)
			for i := 0; c.countReady() < tt.size && c.Now() < 2*time.Minute; i++ {
				if list := c.slowStatic(tt.delay, names...); i < tt.size {
					c.bare = append(c.bare, c.startBare(names[i], false, list...))
				} else {
					c.bare[i%tt.size].SetResolvers(list)
				}
				c.RunFor(time.Second / time.Duration(tt.size))
			}
			if got := c.countReady(); got != tt.size {
				c.Errorf("only %d nodes are ready while the calls go on: %v", got, c.bare[tt.size-1].CheckReady())
			}
		})
	}
}

// The leaf takes an ID after 20 seconds.
func TestSeedThatTakesAnIDLater(t *testing.T) {
	for _, tt := range []struct {
		seeds []string
		want  int
	}{{[]string{"a"}, 2}, {[]string{"a", "holder"}, 0}} {
		wantReady(t, fmt.Sprint("its seeds are ", tt.seeds), tt.want, func(c *newCluster) {
			g := c.startBare("", false, c.static(tt.seeds...))
			c.start(named("a"), "leaf", "b")
			c.start(named("b"), "leaf", "a")
			c.RunFor(20 * time.Second)
			address := &gossippb.UnresolvedAddr{Network: "tcp", Address: c.address("leaf")}
			nodetest.Must(c, g.SetNodeDescriptor(&gossip.NodeDescriptor{NodeId: 7, Address: address}))
		})
	}
}

// startHolder starts the node "holder" with the key "k". It returns a store without entries, whose only peer is the holder.
func (c *newCluster) startHolder() storage.Store {
	nodetest.Must(c, c.await(c.start(named("holder"))).Put(c.Context(), "k", []byte("v"), nil))
	disk := new(storage.Memory)
	old := c.start(grapevine.Config{Name: "old-b", Store: disk, Persist: []string{"-"}}, "holder")
	c.await(old)
	c.RunFor(10 * time.Second)
	old.Stop()
	c.ready.Store(0)
	return disk
}

// withUnreadablePeers returns a wrapper of disk that cannot read the stored peers for the given time.
func (c *newCluster) withUnreadablePeers(disk storage.Store, d time.Duration) storage.Store {
	end := c.Now() + d
	return &gossipfake.Store{Base: disk, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		if key == "gossip.peers" && c.Now() < end {
			return nil, errors.New("disk busy")
		}
		return disk.Get(ctx, key)
	}}
}

// startWithKey is a startFunc that requires the key of the holder at the moment at which the node is ready.
func (c *newCluster) startWithKey(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
	n, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if _, err := n.GetInfo("k"); err != nil {
		c.Errorf("%s is ready and empty", cfg.Name)
	}
	return n, nil
}

// The holder runs and is reachable. Only the stored peers of b lead to it, and b cannot read them for 20 seconds.
func TestSeedWithUnreadPeers(t *testing.T) {
	for _, kind := range sample(1, "c is new and waits for d", "c has run before", "c is strict", "c is new") {
		for _, unreadable := range sample(1, 20*time.Second, 0) {
			seedsOfC := []string{"b"}
			if kind == "c is new and waits for d" {
				seedsOfC = append(seedsOfC, "d")
			}
			wantReady(t, fmt.Sprint(kind, ", unreadable for ", unreadable), 1+len(seedsOfC), func(c *newCluster) {
				disk := c.startHolder()
				cfgC := grapevine.Config{Name: "c", WaitReady: kind == "c is strict"}
				if kind == "c has run before" {
					cfgC.Store, cfgC.Persist = new(storage.Memory), []string{"-"}
					old := c.start(grapevine.Config{Name: "old-c", Store: cfgC.Store, Persist: cfgC.Persist})
					c.await(old)
					old.Stop()
					c.ready.Store(0)
				}
				c.RunFor(10 * time.Second)
				c.startWith(c.startWithKey, grapevine.Config{Name: "b", Store: c.withUnreadablePeers(disk, unreadable)}, "c")
				c.startWith(c.startWithKey, cfgC, seedsOfC...)
				if len(seedsOfC) > 1 {
					c.RunFor(10 * time.Second)
					c.startWith(c.startWithKey, named("d"), "c")
				}
			})
		}
	}
}

// The leaf is on the machine of a, and starts after a has dialed it. It then waits for the holder.
func TestLeafSeedThatWasVacant(t *testing.T) {
	wantReady(t, "on loopback", 0, func(c *newCluster) {
		c.isLoopback = true
		c.start(grapevine.Config{Name: "b", WaitReady: true}, "a", "d")
		c.RunFor(time.Second)
		c.start(named("a"), "leaf", "b")
		c.RunFor(10 * time.Second)
		c.startBare("", false, c.static("a", "holder"))
		c.RunFor(20 * time.Second)
		c.start(named("d"), "b")
	})
}
