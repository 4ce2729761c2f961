package picture

import (
	"math"
	"strings"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Origin picks a node whose broadcast tree is worth drawing: the running node that most recently wrote an
// application key. If there is none, it returns the first running node.
func Origin(s *sim.Swarm) int {
	origin, last := 0, 0
	for origin < s.Len()-1 && !s.Running(origin) {
		origin++
	}
	for _, u := range s.Updates() {
		if u.N > last && s.Running(u.Node) && !own(u.Key) {
			origin, last = u.Node, u.N
		}
	}
	return origin
}

// own reports whether key is one that the protocol itself writes.
func own(key string) bool {
	return strings.HasPrefix(key, "node:") || strings.HasPrefix(key, "suspect:") ||
		strings.HasPrefix(key, "duplicate:") || key == "sentinel" || key == "cluster-id"
}

// tree is a broadcast tree: the links along which the writes of one node, called the origin, reach all other nodes.
// Its slices are indexed by node.
type tree struct {
	parent []int // The node's parent, or -1 if it has none.
	hops   []int // The node's depth, or -1 if it is not connected to the origin.
}

// treeOf returns the broadcast tree for the writes that the node "origin" has made since it last started.
func treeOf(s *sim.Swarm, origin int) tree {
	t := tree{make([]int, s.Len()), make([]int, s.Len())}
	for i := range s.Len() {
		t.parent[i], t.hops[i] = -1, -1
		s.Origins(i, func(o sim.Origin) bool {
			if o.Node == origin && o.Incarnation == s.Incarnation(origin) {
				t.parent[i] = o.Parent
			}
			return true
		})
	}
	t.parent[origin] = -1
	for i := range s.Len() {
		hops, at := 0, i
		for at >= 0 && at != origin && hops <= s.Len() {
			at = t.parent[at]
			hops++
		}
		if at == origin {
			t.hops[i] = hops
		}
	}
	return t
}

// pair is a link between two nodes, with a < b.
type pair struct{ a, b int }

// links returns each pair of running nodes that has a link, in a deterministic order.
func links(s *sim.Swarm) []pair {
	there := map[pair]bool{}
	var all []pair
	for i := range s.Len() {
		for _, p := range s.Links(i) {
			l := pair{min(i, p), max(i, p)}
			if s.Running(p) && !there[l] {
				there[l] = true
				all = append(all, l)
			}
		}
	}
	return all
}

// point is a position relative to the center of the drawing, with X increasing to the right and Y downward.
type point struct{ X, Y float64 }

func (p point) scaled(f float64) point { return point{p.X * f, p.Y * f} }

func (p point) plus(q point) point { return point{p.X + q.X, p.Y + q.Y} }

func (p point) length() float64 { return math.Hypot(p.X, p.Y) }

// onCircle returns the ith of n evenly spaced points on a circle around the center, clockwise from the top.
func onCircle(i, n int, radius float64) point {
	sin, cos := math.Sincos(2 * math.Pi * float64(i) / float64(n))
	return point{radius * sin, -radius * cos}
}

// ringPlaces returns each node's position on a single circle, in ring order.
func ringPlaces(s *sim.Swarm, radius float64) []point {
	places := make([]point, s.Len())
	for i, node := range s.Ring() {
		places[node] = onCircle(i, s.Len(), radius)
	}
	return places
}

// twoCircles returns each node's position on one of two circles, in ring order. The argument "apart" is the
// horizontal distance from the center of the drawing to the center of each circle.
func twoCircles(s *sim.Swarm, left []bool, radius, apart float64) []point {
	places := make([]point, s.Len())
	for _, side := range []bool{true, false} {
		var nodes []int
		for _, node := range s.Ring() {
			if left[node] == side {
				nodes = append(nodes, node)
			}
		}
		middle := point{X: apart}
		if side {
			middle.X = -apart
		}
		for i, node := range nodes {
			places[node] = onCircle(i, len(nodes), radius).plus(middle)
		}
	}
	return places
}

// bend returns the Bézier control point of the curve from a to b. Longer links bend more toward the center, which
// makes links across the circle easy to tell from links between neighbors.
func bend(a, b point, radius float64) point {
	half := a.plus(b).scaled(0.5)
	apart := a.plus(b.scaled(-1)).length() / (2 * radius)
	return half.scaled(1 - 0.75*apart)
}
