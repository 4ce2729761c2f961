package defaultstest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
)

func TestChainWaitsAlthoughItsFirstNodeLeaves(t *testing.T) {
	for i := range 40 {
		offset := time.Duration(i) * 27 * time.Millisecond
		ready := countReady(t, func(c *newCluster) {
			ctx, stop := context.WithCancel(c.ctx)
			c.tasks.Go(func() {
				cfg := grapevine.Config{Name: "b", Cluster: "demo", Seeds: []string{"lan:holder"}}
				cfg.Transport, cfg.Logger = hostTransport{c.net.Listen("b")}, slog.New(slog.DiscardHandler)
				if node, err := grapevine.Start(ctx, cfg); err == nil {
					c.ready.Add(1)
					node.Close()
				}
			})
			c.start(grapevine.Config{Name: "c"}, "b")
			time.Sleep(230 * time.Millisecond)
			c.start(grapevine.Config{Name: "d"}, "c")
			time.Sleep(20*time.Second + offset)
			stop()
		})
		if ready != 0 {
			t.Errorf("offset %v: %d nodes are ready without the holder", offset, ready)
		}
	}
}

// A resettingTransport closes each link that it has dialed after ten seconds, as a proxy may.
type resettingTransport struct{ hostTransport }

func (t resettingTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	link, err := t.hostTransport.Dial(ctx, to)
	if err == nil {
		time.AfterFunc(10*time.Second, func() { link.Close() })
	}
	return link, err
}

func TestNewClusterIsReadyAlthoughItsLinksKeepBreaking(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		start := func(name string) {
			cfg := grapevine.Config{Name: name, Cluster: "demo", Seeds: []string{"lan:h1", "lan:h2", "lan:h3"}}
			cfg.Transport, cfg.Logger = resettingTransport{hostTransport{c.net.Listen(name)}}, slog.New(slog.DiscardHandler)
			c.tasks.Go(func() {
				if node, err := grapevine.Start(c.ctx, cfg); err == nil {
					c.ready.Add(1)
					<-c.ctx.Done()
					node.Close()
				} else {
					t.Log(err)
				}
			})
		}
		start("h1")
		start("h2")
		time.Sleep(25 * time.Second)
		start("h3")
		time.Sleep(2 * time.Minute)
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready, although all seeds are running", ready)
	}
}

func TestStrictNodesWaitForTheSeedsOfTheirSeeds(t *testing.T) {
	for _, isStrict := range [][2]bool{{true, true}, {true, false}, {false, true}} {
		ready := countReady(t, func(c *newCluster) {
			c.start(grapevine.Config{Name: "b", WaitReady: isStrict[0]}, "holder")
			c.start(grapevine.Config{Name: "c", WaitReady: isStrict[1]}, "b")
		})
		if ready != 0 {
			t.Errorf("WaitReady %v: %d nodes are ready without the holder", isStrict, ready)
		}
	}
}

func TestHubsDoNotWaitForMemberThatIsNoSeed(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		c.start(grapevine.Config{Name: "worker"}, "h1", "balancer")
		c.start(grapevine.Config{Name: "h1"}, "h1", "h2")
		time.Sleep(10 * time.Second)
		c.start(grapevine.Config{Name: "h2"}, "h1", "h2")
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready", ready)
	}
}

// TestRandomSeedGraphs starts empty nodes whose seeds are random, and then crashes or cuts off some of them. If the seeds of every
// node lead to the absent holder, no node may become ready. Otherwise, and without a fault, all of them must.
func TestRandomSeedGraphs(t *testing.T) {
	graphs := uint64(200)
	if testing.Short() {
		graphs = 20
	}
	for seed := range graphs {
		r := newRand(seed)
		size := 2 + r.IntN(8)
		seeds := map[string][]string{}
		for i := range size {
			name := fmt.Sprint("n", i)
			seeds[name] = []string{fmt.Sprint("n", r.IntN(max(i, 1)))} // the graph is connected
			for oneIn(r, 2) {
				seeds[name] = append(seeds[name], fmt.Sprint("n", r.IntN(size)))
			}
		}
		for oneIn(r, 2) {
			name := fmt.Sprint("n", r.IntN(size)/(1+r.IntN(size)))
			seeds[name] = append(seeds[name], "holder")
		}
		names := slices.Sorted(maps.Keys(seeds))
		mustWait := !slices.ContainsFunc(names, func(name string) bool { return !leadsTo(seeds, name, "holder") })

		ready := countReady(t, func(c *newCluster) {
			for _, i := range r.Perm(size) {
				c.start(grapevine.Config{Name: names[i], WaitReady: oneIn(r, 4)}, seeds[names[i]]...)
				time.Sleep(time.Duration(r.Int64N(int64(2 * time.Second))))
			}
			for mustWait && !oneIn(r, 4) {
				time.Sleep(time.Duration(r.Int64N(int64(12 * time.Second))))
				pick(r, c.net.Crash, c.net.Silence)(addr(pick(r, names...)))
			}
		})
		if mustWait && ready != 0 || !mustWait && ready != int64(size) {
			t.Errorf("seed %d: %d of %d nodes are ready, with the seeds %v", seed, ready, size, seeds)
		}
	}
}

// leadsTo reports whether a path of seeds goes from one node to another.
func leadsTo(seeds map[string][]string, from, to string) bool {
	reached := []string{from}
	for i := 0; i < len(reached); i++ {
		for _, seed := range seeds[reached[i]] {
			if !slices.Contains(reached, seed) {
				reached = append(reached, seed)
			}
		}
	}
	return slices.Contains(reached, to)
}
