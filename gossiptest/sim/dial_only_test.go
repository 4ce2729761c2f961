package sim_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// hubCluster is a Swarm whose first nodes accept links, and whose other nodes are dial-only.
type hubCluster struct {
	*sim.Swarm
	t    *testing.T
	hubs int

	suspected map[int]time.Duration // when each node was first suspected
	dialed    int                   // failed dials to dial-only nodes
	forwarded int                   // copies of test writes that dial-only nodes sent on behalf of other nodes
	writers   map[int]int           // the writer of each test write, by the write's ID
}

// newHubCluster starts a cluster and lets it settle.
func newHubCluster(t *testing.T, hubs, dialOnly int, o sim.Options) *hubCluster {
	c := &hubCluster{t: t, hubs: hubs, suspected: map[int]time.Duration{}, writers: map[int]int{}}
	o.Nodes, o.Seeds = hubs+dialOnly, min(hubs, 3)
	o.DialOnly = func(node int) bool { return node >= hubs }
	o.DialTimeout = 5 * time.Second // as on a real node
	o.OnEvent = c.observe
	c.Swarm = sim.New(o)
	c.StartAll(time.Second)
	c.RunFor(15 * time.Second)
	t.Cleanup(func() {
		if err := c.Err(); err != nil {
			t.Error(err)
		}
		if c.dialed > 0 {
			t.Errorf("dial-only nodes were dialed %d times", c.dialed)
		}
	})
	return c
}

func (c *hubCluster) observe(e sim.Event) {
	switch e.Kind {
	case sim.Remark:
		if e.Text == "dial failed" && e.Peer >= c.hubs {
			c.dialed++
		}
	case sim.InfoWritten:
		if id, _, ok := syskeys.ParseSuspicion(e.Key); ok && c.suspected[int(id)-1] == 0 {
			c.suspected[int(id)-1] = e.At
		}
		if strings.HasPrefix(e.Key, "test/") {
			c.writers[e.Write] = e.Node
		}
	case sim.FrameReceived:
		for _, id := range e.Writes {
			if writer, ok := c.writers[id]; ok && e.Peer >= c.hubs && e.Peer != writer {
				c.forwarded++
			}
		}
	}
}

// write makes each writer write once per 250 ms for the duration d. It checks that every write reaches all nodes that
// were running at the time within the limit, and returns the longest time that this took.
func (c *hubCluster) write(d, limit time.Duration, writers ...int) (slowest time.Duration) {
	c.t.Helper()
	var keys []string
	for end := c.Now() + d; c.Now() < end; c.RunFor(250 * time.Millisecond) {
		for _, w := range writers {
			keys = append(keys, fmt.Sprint("test/", w, "/", c.Now()))
			if err := c.Add(w, keys[len(keys)-1], nil, 0); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	c.RunFor(limit)
	others, late := -1, 0
	for i := range c.Len() {
		if c.Running(i) {
			others++
		}
	}
	for _, key := range keys {
		u, _ := c.Update(key)
		slowest = max(slowest, u.Last-u.At)
		if u.Nodes < others || u.Last-u.At > limit {
			late++
		}
	}
	if late > 0 {
		c.t.Errorf("%d of %d writes did not reach all nodes within %v; the slowest took %v",
			late, len(keys), limit, slowest)
	}
	return slowest
}

// wantLinks checks that every running dial-only node has n links, and returns their number for each hub.
func (c *hubCluster) wantLinks(n int) []int {
	c.t.Helper()
	load := make([]int, c.hubs)
	for i := c.hubs; i < c.Len(); i++ {
		if links := c.Links(i); c.Running(i) && len(links) != n {
			c.t.Errorf("at %v, n%d has links to %v, want %d links", c.Now(), i, links, n)
		}
		for _, hub := range c.Links(i) {
			load[hub]++
		}
	}
	return load
}

// wantSuspected checks that exactly the given nodes have been suspected.
func (c *hubCluster) wantSuspected(nodes ...int) {
	c.t.Helper()
	for i := range c.Len() {
		if at, got := c.suspected[i]; got != slices.Contains(nodes, i) {
			c.t.Errorf("n%d suspected: %v (at %v), want %v", i, got, at, !got)
		}
	}
}

func TestDialOnlyNodesOutliveHubRestart(t *testing.T) {
	skipIfShort(t, true, "simulates large clusters or long periods")
	n := 40
	if os.Getenv("GRAPEVINE_FULL") != "" {
		n = 200
	}
	stops := map[string]func(*sim.Swarm, int){"crash": (*sim.Swarm).Crash, "power loss": (*sim.Swarm).Silence}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			c := newHubCluster(t, 3, n, sim.Options{Seed: 1, Sentinel: 10 * time.Second})
			before := c.wantLinks(2)
			if even := 2 * n / 3; slices.Min(before) < even*3/4 || slices.Max(before) > even*5/4 {
				t.Errorf("the hubs have %v dial-only peers, want about %d each", before, even)
			}
			writers, dials := []int{1, 3, 4, 5}, c.Stats().Dials
			atRest := c.write(3*time.Second, 250*time.Millisecond, writers...)
			if dials = c.Stats().Dials - dials; dials > 0 || c.forwarded > 0 {
				t.Errorf("%d dials and %d forwarded copies at rest, want none", dials, c.forwarded)
			}

			stop(c.Swarm, 0)
			down := c.write(4*time.Second, 500*time.Millisecond, writers...)
			c.wantLinks(2)
			c.Start(0)
			back := c.write(8*time.Second, 500*time.Millisecond, writers...)
			if after := c.wantLinks(2); !slices.Equal(after, before) {
				t.Errorf("after the restart, the hubs have %v dial-only peers, want %v", after, before)
			}
			delete(c.suspected, 0)
			c.wantSuspected()
			t.Logf("load %v; slowest write: %v at rest, %v while a hub is down, %v while it returns",
				before, atRest, down, back)
		})
	}
}

