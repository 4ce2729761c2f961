package measure

import "slices"

// graph is an adjacency list of the cluster. It contains only the links that both ends consider open. The list of
// an excluded node is nil.
type graph [][]int

// newGraph returns the graph of the nodes for which in returns true.
func newGraph(n int, in func(node int) bool, links func(node int) []int) graph {
	g := make(graph, n)
	for i := range n {
		if in(i) {
			g[i] = append([]int{}, links(i)...)
		}
	}
	for i := range g {
		g[i] = slices.DeleteFunc(g[i], func(p int) bool { return !slices.Contains(g[p], i) })
	}
	return g
}

// disconnected returns the number of nodes outside the largest connected component.
func (g graph) disconnected() int {
	seen := make([]bool, len(g))
	nodes, largest := 0, 0
	for start := range g {
		if g[start] == nil || seen[start] {
			continue
		}
		size := 0
		for queue := []int{start}; len(queue) > 0; {
			i := queue[len(queue)-1]
			queue = queue[:len(queue)-1]
			if seen[i] {
				continue
			}
			seen[i] = true
			size++
			queue = append(queue, g[i]...)
		}
		nodes, largest = nodes+size, max(largest, size)
	}
	return nodes - largest
}

func (g graph) degree() int {
	most := 0
	for _, peers := range g {
		most = max(most, len(peers))
	}
	return most
}

// cutVertices returns the number of nodes whose removal would split a connected component.
func (g graph) cutVertices() int {
	c := cutSearch{graph: g, depth: make([]int, len(g)), lowest: make([]int, len(g)), cut: make([]bool, len(g))}
	for i := range g {
		if g[i] != nil && c.depth[i] == 0 {
			c.search(i, -1)
		}
	}
	n := 0
	for _, is := range c.cut {
		if is {
			n++
		}
	}
	return n
}

// cutSearch finds cut vertices by depth-first search (Hopcroft, Tarjan: Algorithm 447).
type cutSearch struct {
	graph
	depth, lowest []int
	cut           []bool
	n             int
}

func (c *cutSearch) search(i, parent int) {
	c.n++
	c.depth[i], c.lowest[i] = c.n, c.n
	children := 0
	for _, p := range c.graph[i] {
		switch {
		case p == parent:
		case c.depth[p] != 0:
			c.lowest[i] = min(c.lowest[i], c.depth[p])
		default:
			children++
			c.search(p, i)
			c.lowest[i] = min(c.lowest[i], c.lowest[p])
			if parent >= 0 && c.lowest[p] >= c.depth[i] {
				c.cut[i] = true
			}
		}
	}
	if parent < 0 && children > 1 {
		c.cut[i] = true
	}
}
