package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// newWorldOfLeaves returns a world of n nodes, of which only the first withID have an ID. The resolvers return all
// n addresses, like a Kubernetes headless service.
func newWorldOfLeaves(n int, withID uint64) *world {
	w := newWorld(n, func(c *core.Config) {
		c.Resolvers = 1
		if c.Node > withID {
			c.Node = 0
		}
	})
	var all []wire.Addr
	for i := 1; i <= n; i++ {
		all = append(all, addrOf(uint64(i)))
	}
	for i := 1; i <= n; i++ {
		w.nodes[i].seeds = all
	}
	return w
}

// A cluster of one node with an ID and several leaf nodes starts out partitioned. It must converge once all nodes
// can reach each other.
func TestPartitionsOfLeafNodesMerge(t *testing.T) {
	for _, tt := range []struct {
		reach [][]int // reach[i] lists the nodes that node i+1 can dial during the first minute
		seeds int     // number of seeds that node 1 has
	}{
		{reach: [][]int{{2}, {1}, {4}, {3}}},
		{reach: [][]int{{2}, {1}, {4}, {5}, {3}}}, // every leaf node finds another to join
		{reach: [][]int{{2}, {1}, {4}, {5}, {3}}, seeds: 5},
	} {
		reach := tt.reach
		w := newWorldOfLeaves(len(reach), 1)
		w.nodes[1].seeds = w.nodes[1].seeds[:tt.seeds]
		w.manualDials = true
		for i := range reach {
			w.start(i + 1)
		}
		w.describe(1)
		for range 600 {
			w.run(100 * ms)
			for i, to := range reach {
				for _, d := range w.takeDials(i + 1) {
					if slices.ContainsFunc(to, func(j int) bool { return d.Addr == addrOf(uint64(j)) }) {
						w.connect(i+1, d)
						continue
					}
					w.do(i+1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
				}
			}
		}
		w.manualDials = false
		w.run(120 * second)
		w.add(1, "key", "value", 0)
		w.run(second)
		for i := 2; i <= len(reach); i++ {
			if d := w.differ(1, i); d != "" {
				t.Errorf("%+v: two minutes after all nodes reach each other, %s", tt, d)
			}
		}
		w.wantValid(t)
	}
}

// Some seed addresses belong to leaf nodes that are already in the cluster. Members must probe them, but not
// mistake them for another partition and link to them.
func TestLeafSeedsAreOnlyProbed(t *testing.T) {
	const n = 14
	w := newWorldOfLeaves(n, 2)
	for i := 1; i <= n; i++ {
		w.start(i)
	}
	w.describe(1)
	w.describe(2)
	w.run(60 * second)
	links, dials := w.countEvents(1, core.LinkUp), len(w.nodes[1].dials)
	w.run(300 * second)
	links, dials = w.countEvents(1, core.LinkUp)-links, len(w.nodes[1].dials)-dials
	if links > 0 || dials == 0 {
		t.Errorf("in five minutes, node 1 gets %d links by %d dials, want no link, and some probes", links, dials)
	}
}

// A node that had a store cannot join, because every peer redirects it. It must not conclude that it is the sole
// survivor and report that it has caught up.
func TestRedirectedNodeIsNotSoleSurvivor(t *testing.T) {
	w := newWorldOfLeaves(8, 2)
	for i := range w.nodes {
		w.nodes[i].cfg.MaxPeers, w.nodes[i].seeds = 3, []wire.Addr{addrOf(1), addrOf(2)}
	}
	w.nodes[8].cfg.HadStore = true
	w.start(1)
	w.describe(1)
	w.start(2)
	w.describe(2)
	w.run(10 * second)
	w.start(3, 4, 5, 6, 7)
	w.run(10 * second)
	w.start(8)
	w.run(90 * second)
	redirects, links := w.countEvents(8, core.RedirectedUs), w.countEvents(8, core.LinkUp)
	if redirects == 0 || links > 0 {
		t.Fatalf("the node gets %d redirects and %d links, want redirects only", redirects, links)
	}
	if w.nodes[8].core.CaughtUp() {
		t.Error("the node says that it has caught up, although peers answer it")
	}
}