func TestDialOnlyFailureIsDetected(t *testing.T) {
	for _, tt := range []struct {
		name  string
		limit time.Duration // until the suspicion
		fail  func(c *hubCluster, node int, hubs []int)
	}{
		{"crash", 2 * time.Second, func(c *hubCluster, node int, _ []int) { c.Crash(node) }},
		{"power loss", 5 * time.Second, func(c *hubCluster, node int, _ []int) { c.Silence(node) }},
		{"together with both hubs", 8 * time.Second, func(c *hubCluster, node int, hubs []int) {
			for _, i := range append(hubs, node) {
				c.Silence(i)
			}
		}},
		{"while both hubs restart", 13 * time.Second, func(c *hubCluster, node int, hubs []int) {
			c.Crash(node)
			for _, i := range hubs {
				c.Restart(i)
			}
		}},
	} {
		for _, hubs := range []int{3, 12} {
			t.Run(fmt.Sprintf("%s, %d hubs", tt.name, hubs), func(t *testing.T) {
				c := newHubCluster(t, hubs, 10, sim.Options{Seed: 2})
				node, began := hubs+4, c.Now()
				own := c.Links(node)
				tt.fail(c, node, own)
				c.RunFor(15 * time.Second)
				if at, ok := c.suspected[node]; !ok || at-began > tt.limit {
					t.Errorf("suspected: %v, after %v; want a suspicion within %v", ok, at-began, tt.limit)
				}
				t.Logf("suspected after %v", c.suspected[node]-began)
				for i := hubs; i < c.Len(); i++ {
					if _, ok := c.suspected[i]; ok && i != node {
						t.Errorf("n%d is running, but was suspected", i)
					}
				}
			})
		}
	}
}

func TestDialOnlyNodesOfSingleHub(t *testing.T) {
	c := newHubCluster(t, 1, 15, sim.Options{Seed: 3, Sentinel: 10 * time.Second})
	c.wantLinks(1)
	dials := c.Stats().Dials
	c.write(time.Second, 250*time.Millisecond, 0, 1)
	if dials = c.Stats().Dials - dials; dials > 0 {
		t.Errorf("%d dials at rest, want none", dials)
	}
	if e, ok := c.Entry(5, syskeys.Sentinel); !ok || !e.Live || e.Version.Node != 0 {
		t.Errorf("the sentinel is %+v, want one that the hub wrote", e)
	}

	// After a long outage, the nodes return one by one as their backoffs end.
	c.Crash(0)
	c.RunFor(time.Minute)
	c.Start(0)
	c.RunFor(12 * time.Second)
	c.wantLinks(1)
	c.wantSuspected(0)
	c.write(time.Second, 250*time.Millisecond, 0, 1)
}

