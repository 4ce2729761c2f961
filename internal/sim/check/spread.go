package check

import "github.com/grapevine-go/grapevine/gossiptest/sim"

// Once checks that the latest write to key has reached every other running node exactly once, and returns the first
// [Violation]. A node that has two parents in the writer's broadcast tree, either now or at the time of the write,
// may receive two copies (see [sim.Options.Parents]). Once checks only the total number of copies, so a node that
// receives fewer than allowed can mask another that receives too many.
func (c *Checker) Once(key string) error {
	u, ok := c.s.Update(key)
	others, most := 0, 0
	for i := range c.s.Len() {
		if c.s.Running(i) && i != u.Node {
			others++
			n := c.parentCount(i, u.Node)
			if had := c.parentsAtWrite[key]; i < len(had) { // the tree may change while the update spreads
				n = max(n, had[i])
			}
			most += n
		}
	}
	if !ok || u.Nodes != others || u.Copies > most {
		c.fail(Copies, "%q, written by n%d at %v: %d copies reached %d of %d nodes, want all nodes and at most %d copies", key, u.Node, u.At, u.Copies, u.Nodes, others, most)
	}
	return c.err
}

// recordParents records how many parents each node has in the writer's broadcast tree at the time of a write to
// key. It records nothing unless some node is configured to have two parents.
func (c *Checker) recordParents(key string, writer int) {
	two := false
	had := make([]int, c.s.Len())
	for i := range had {
		if c.s.Running(i) && c.s.Parents(i) > 1 {
			two = true
			had[i] = c.parentCount(i, writer)
		}
	}
	if two {
		c.parentsAtWrite[key] = had
	}
}

// parentCount returns the number of parents of node i in a writer's tree. It is at least 1.
func (c *Checker) parentCount(i, writer int) int {
	n := 1
	c.s.Origins(i, func(o sim.Origin) bool {
		if o.Node == writer && o.Incarnation == c.s.Incarnation(writer) && o.Second >= 0 {
			n = 2
		}
		return n == 1
	})
	if allowed := c.s.Parents(i); n > allowed {
		c.fail(Copies, "n%d has %d parents in the tree of n%d, want at most %d", i, n, writer, allowed)
	}
	return n
}

// Stretch returns the mean delivery time of the latest write to key, divided by the mean time along the shortest
// paths over the existing links. A result of 1 means that the write took no detours. Stretch returns zero unless
// the write has reached every node that is connected to the writer. It assumes that all links have the same
// latency.
func Stretch(s *sim.Swarm, key string) float64 {
	u, ok := s.Update(key)
	if !ok {
		return 0
	}
	far := make([]int, s.Len()) // hops from the writer plus 1, or 0 if not yet visited
	far[u.Node] = 1
	queue, total := []int{u.Node}, 0
	for k := 0; k < len(queue); k++ {
		for _, peer := range s.Links(queue[k]) {
			if far[peer] == 0 {
				far[peer] = far[queue[k]] + 1
				total += far[peer] - 1
				queue = append(queue, peer)
			}
		}
	}
	if total == 0 || u.Nodes != len(queue)-1 {
		return 0
	}
	return float64(u.Total) / (float64(total) * float64(s.Latency()))
}
