package check

import (
	"maps"
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Quiet checks the properties that must hold once no frames are in flight and all running nodes can reach each
// other:
//   - All nodes have the same entries and the same high-water marks.
//   - Every node has all the writes that its high-water marks claim.
//   - No node exposes an expired entry.
//   - No node is running with a lower incarnation number than one under which it has already written.
//
// It returns the first [Violation] found by this or an earlier check.
func (c *Checker) Quiet() error {
	first := -1
	for i := range c.s.Len() {
		if !c.s.Running(i) {
			continue
		}
		if first < 0 {
			first = i
		}
		n := node{}
		c.checkMarks(i, &n)
		if c.s.Digest(i) != c.s.Digest(first) {
			c.fail(Equal, "n%d and n%d claim different writes: %s", first, i, c.difference(first, i))
		}
		c.s.Origins(i, func(o sim.Origin) bool {
			// Ignore incarnations without writes. A node that dials a peer and stops before writing leaves its
			// incarnation number at that peer, and its next incarnation finds out only if it dials the same peer.
			if now := c.s.Incarnation(o.Node); now != 0 && now < o.Incarnation && o.Covered > 0 {
				c.fail(Incarnations, "n%d writes as incarnation %d, but n%d already knows incarnation %d",
					o.Node, now, i, o.Incarnation)
			}
			return true
		})
		c.checkExpired(i)
	}
	if d := c.s.Diverged(); d != "" {
		c.fail(Equal, "%s", d)
	}
	return c.err
}

// difference describes the first origin for which nodes a and b have different high-water marks.
func (c *Checker) difference(a, b int) string {
	covered := func(i int) map[origin]uint64 {
		m := map[origin]uint64{}
		c.s.Origins(i, func(o sim.Origin) bool {
			m[origin{o.Node, o.Incarnation}] = o.Covered
			return true
		})
		return m
	}
	x, y := covered(a), covered(b)
	var differ []origin
	for o := range c.log.origins {
		if x[o] != y[o] {
			differ = append(differ, o)
		}
	}
	if len(differ) == 0 {
		return "no write differs"
	}
	o := slices.MinFunc(differ, compareOrigin)
	return describe(o, x[o], y[o])
}

// checkExpired checks that node i exposes no entry that should have expired.
func (c *Checker) checkExpired(i int) {
	for _, key := range c.s.Keys(i) {
		e, ok := c.s.Entry(i, key)
		if !ok || !e.Live {
			c.fail(Merge, "n%d shows %q, but has no entry for it", i, key)
			return
		}
		w := c.log.find(e.Version)
		if w == nil {
			c.fail(Merge, "n%d has %s, which no node wrote", i, show(&e))
		} else if e.TTL != 0 && c.s.Now() > w.at+e.TTL+c.slack() {
			c.fail(Lifetime, "n%d has %s, %v after it was written with a TTL of %v", i, show(&e), c.s.Now()-w.at, e.TTL)
		}
	}
}

// Trees checks that the broadcast trees of the given writers contain no cycles, and returns the first [Violation].
// Call it only after each writer's latest update has reached all nodes. Until then, a link change can cause a
// temporary cycle, because a node may replace a lost parent with a peer that is itself waiting for a parent.
func (c *Checker) Trees(nodes ...int) error {
	parents := map[origin][]int{}
	for i := range c.s.Len() {
		c.s.Origins(i, func(o sim.Origin) bool {
			id := origin{o.Node, o.Incarnation}
			if !slices.Contains(nodes, o.Node) || c.s.Incarnation(o.Node) != o.Incarnation {
				return true
			}
			if parents[id] == nil {
				parents[id] = slices.Repeat([]int{-1}, c.s.Len())
			}
			parents[id][i] = o.Parent
			return true
		})
	}
	for _, id := range slices.SortedFunc(maps.Keys(parents), compareOrigin) {
		for i := range c.s.Len() {
			at, steps := i, 0
			for ; at >= 0 && at != id.node && steps <= c.s.Len(); steps++ {
				at = parents[id][at]
			}
			if steps > c.s.Len() {
				c.fail(Trees, "the parents for writes of n%d form a cycle at n%d: %v", id.node, i, parents[id])
				return c.err
			}
		}
	}
	return c.err
}

// Together checks that all running nodes form one connected cluster, and returns the first [Violation]. Separate
// components must merge within a few minutes once each has a node whose resolver returns a node in another
// component, or within 15 minutes if resolvers return a single load-balanced address.
func (c *Checker) Together() error {
	if parts := c.s.Parts(); len(parts) > 1 {
		c.fail(Together, "the cluster is split into %d components: %v", len(parts), parts)
	}
	return c.err
}

// Links checks that no node has too many outbound links, and returns the first [Violation]. Nodes close surplus
// links one at a time, so wait half a minute after a node starts or stops or a partition heals. Inbound links are
// not checked, because many nodes may have joined through one contact node, and clusters of more than 16 nodes keep
// those links.
func (c *Checker) Links() error {
	running := 0
	for i := range c.s.Len() {
		if c.s.Running(i) {
			running++
		}
	}
	for i := range c.s.Len() {
		if dialed, _ := c.s.Degree(i); dialed > maxDialed(running) {
			c.fail(Bounds, "n%d keeps %d dialed links, want at most %d in a cluster of %d", i, dialed, maxDialed(running), running)
		}
	}
	return c.err
}

// maxDialed returns the maximum number of outbound links that a node may keep in a cluster of n nodes. This is
// slightly more than the number that a node aims for, which is twice the fourth root of n, but at least 4. Links
// through which other nodes joined do not count.
func maxDialed(n int) int {
	wanted := max(4, int(math.Ceil(2*math.Sqrt(math.Sqrt(float64(n))))))
	return wanted + min(3, wanted/3)
}
