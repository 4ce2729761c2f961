package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
)

// renaming returns the command that switches process i to its spare ID.
func (w *world) renaming(i int) *core.Command {
	id := w.nodes[i].spareID
	value := strings.ReplaceAll(descriptor(id), addrOf(id).Address, addrOf(uint64(i)).Address)
	return &core.Command{Op: core.OpRename, Node: id, Key: fmt.Sprint("node:", id), Value: value}
}

// A process starts with an ID that is in use, writes some entries, and switches to another ID when it detects the
// conflict. Both processes must end up as members, and the entries must be republished under the new ID with their
// original TTL.
func TestLaterProcessTakesAnotherID(t *testing.T) {
	for _, tt := range []struct {
		name   string
		skew   int64
		others int
	}{
		{"in a cluster", 0, 3},
		{"in a cluster, and a clock at 1970", -epoch, 3},
		{"nobody else is there", 0, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range workload[uint64](20, 2) {
				first := tt.others + 1
				later := first + 1
				w := nodesWithOneID(later, first, seed)
				w.nodes[later].seeds = append(w.nodes[later].seeds, addrOf(uint64(first)))
				for i := 1; i <= first; i++ {
					w.launch(i)
				}
				w.add(first, "a", "of the first", 0)
				w.run(60 * second)
				n := &w.nodes[later]
				n.skew, n.stored, n.spareID = tt.skew, w.nodes[first].stored, 99
				w.launch(later)
				w.add(later, "b", "of the later one", hour)
				w.add(later, "c", "deleted", 0)
				w.remove(later, "c")
				w.run(10 * second)
				if !n.up || !w.nodes[first].up || n.spareID != 0 {
					t.Fatalf("seed %d: the first runs: %t, the later one: %t, with its old ID: %t; want both, with two IDs", seed, w.nodes[first].up, n.up, n.spareID != 0)
				}
				for i := 1; i <= later; i++ {
					for id, at := range map[int]int{first: first, 99: later} {
						if r := w.nodes[i].core.Record(fmt.Sprint("node:", id)); live(r) == nil || !strings.Contains(r.Value(), addrOf(uint64(at)).Address) {
							t.Errorf("seed %d: node %d has %s, want a descriptor with the address of process %d", seed, i, show(r), at)
						}
					}
					if r := w.nodes[i].core.Record("b"); live(r) == nil || r.Node != 99 || r.TTL != hour || r.Born < w.now-11*second {
						t.Errorf("seed %d: node %d has %s, want an entry of node 99", seed, i, show(r))
					}
					if r := w.nodes[i].core.Record("c"); live(r) != nil {
						t.Errorf("seed %d: node %d has %s, which was deleted", seed, i, show(r))
					}
					if d := w.differ(1, i); d != "" {
						t.Errorf("seed %d: %s", seed, d)
					}
				}
				w.run(60 * second) // the conflict must cause no further activity
				for i := 1; i <= later; i++ {
					if w.nodes[i].events = nil; !w.nodes[i].up {
						t.Errorf("seed %d: process %d has stopped", seed, i)
					}
				}
				w.run(60 * second)
				for i := 1; i <= later; i++ {
					if len(w.nodes[i].events) > 0 {
						t.Errorf("seed %d: process %d reports %+v after two minutes", seed, i, w.nodes[i].events)
					}
				}
				w.wantValid(t)
			}
		})
	}
}