func TestDialOnlyNodesAmongManyOthers(t *testing.T) {
	const hubs = 30
	c := newHubCluster(t, hubs, 20, sim.Options{Seed: 4})
	if load := c.wantLinks(2); slices.Max(load) > 5 {
		t.Errorf("the members have %v dial-only peers, want at most 5 each", load)
	}
	c.write(3*time.Second, 400*time.Millisecond, 7, hubs, hubs+1)
	if c.forwarded > 0 {
		t.Errorf("dial-only nodes forwarded %d copies, want none", c.forwarded)
	}
	c.wantSuspected()
}

// TestDialOnlyNodesReachOnlySeeds puts all members except the seeds in a network that dial-only nodes cannot reach.
func TestDialOnlyNodesReachOnlySeeds(t *testing.T) {
	const hubs, dialOnly = 12, 6
	c := newHubCluster(t, hubs, dialOnly, sim.Options{Seed: 5})
	var inner, outer []int
	for i := 3; i < hubs; i++ {
		inner = append(inner, i)
	}
	for i := hubs; i < c.Len(); i++ {
		outer = append(outer, i)
		c.Crash(i)
	}
	c.OneWay(inner, outer)
	c.OneWay(outer, inner)
	c.RunFor(5 * time.Second)
	c.Start(outer...)
	c.RunFor(2 * time.Second)
	clear(c.suspected)
	c.wantLinks(2)
	c.RunFor(3 * time.Minute)
	dials := c.Stats().Dials
	c.RunFor(time.Minute)
	if dials = c.Stats().Dials - dials; dials > 2*dialOnly {
		t.Errorf("%d dials per minute, want at most one per node and preferred hub", dials)
	}
	c.wantLinks(2)
	c.wantSuspected()
}

// TestDialOnlyNodesAreLastResort checks that writes pass through dial-only nodes only while there is no other path.
func TestDialOnlyNodesAreLastResort(t *testing.T) {
	c := newHubCluster(t, 2, 5, sim.Options{Seed: 6})
	c.OneWay([]int{0}, []int{1})
	c.OneWay([]int{1}, []int{0})
	c.write(8*time.Second, time.Second, 0, 1)
	c.Heal()
	c.RunFor(15 * time.Second)
	c.forwarded = 0
	c.write(2*time.Second, 250*time.Millisecond, 0, 1)
	if c.forwarded > 0 {
		t.Errorf("dial-only nodes still forwarded %d copies after the hubs had reconnected", c.forwarded)
	}
}

func TestFullHubsRefuseDialOnlyNodes(t *testing.T) {
	c := newHubCluster(t, 3, 12, sim.Options{Seed: 7, MaxDialOnlyPeers: 5})
	for hub := range 3 {
		if links := c.Links(hub); len(links) != 2+5 {
			t.Errorf("n%d has links to %v, want two hubs and five dial-only nodes", hub, links)
		}
	}
	c.wantSuspected()
}

func TestDialOnlyNodesPreferTheirZone(t *testing.T) {
	for _, perZone := range []int{1, 3} {
		t.Run(fmt.Sprint(perZone, " hubs per zone"), func(t *testing.T) {
			zone := func(i int) string { return fmt.Sprint(i % 3) }
			c := newHubCluster(t, 3*perZone, 12, sim.Options{Seed: 8, Zone: zone})
			c.wantLinks(2)
			c.write(2*time.Second, 500*time.Millisecond, 0)
			for i := c.hubs; i < c.Len(); i++ {
				links := c.Links(i)
				near := slices.DeleteFunc(slices.Clone(links), func(hub int) bool { return hub%3 != i%3 })
				if len(near) != min(perZone, 2) {
					t.Errorf("n%d has links to %v, want %d in its zone", i, links, min(perZone, 2))
				}
				c.Origins(i, func(o sim.Origin) bool {
					if o.Node == 0 && o.Parent%3 != i%3 {
						t.Errorf("n%d receives writes from n%d, which is in another zone", i, o.Parent)
					}
					return true
				})
			}
		})
	}
}

func TestPlaceWithDialOnlyNodes(t *testing.T) {
	s := sim.New(sim.Options{Nodes: 12, Seed: 9, DialOnly: func(node int) bool { return node >= 8 }})
	s.Place()
	s.RunFor(5 * time.Second)
	for i := 8; i < s.Len(); i++ {
		if links := s.Links(i); len(links) != 2 || slices.Contains(s.Ring(), i) {
			t.Errorf("n%d has links to %v, and the ring is %v; want two links, outside the ring", i, links, s.Ring())
		}
	}
}
