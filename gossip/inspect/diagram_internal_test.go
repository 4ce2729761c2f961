package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestDiagramFits draws clusters of many sizes and numbers of partitions. Every node must be inside
// the diagram, and no two may have the same position.
func TestDiagramFits(t *testing.T) {
	for _, size := range []int{1, 2, 3, 12, 30, 60, 200, maxDots} {
		for _, parts := range []int{1, 2, 3, 10, size / 2, size} {
			if parts < 1 || parts > size {
				continue
			}
			n := &topology{at: map[gossip.NodeID]int{}, links: map[pair]string{}}
			for i := range size {
				n.add(gossip.NodeID(i+1), fmt.Sprint("node-", i+1), alive)
				n.dots[i].needsLinks = true
				if i >= parts {
					n.links[pairOf(gossip.NodeID(i+1), gossip.NodeID(i+1-parts))] = solid
				}
			}
			n.dots[0].Self = true
			n.split()
			p := draw(n, nil)
			if p.Parts != parts {
				t.Errorf("%d nodes in %d parts are drawn in %d", size, parts, p.Parts)
			}
			taken := map[[2]int]bool{}
			for _, d := range p.Dots {
				if d.X < d.R || d.X > width-d.R || d.Y < d.R || d.Y > height-d.R || taken[[2]int{d.X, d.Y}] {
					t.Fatalf("%d nodes in %d parts: node %d is at %d, %d", size, parts, d.ID, d.X, d.Y)
				}
				taken[[2]int{d.X, d.Y}] = true
			}
			for _, l := range p.Lines {
				if strings.Contains(l.Path, "-") {
					t.Fatalf("%d nodes in %d parts: a link is outside the diagram: %s", size, parts, l.Path)
				}
			}
		}
	}
}
