package defaultstest

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

func lan(names ...string) (addrs []transport.Addr) {
	for _, n := range names {
		addrs = append(addrs, transport.MakeAddr("lan", n))
	}
	return addrs
}

// startWithDNS starts a node whose resolver calls answer.
func (c *newCluster) startWithDNS(name string, answer func() ([]string, error)) {
	var mu sync.Mutex
	r := resolver.Func(func(context.Context) ([]transport.Addr, error) {
		mu.Lock()
		defer mu.Unlock()
		names, err := answer()
		return lan(names...), err
	})
	c.start(grapevine.Config{Name: name, Resolvers: []resolver.Resolver{r}})
}

// All seeds run, and every answer is right. But some lookups fail, or return nothing.
func TestNewClusterWithFailingLookups(t *testing.T) {
	for _, tt := range []struct {
		size, oneIn int
		err         error
	}{{12, 3, errors.New("SERVFAIL")}, {12, 3, nil}} {
		names := numbered(tt.size)
		var took time.Duration
		ready := countReady(t, func(c *newCluster) {
			for i, name := range names {
				lookups := i
				c.startWithDNS(name, func() ([]string, error) {
					if lookups++; lookups%tt.oneIn == 0 {
						return nil, tt.err
					}
					return names, nil
				})
			}
			for ; c.ready.Load() < int64(tt.size) && took < 30*time.Second; took += time.Second {
				time.Sleep(time.Second)
			}
		})
		if ready != int64(tt.size) {
			t.Errorf("%+v: only %d nodes are ready after %v", tt, ready, took)
		}
	}
}

// The seed waits for the holder of the data, which is cut off.
func TestSeedsThatCannotNameTheirOwn(t *testing.T) {
	for name, script := range map[string]func(c *newCluster){
		"leaf as a seed": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "leaf")
		},
		"leaf that does not dial c": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder")
			c.start(grapevine.Config{Name: "c"}, "leaf")
		},
		"leaf as one of the seeds": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "leaf", "d")
			c.start(grapevine.Config{Name: "d"}, "c")
		},
		"dial-only as a seed": func(c *newCluster) {
			c.start(grapevine.Config{Name: "d", DialOnly: true}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "d")
		},
	} {
		if ready := countReady(t, script); ready != 0 {
			t.Errorf("%s: %d nodes are ready without the holder", name, ready)
		}
	}
}

// The new resolver is slow, and still lists the holder.
func TestNewResolverOfWaitingSeed(t *testing.T) {
	for _, delay := range []time.Duration{0, 3 * time.Second} {
		ready := countReady(t, func(c *newCluster) {
			g, err := gossip.New(gossip.Config{Name: "b", ClusterID: "demo", Transport: hostTransport{c.net.Listen("b")},
				Logger: slog.New(slog.DiscardHandler), Resolvers: []resolver.Resolver{resolver.Static(lan("holder")...)}})
			if err != nil {
				t.Fatal(err)
			}
			c.tasks.Go(func() { g.Run(c.ctx) })
			c.start(grapevine.Config{Name: "c"}, "b")
			time.Sleep(20 * time.Second)
			g.SetResolvers([]resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
				time.Sleep(delay)
				return lan("holder"), nil
			})})
		})
		if ready != 0 {
			t.Errorf("delay %v: %d nodes are ready without the holder", delay, ready)
		}
	}
}

// Each node passes the same, correct list to SetResolvers at intervals.
func TestNewClusterWithRepeatedSetResolvers(t *testing.T) {
	for _, tt := range []struct {
		size         int
		every, delay time.Duration
	}{{3, time.Second, 300 * time.Millisecond}, {12, time.Second, 100 * time.Millisecond}} {
		names := numbered(tt.size)
		var took time.Duration
		var why error
		ready := countReady(t, func(c *newCluster) {
			var last *gossip.Gossip
			for _, name := range names {
				list := func() []resolver.Resolver {
					return []resolver.Resolver{slowStatic(tt.delay, names)}
				}
				g, err := gossip.New(gossip.Config{Name: name, ClusterID: "demo", Transport: hostTransport{c.net.Listen(name)},
					Logger: slog.New(slog.DiscardHandler), Resolvers: list()})
				if err != nil {
					t.Fatal(err)
				}
				last = g
				c.tasks.Go(func() { g.Run(c.ctx) })
				c.tasks.Go(func() {
					if g.WaitReady(c.ctx) == nil {
						c.ready.Add(1)
					}
				})
				c.tasks.Go(func() {
					for {
						select {
						case <-c.ctx.Done():
							return
						case <-time.After(tt.every):
							g.SetResolvers(list())
						}
					}
				})
				time.Sleep(tt.every / time.Duration(tt.size))
			}
			for ; c.ready.Load() < int64(tt.size) && took < time.Minute; took += time.Second {
				time.Sleep(time.Second)
			}
			why = last.CheckReady()
		})
		if ready != int64(tt.size) {
			t.Errorf("%+v: only %d nodes are ready after %v: %v", tt, ready, took, why)
		}
	}
}

func slowStatic(d time.Duration, names []string) resolver.Resolver {
	return resolver.Func(func(context.Context) ([]transport.Addr, error) { time.Sleep(d); return lan(names...), nil })
}

