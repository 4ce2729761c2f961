package core_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// No node of a cluster that stops as a whole takes a member that has stopped for one that remains.
func TestWholeClusterStopsWithoutUnconfirmedWrites(t *testing.T) {
	for _, tt := range []struct {
		name  string
		plan  stopPlan
		seeds uint64
	}{
		{"three", stopPlan{size: 3, gap: ms}, 10},
		{"simultaneously", stopPlan{size: 30, dialOnly: 10, delay: 10 * ms}, 4},
		{"staggered", stopPlan{size: 10, gap: 3 * ms}, 40},
		{"staggered without draining", stopPlan{size: 10, gap: 10 * ms, delay: 10 * ms, isSudden: true}, 40},
		{"staggered without leaving", stopPlan{size: 10, gap: 10 * ms, delay: 10 * ms, stays: true}, 10},
		{"staggered with dial-only nodes", stopPlan{size: 10, dialOnly: 3, gap: 3 * ms}, 40},
		{"waves without draining", stopPlan{size: 30, wave: 10, gap: 40 * ms, delay: 10 * ms, isSudden: true}, 6},
		{"hundred", stopPlan{size: 100, gap: ms}, 1},
	} {
		if testing.Short() && tt.plan.size > 10 {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			for seed := range shortrun.Size(tt.seeds, 4) {
				tt.plan.refuses = seed%2 == 1
				if c := tt.plan.play(t, seed); len(c.unconfirmed) > 0 {
					t.Errorf("seed %d: nodes %v report unconfirmed writes, want none", seed, c.unconfirmed)
				}
			}
		})
	}
}

// More nodes need the survivor than it has connection slots.
func TestSurvivorGetsTheLastWrites(t *testing.T) {
	for seed := range shortrun.Size[uint64](6, 1) {
		plan := stopPlan{size: shortrun.Size(30, 16), survivors: 1, delay: 25 * ms, refuses: seed%2 == 1, stays: seed%3 == 1, isSudden: seed%3 == 2}
		c := plan.play(t, seed)
		if len(c.unconfirmed) > 0 {
			t.Errorf("seed %d: nodes %v report unconfirmed writes, want none", seed, c.unconfirmed)
		}
		for i := 2; i <= plan.size; i++ {
			if live(c.nodes[1].core.Record(fmt.Sprint("last:", i))) == nil {
				t.Errorf("seed %d: the survivor lacks the last write of node %d", seed, i)
			}
		}
	}
}

// A stopPlan describes how the nodes of a cluster stop. They do so in random order, and each process exits as soon as
// its handover has ended. The last one is not dial-only, because dial-only nodes cannot reach each other without a hub.
type stopPlan struct {
	size      int
	dialOnly  int   // how many of the nodes are dial-only
	survivors int   // how many of the other nodes keep running
	wave      int   // how many nodes begin to stop at the same time; 0 means 1
	gap       int64 // the time between two waves
	delay     int64 // each connection has a random one-way delay up to this time, and at least stopTick
	refuses   bool  // a dial to a stopped node fails, instead of getting no response
	stays     bool  // the nodes do not leave, as in Gossip.Stop
	isSudden  bool  // the nodes do not drain, as in Gossip.Leave
}

// stopTick is the resolution of time in a stoppingCluster.
const stopTick = ms / 2

// A stoppingCluster runs a stopPlan. Unlike a plain world, it delays dials, and each connection by its own time.
type stoppingCluster struct {
	*world
	stopPlan
	rng   *rand.Rand
	paths []stopPath // by index in world.conns
	dials []stopDial

	began, ended []int64 // by node: when its handover began and ended, or 0
	unconfirmed  []int   // the nodes that have reported unconfirmed writes
}

type stopPath struct {
	delay    int64
	arrivals [2][]int64 // by side: when its frames in flight arrive, followed by its close
}

type stopDial struct {
	core.Dial
	from      int
	at, delay int64
}

