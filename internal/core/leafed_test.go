package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node and its leaf node are partitioned for two days. After the partition heals, an entry deleted in the
// meantime must stay deleted, and an entry that the isolated node wrote must reach all nodes.
func TestNodeWithLeafReturnsAfterLongPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates four nodes for 54 hours, twice")
	}
	for _, dials := range []bool{false, true} {
		w := newWorld(4, func(c *core.Config) {
			c.Timers.Ping = 60 * second
			if c.Node == 4 {
				c.Node = 0
			}
		})
		for i, seed := range map[int]uint64{2: 1, 3: 1, 4: 3} {
			w.nodes[i].seeds = []wire.Addr{addrOf(seed)}
		}
		for i := 1; i <= 4; i++ {
			w.start(i)
			if i < 4 {
				w.describe(i)
			}
			w.run(second)
		}
		w.run(60 * second)
		w.add(1, "deleted", "v", 0)
		w.run(60 * second)
		if w.linkOf(4, 3) == 0 || live(w.nodes[4].core.Record("deleted")) == nil {
			t.Fatal("the leaf has no link")
		}
		at := [4]wire.Addr{1: w.nodes[1].cfg.Addr, 2: w.nodes[2].cfg.Addr, 3: w.nodes[3].cfg.Addr}
		for i := 1; i <= 3; i++ {
			w.nodes[i].cfg.Addr = wire.Addr{} // makes dials fail
		}
		w.sever(1, 3)
		w.sever(2, 3)
		w.run(hour)
		w.remove(2, "deleted")
		w.add(3, "alone", "v", 0)
		w.run(50 * hour)
		if dials {
			w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = at[1], at[2]
		} else {
			w.nodes[3].cfg.Addr = at[3]
		}
		w.run(hour)
		w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr, w.nodes[3].cfg.Addr = at[1], at[2], at[3]
		w.run(2 * hour)
		for i := 1; i <= 4; i++ {
			if rec := w.nodes[i].core.Record("deleted"); live(rec) != nil {
				t.Errorf("the node dials %t: node %d holds %s, which was deleted", dials, i, show(rec))
			}
			if rec := w.nodes[i].core.Record("alone"); live(rec) == nil {
				t.Errorf("the node dials %t: node %d is missing what was written alone", dials, i)
			}
		}
	}
}
