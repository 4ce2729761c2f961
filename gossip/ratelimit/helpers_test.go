package ratelimit_test

import (
	"context"
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

// sized returns the size of a workload with -short, by default, or with GRAPEVINE_FULL.
func sized(short, normal, full int) int {
	switch {
	case isFull():
		return full
	case testing.Short():
		return short
	}
	return normal
}

// simulate runs body with one seed. TestChaos checks that runs are reproducible.
func simulate(t *testing.T, body func(s *gossiptest.Sim)) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		s.MaxSteps(math.MaxInt)
		body(s)
	})
}

type app struct {
	*gossip.Gossip
	limiter    *ratelimit.Limiter
	isShutDown bool // by the test rather than by the simulator
}

// Run outlasts a Shutdown by the test, as a process does. The simulator would otherwise report that it has returned too early.
func (a *app) Run(ctx context.Context) error {
	err := a.Gossip.Run(ctx)
	if a.isShutDown {
		<-ctx.Done()
	}
	return err
}

// A cluster is a set of nodes that each have a limiter named "api".
type cluster struct {
	*gossiptest.Cluster[*app]
	s *gossiptest.Sim
}

// newCluster starts n nodes and lets them join. The function configure may be nil.
func newCluster(s *gossiptest.Sim, n, limit int, period time.Duration, configure func(*gossip.Config)) *cluster {
	c := gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *app {
		cfg := h.Config()
		cfg.Interval = 0
		if configure != nil {
			configure(&cfg)
		}
		g := nodetest.New(s, cfg)
		return &app{Gossip: g, limiter: newLimiter(s, g, "api", limit, period)}
	})
	s.RunFor(6 * time.Second)
	return &cluster{c, s}
}

func newLimiter(s *gossiptest.Sim, g *gossip.Gossip, name string, limit int, period time.Duration) *ratelimit.Limiter {
	l, err := ratelimit.New(g, name, limit, period)
	if err != nil {
		s.Fatal(err)
	}
	return l
}

func must(s *gossiptest.Sim, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// burst makes n simultaneous requests on each of the given nodes, and returns how many are admitted.
func (c *cluster) burst(tenant string, n int, nodes ...int) (admitted int) {
	for _, i := range nodes {
		for range n {
			if c.App(i).limiter.Allow(tenant) {
				admitted++
			}
		}
	}
	return admitted
}

func (c *cluster) all() (nodes []int) {
	for i := range c.Len() {
		nodes = append(nodes, i)
	}
	return nodes
}

func (c *cluster) bytesSent() (n int) {
	for i := range c.Len() {
		n += int(c.s.Usage(i).Bytes)
	}
	return n
}

// A load is a stream of requests of one tenant. It counts the results itself, without help from the limiter.
type load struct {
	tenant  string
	rate    float64              // requests per second
	poisson bool                 // false means evenly spaced
	node    func(second int) int // picks the node for a request; nil means at random

	offered, admitted []int // for each second
	next              float64
}

// on returns a function for load.node that picks one of the given nodes at random.
func (c *cluster) on(nodes ...int) func(int) int {
	return func(int) int { return nodes[c.s.Rand().IntN(len(nodes))] }
}

// offer sends the loads for the given number of seconds. Requests to a node that is down go to the next one. A load
// that has been offered before continues, and so do its counts.
func (c *cluster) offer(seconds int, loads ...*load) {
	fastest := 0.0
	for _, l := range loads {
		fastest = max(fastest, l.rate)
	}
	steps := int(min(max(4*fastest, 10), 100))
	for range seconds {
		for _, l := range loads {
			l.offered, l.admitted = append(l.offered, 0), append(l.admitted, 0)
		}
		for step := range steps {
			for _, l := range loads {
				second := len(l.offered) - 1
				for l.next < float64(second)+float64(step+1)/float64(steps)-1e-9 {
					c.request(l, second)
				}
			}
			c.s.RunFor(time.Second / time.Duration(steps))
		}
	}
}

func (c *cluster) request(l *load, second int) {
	i, gap := c.s.Rand().IntN(c.Len()), 1.0
	if l.node != nil {
		i = l.node(second)
	}
	if l.poisson {
		gap = c.s.Rand().ExpFloat64()
	}
	l.next += gap / l.rate
	for range c.Len() {
		if c.Up(i) {
			l.offered[second]++
			l.admitted[second] += c.burst(l.tenant, 1, i)
			return
		}
		i = (i + 1) % c.Len()
	}
}

func sum(counts []int) (n int) {
	for _, c := range counts {
		n += c
	}
	return n
}

// wantMean checks the mean number of requests that were admitted per second, from the given second on.
func (c *cluster) wantMean(l *load, from int, low, high float64) {
	c.s.Helper()
	got := float64(sum(l.admitted[from:])) / float64(len(l.admitted)-from)
	c.logf("%s: mean %.2f from second %d of %v", l.tenant, got, from, l.admitted[:min(len(l.admitted), 30)])
	if got < low || got > high {
		c.s.Errorf("%s: admitted %.2f a second from second %d on, want %v to %v: %v", l.tenant, got, from, low, high, l.admitted)
	}
}

// wantRefused checks the fraction of the requests that were refused, from the given second on.
func (c *cluster) wantRefused(l *load, from int, below float64) {
	c.s.Helper()
	got := 1 - float64(sum(l.admitted[from:]))/float64(sum(l.offered[from:]))
	c.logf("%s: refused %.2f%% from second %d", l.tenant, 100*got, from)
	if !(got < below) {
		c.s.Errorf("%s: refused %.2f%% from second %d on, want under %v%%: admitted %v of %v", l.tenant, 100*got, from, 100*below, l.admitted, l.offered)
	}
}

func (c *cluster) wantCount(what string, got, low, high int) {
	c.s.Helper()
	c.logf("%s: %d", what, got)
	if got < low || got > high {
		c.s.Errorf("%s = %d, want %d to %d", what, got, low, high)
	}
}

// logf prints a measurement under -v. Sim.Log would show it only if the test failed.
func (c *cluster) logf(format string, args ...any) {
	if testing.Verbose() {
		fmt.Printf("    "+format+"\n", args...)
	}
}