// play forms a cluster, and returns it when all nodes but the survivors have stopped. Before it stops, node i writes the
// key "last:i". The survivors have the lowest IDs.
func (p stopPlan) play(t *testing.T, seed uint64) *stoppingCluster {
	t.Helper()
	w := newWorld(p.size, func(c *core.Config) {
		c.Seed, c.DialOnly, c.MaxDialOnlyPeers = seed<<16+c.Node, int(c.Node) > p.size-p.dialOnly, p.size
	})
	c := &stoppingCluster{world: w, stopPlan: p, rng: rand.New(rand.NewPCG(seed, 1)),
		began: make([]int64, p.size+1), ended: make([]int64, p.size+1)}
	for i := 1; i <= p.size; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1 + c.rng.Uint64N(uint64(max(1, min(i-1, p.size-p.dialOnly)))))}
		w.start(i)
		c.publishDescriptor(t, i, false)
		w.run(5 * ms)
	}
	w.run(3 * second)
	for i := 1; i <= p.size; i++ {
		if d := w.differ(1, i); d != "" {
			t.Fatalf("seed %d: the cluster has not formed: %s", seed, d)
		}
		w.takeDials(i)
	}
	w.manualDials = true
	order, start := c.rng.Perm(p.size-p.survivors), w.now
	if last := len(order) - 1; w.nodes[1+p.survivors+order[last]].cfg.DialOnly {
		hub := slices.Index(order, 0)
		order[hub], order[last] = order[last], order[hub]
	}
	for next := 0; slices.Contains(c.ended[1+p.survivors:], 0); c.tick() {
		for ; next < len(order) && w.now >= start+int64(next/max(p.wave, 1))*p.gap; next++ {
			c.stop(t, 1+p.survivors+order[next])
		}
		if w.now > start+int64(p.size)*p.gap+10*second {
			t.Fatalf("seed %d: some nodes do not finish stopping", seed)
		}
	}
	return c
}

func (c *stoppingCluster) publishDescriptor(t *testing.T, i int, isDraining bool) {
	t.Helper()
	cfg := &c.nodes[i].cfg
	d := gossippb.NodeDescriptor{NodeId: cfg.Node, Forgets: true, Capabilities: uint64(wire.AllCaps), DialOnly: cfg.DialOnly, Draining: isDraining}
	if !cfg.DialOnly {
		d.Address = &gossippb.UnresolvedAddr{Network: cfg.Addr.Network, Address: cfg.Addr.Address}
	}
	value, err := d.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	c.command(i, core.Command{Op: core.OpDescriptor, Node: cfg.Node, Key: fmt.Sprint("node:", i), Value: string(value)})
}

func (c *stoppingCluster) stop(t *testing.T, i int) {
	t.Helper()
	c.add(i, fmt.Sprint("last:", i), "v", 0)
	if !c.isSudden {
		c.publishDescriptor(t, i, true)
	}
	c.began[i], c.nodes[i].replies = c.now, nil
	c.do(i, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave, Stays: c.stays}})
}

// tick advances time by stopTick.
func (c *stoppingCluster) tick() {
	for i := range c.nodes {
		n := &c.nodes[i]
		if n.up && c.began[i] != 0 && len(n.replies) > 0 {
			c.ended[i] = c.now
			if n.replies[0].Unconfirmed {
				c.unconfirmed = append(c.unconfirmed, i)
			}
			c.crash(i)
		}
		for _, d := range c.takeDials(i) {
			delay := c.randomDelay()
			c.dials = append(c.dials, stopDial{d, i, c.now + 2*delay, delay})
		}
	}
	c.dials = slices.DeleteFunc(c.dials, c.completeDial)
	for k := range c.conns {
		if k == len(c.paths) {
			c.paths = append(c.paths, stopPath{delay: c.randomDelay()})
		}
		for side := range 2 {
			e, arrivals := &c.conns[k].ends[side], &c.paths[k].arrivals[side]
			e.hold = true
			inFlight := len(e.out)
			if e.fin && c.conns[k].ends[1-side].up {
				inFlight++
			}
			for len(*arrivals) < inFlight {
				*arrivals = append(*arrivals, c.now+c.paths[k].delay)
			}
		}
	}
	c.run(stopTick)
	for k := range c.paths {
		for side := range 2 {
			for a := &c.paths[k].arrivals[side]; len(*a) > 0 && (*a)[0] <= c.now; *a = (*a)[1:] {
				c.deliver(k, side)
			}
		}
	}
}

func (c *stoppingCluster) randomDelay() int64 { return max(stopTick, c.rng.Int64N(c.delay+1)) }

// completeDial connects or fails d if it is due, and reports whether it was.
func (c *stoppingCluster) completeDial(d stopDial) bool {
	if d.at > c.now {
		return false
	}
	isUp := slices.ContainsFunc(c.nodes, func(n node) bool { return n.up && n.cfg.Addr == d.Addr })
	if c.nodes[d.from].up && (isUp || c.refuses) {
		c.connect(d.from, d.Dial)
		c.drain()
	}
	return true
}