// The leaf takes an ID after 20 seconds.
func TestSeedThatTakesAnIDLater(t *testing.T) {
	for _, tt := range []struct {
		seeds []string
		want  int64
	}{{[]string{"a"}, 2}, {[]string{"a", "holder"}, 0}} {
		ready := countReady(t, func(c *newCluster) {
			g, err := gossip.New(gossip.Config{ClusterID: "demo", Transport: hostTransport{c.net.Listen("leaf")},
				Logger: slog.New(slog.DiscardHandler), Resolvers: []resolver.Resolver{resolver.Static(lan(tt.seeds...)...)}})
			if err != nil {
				t.Fatal(err)
			}
			c.tasks.Go(func() { g.Run(c.ctx) })
			c.start(grapevine.Config{Name: "a"}, "leaf", "b")
			c.start(grapevine.Config{Name: "b"}, "leaf", "a")
			time.Sleep(20 * time.Second)
			if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{NodeId: 7, Address: &gossippb.UnresolvedAddr{Network: "lan", Address: "leaf"}}); err != nil {
				t.Error(err)
			}
		})
		if ready != tt.want {
			t.Errorf("%+v: %d nodes are ready", tt, ready)
		}
	}
}

// The holder runs and is reachable. Only the stored peers of b lead to it, and b cannot read them for 20 seconds.
func TestSeedWithUnreadPeers(t *testing.T) {
	for _, kind := range []string{"c has run before", "c is strict", "c is new", "c is new and waits for d"} {
		for _, unreadable := range []time.Duration{0, 20 * time.Second} {
			countReady(t, func(c *newCluster) {
				must := func(n *grapevine.Node, err error) *grapevine.Node {
					if err != nil {
						t.Fatal(err)
					}
					return n
				}
				holder := must(grapevine.Start(c.ctx, c.configure(grapevine.Config{Name: "holder"})))
				c.tasks.Go(func() { <-c.ctx.Done(); holder.Close() })
				must(nil, holder.Put(c.ctx, "k", []byte("v"), nil))
				disk, diskOfC := new(storage.Memory), new(storage.Memory)
				old := must(grapevine.Start(c.ctx, c.configure(grapevine.Config{Name: "old-b", Store: disk, Persist: []string{"-"}}, "holder")))
				time.Sleep(10 * time.Second)
				old.Close()
				cfgC := grapevine.Config{Name: "c", WaitReady: kind == "c is strict"}
				seedsOfC := []string{"b"}
				if kind == "c has run before" {
					must(grapevine.Start(c.ctx, c.configure(grapevine.Config{Name: "old-c", Store: diskOfC, Persist: []string{"-"}}))).Close()
					cfgC.Store, cfgC.Persist = diskOfC, []string{"-"}
				}
				time.Sleep(10 * time.Second)
				began := time.Now()
				store := &gossipfake.Store{Base: disk, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
					if key == "gossip.peers" && time.Since(began) < unreadable {
						return nil, errors.New("disk busy")
					}
					return disk.Get(ctx, key)
				}}
				start := func(cfg grapevine.Config, seeds ...string) {
					cfg = c.configure(cfg, seeds...)
					c.tasks.Go(func() {
						n, err := grapevine.Start(c.ctx, cfg)
						if err != nil {
							t.Errorf("%s, %v: %s: %v", kind, unreadable, cfg.Name, err)
							return
						}
						if _, err := n.GetInfo("k"); err != nil {
							t.Errorf("%s, unreadable for %v: %s is ready and empty after %v", kind, unreadable, cfg.Name, time.Since(began))
						}
						<-c.ctx.Done()
						n.Close()
					})
				}
				if kind == "c is new and waits for d" {
					seedsOfC = append(seedsOfC, "d")
				}
				start(grapevine.Config{Name: "b", Store: store}, "c")
				start(cfgC, seedsOfC...)
				if len(seedsOfC) > 1 {
					time.Sleep(10 * time.Second)
					start(grapevine.Config{Name: "d"}, "c")
				}
			})
		}
	}
}

// The leaf is on the machine of a, and starts after a has dialed it. It then waits for the holder.
func TestLeafSeedThatWasVacant(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		start := func(cfg grapevine.Config, seeds ...string) {
			cfg.Cluster, cfg.Transport, cfg.Logger, cfg.Seeds = "demo", c.net.Listen(cfg.Name), slog.New(slog.DiscardHandler), seeds
			c.tasks.Go(func() {
				if node, err := grapevine.Start(c.ctx, cfg); err == nil {
					c.ready.Add(1)
					<-c.ctx.Done()
					node.Close()
				}
			})
		}
		start(grapevine.Config{Name: "b", WaitReady: true}, "mem:a", "mem:d")
		time.Sleep(time.Second)
		start(grapevine.Config{Name: "a"}, "mem:leaf", "mem:b")
		time.Sleep(10 * time.Second)
		g, err := gossip.New(gossip.Config{ClusterID: "demo", Transport: c.net.Listen("leaf"), Logger: slog.New(slog.DiscardHandler),
			Resolvers: []resolver.Resolver{resolver.Static(addr("a"), addr("holder"))}})
		if err != nil {
			t.Fatal(err)
		}
		c.tasks.Go(func() { g.Run(c.ctx) })
		time.Sleep(20 * time.Second)
		start(grapevine.Config{Name: "d"}, "mem:b")
	})
	if ready != 0 {
		t.Errorf("%d nodes are ready without the holder", ready)
	}
}
