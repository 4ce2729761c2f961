package defaultstest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/transport"
)

// offsets returns the first n multiples of step, or only one of them under -short.
func offsets(n int, step time.Duration) (all []time.Duration) {
	for i := range n {
		all = append(all, time.Duration(i)*step)
	}
	return sample(1, all...)
}

func TestChainWaitsAlthoughItsFirstNodeLeaves(t *testing.T) {
	for _, offset := range offsets(40, 27*time.Millisecond) {
		wantReady(t, fmt.Sprint("offset ", offset), 0, func(c *newCluster) {
			b := c.start(named("b"), "holder")
			c.start(named("c"), "b")
			c.RunFor(230 * time.Millisecond)
			c.start(named("d"), "c")
			c.RunFor(20*time.Second + offset)
			b.Stop()
		})
	}
}

// A dialFunc dials in place of the transport of h.
type dialFunc func(ctx context.Context, h *gossiptest.Host, to transport.Addr) (transport.Link, error)

// withDial returns a function that calls start with a transport that dials with dial.
func withDial(start startFunc, dial dialFunc) startFunc {
	return func(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
		h := cfg.Host.(*gossiptest.Host)
		cfg.Transport = &gossipfake.Transport{Base: h.Transport(), DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			return dial(ctx, h, to)
		}}
		return start(ctx, cfg)
	}
}

// Each link closes after ten seconds, as it may behind a proxy.
func TestNewClusterIsReadyAlthoughItsLinksKeepBreaking(t *testing.T) {
	start := withDial(grapevine.Start, func(ctx context.Context, h *gossiptest.Host, to transport.Addr) (transport.Link, error) {
		link, err := h.Transport().Dial(ctx, to)
		if err == nil {
			h.Clock().AfterFunc(10*time.Second, func() { link.Close() })
		}
		return link, err
	})
	wantReady(t, "three seeds", 3, func(c *newCluster) {
		seeds := []string{"h1", "h2", "h3"}
		c.startWith(start, named("h1"), seeds...)
		c.startWith(start, named("h2"), seeds...)
		c.RunFor(25 * time.Second)
		c.startWith(start, named("h3"), seeds...)
		c.RunFor(2 * time.Minute)
	})
}

func TestStrictNodesWaitForTheSeedsOfTheirSeeds(t *testing.T) {
	for _, isStrict := range sample(1, [][2]bool{{true, true}, {true, false}, {false, true}}...) {
		wantReady(t, fmt.Sprint("WaitReady ", isStrict), 0, func(c *newCluster) {
			c.start(grapevine.Config{Name: "b", WaitReady: isStrict[0]}, "holder")
			c.start(grapevine.Config{Name: "c", WaitReady: isStrict[1]}, "b")
		})
	}
}

// TestRandomSeedGraphs starts empty nodes whose seeds are random, and then crashes or cuts off some of them. If the seeds of every
// node lead to the absent holder, no node may become ready. Otherwise, and without a fault, all of them must.
func TestRandomSeedGraphs(t *testing.T) {
	graphs := 50
	if testing.Short() {
		graphs = 3
	}
	gossiptest.RunSeeds(t, graphs, func(s *gossiptest.Sim) {
		r := s.Rand()
		names := numbered(2 + r.IntN(8))
		size, seeds := len(names), map[string][]string{}
		for i, name := range names {
			seeds[name] = []string{names[r.IntN(max(i, 1))]} // the graph is connected
			for oneIn(r, 2) {
				seeds[name] = append(seeds[name], pick(r, names...))
			}
		}
		for oneIn(r, 2) {
			name := names[r.IntN(size)/(1+r.IntN(size))]
			seeds[name] = append(seeds[name], "holder")
		}
		s.Log("the seeds are", seeds)

		c := &newCluster{site: newSite(s, time.Millisecond)}
		processes := map[string]*nodeProcess{}
		for _, i := range r.Perm(size) {
			processes[names[i]] = c.start(grapevine.Config{Name: names[i], WaitReady: oneIn(r, 4)}, seeds[names[i]]...)
			s.RunFor(time.Duration(r.Int64N(int64(2 * time.Second))))
		}
		if slices.ContainsFunc(names, func(name string) bool { return !leadsTo(seeds, name, "holder") }) {
			c.wantReady(size)
			return
		}
		for !oneIn(r, 4) {
			s.RunFor(time.Duration(r.Int64N(int64(12 * time.Second))))
			if name := pick(r, names...); oneIn(r, 2) {
				s.Do(name+" is killed", processes[name].Crash)
			} else {
				s.Do(name+" loses power", func() { c.PowerOff(c.address(name)) })
			}
		}
		c.wantReady(0)
	})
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
