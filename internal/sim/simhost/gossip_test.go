package simhost_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/resolver"
)

// cluster runs a gossip node on each host. It does not use gossiptest.Run, which is built on the World that these tests check.
type cluster struct {
	w     *simhost.World
	nodes []*gossip.Gossip
	t     *testing.T
}

func (c *cluster) start(i int) {
	ready := make(chan struct{})
	run := c.w.Host(i).Start(func(r *simhost.Run) error {
		g, err := gossip.New(gossip.Config{
			ClusterID: "test", NodeID: gossip.NodeID(i + 1), Transport: r.Transport(), Clock: r.Clock(), Store: r.Store(),
			Resolvers: []resolver.Resolver{r.Resolver()}, Seed: uint64(100*i + r.Number()), Interval: 10 * ms,
		})
		if err != nil {
			return err
		}
		c.nodes[i] = g
		close(ready)
		return g.Run(r.Context())
	})
	select {
	case <-ready:
	case <-run.Done(): // crashed before it began
	}
}

func (c *cluster) Crash(host int, k fault.Kind) {
	if r := c.w.Host(host).Run(); r != nil {
		r.Crash(simhost.IsSilent(k))
	}
	if k == fault.Wipe {
		c.w.Host(host).Wipe()
	}
}

func (c *cluster) Start(host int) { c.start(host) }

func (c *cluster) stop() {
	for i := range c.nodes {
		if r := c.w.Host(i).Run(); r != nil {
			r.End()
			<-r.Done()
			if _, err := r.Ended(); err != nil {
				c.t.Errorf("n%d: %v", i, err)
			}
			r.Halt()
		}
	}
}

// network returns a test function that runs n nodes with updates, faults and crashes, and stops
// them.
func network(t *testing.T, n int, seed uint64, span time.Duration) func(w *simhost.World) {
	return func(w *simhost.World) {
		c := &cluster{w: w, nodes: make([]*gossip.Gossip, n), t: t}
		for i := range n {
			c.start(i)
		}
		for _, f := range (fault.Chaos{Count: 12, Within: span * 2 / 3, Min: span / 60, Max: span / 5}).Schedule(n, seed) {
			w.Schedule(f, c)
		}
		for i := range 10 {
			w.After(time.Duration(i)*span/15, func() {
				c.nodes[i%n].AddInfo(fmt.Sprint("k", i), []byte("v"), 0)
			})
		}
		w.Sleep(span - w.Now())
		c.stop()
	}
}

// TestReplay checks that a seed gives the same run on one and two processors. "make kit ONLY=replays" compares the
// traces that it prints with and without the race detector. GRAPEVINE_FULL=1 adds larger networks.
func TestReplay(t *testing.T) {
	type size struct {
		nodes, runs, races int // races is the number of runs under -race or -short
		span               time.Duration
	}
	sizes := []size{{5, 50, 5, 30 * time.Second}}
	if os.Getenv("GRAPEVINE_FULL") == "1" {
		sizes = []size{{5, 100, 20, 30 * time.Second}, {50, 100, 4, 10 * time.Second}, {200, 100, 2, 2 * time.Second}}
	}
	for _, z := range sizes {
		if race.Enabled || testing.Short() {
			z.runs = z.races
		}
		var logs [2]*simhost.Log
		for seed := range uint64(len(logs)) { // without and with Options.Explore
			log := repeats(t, z.runs, z.nodes, seed, network(t, z.nodes, seed, z.span))
			t.Logf("%d nodes, seed %d, %d steps, trace %016x: %d runs", z.nodes, seed, log.Len(), log.Hash(), z.runs)
			logs[seed] = log
		}
		if logs[0].Hash() == logs[1].Hash() || logs[0].Diff(logs[1]) == "" {
			t.Error("two seeds give the same run")
		}
	}
}
