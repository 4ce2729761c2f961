package defaultstest

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// A newCluster is a set of empty nodes, each on a machine of its own. The seed "holder" never answers.
type newCluster struct {
	ctx   context.Context
	net   *memnet.Network
	tasks sync.WaitGroup
	ready atomic.Int64
}

// countReady runs script, and returns the number of nodes that are ready a minute later.
func countReady(t *testing.T, script func(c *newCluster)) (ready int64) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := &newCluster{ctx: ctx, net: memnet.New(nil, &memnet.Options{Latency: time.Millisecond})}
		script(c)
		time.Sleep(time.Minute)
		ready = c.ready.Load()
		cancel()
		c.tasks.Wait()
	})
	return ready
}

// configure returns cfg for a node on the cluster's network, with the named nodes as seeds.
func (c *newCluster) configure(cfg grapevine.Config, seeds ...string) grapevine.Config {
	cfg.Cluster, cfg.Transport, cfg.Logger = "demo", hostTransport{c.net.Listen(cfg.Name)}, slog.New(slog.DiscardHandler)
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, "lan:"+seed)
	}
	return cfg
}

func (c *newCluster) start(cfg grapevine.Config, seeds ...string) {
	cfg = c.configure(cfg, seeds...)
	c.tasks.Go(func() {
		if node, err := grapevine.Start(c.ctx, cfg); err == nil {
			c.ready.Add(1)
			<-c.ctx.Done()
			node.Close()
		}
	})
}

func TestChainWaitsAlthoughItsFirstNodeCrashes(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		c.start(grapevine.Config{Name: "b"}, "holder")
		c.start(grapevine.Config{Name: "c"}, "b")
		c.start(grapevine.Config{Name: "d"}, "c")
		time.Sleep(20 * time.Second)
		c.net.Crash(addr("b"))
	})
	if ready != 0 {
		t.Errorf("%d nodes are ready without the holder", ready)
	}
}

// Dial-only peers must not make a node think that it has heard from every member.
func TestChainWaitsWhileDialOnlyNodesJoin(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		const hubs = 12
		c.start(grapevine.Config{Name: "n0"}, "holder")
		for i := 1; i < hubs; i++ {
			c.start(grapevine.Config{Name: fmt.Sprint("n", i)}, fmt.Sprint("n", i-1))
		}
		for i := range 2 * hubs {
			time.Sleep(time.Second)
			c.start(grapevine.Config{Name: fmt.Sprint("d", i), DialOnly: true}, fmt.Sprint("n", hubs-1))
		}
	})
	if ready != 0 {
		t.Errorf("%d nodes are ready without the holder", ready)
	}
}

// The address of a load balancer is never that of a member, so a client that uses one has a missing seed for good.
func TestHubsDoNotWaitForTheSeedOfDialOnlyNode(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		c.start(grapevine.Config{Name: "client", DialOnly: true}, "h1", "balancer")
		c.start(grapevine.Config{Name: "h1"}, "h1", "h2")
		time.Sleep(10 * time.Second)
		c.start(grapevine.Config{Name: "h2"}, "h1", "h2")
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready", ready)
	}
}
