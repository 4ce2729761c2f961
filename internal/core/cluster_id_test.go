package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node without a cluster ID must adopt the first one that it learns, and refuse any other afterward.
func TestFirstClusterIDIsAdopted(t *testing.T) {
	none := func(c *core.Config) { c.ClusterID = "" }
	a := core.Origin{Node: 10, Incarnation: 100}
	tests := []struct {
		name string
		play func(w *world)
	}{
		{"of a peer that dials", func(w *world) {
			w.dialIn(t, 10, 1).hello(wire.Hello{ClusterID: "first", Reason: wire.Join})
		}},
		{"of a peer that answers", func(w *world) {
			p := w.answer(t, 1, w.nodes[1].dials[0], 10)
			p.hello(wire.Hello{ClusterID: "first", Reason: wire.Join, Verdict: wire.Admitted})
		}},
		{"of an entry", func(w *world) {
			p := w.dialIn(t, 10, 1)
			p.hello(wire.Hello{Reason: wire.Join})
			p.send(frame(info(a, 1, "cluster-id", "first", 1, 0), claim(a, 0, 1)))
		}},
		{"of its application", func(w *world) { w.add(1, "cluster-id", "first", 0) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, none)
			w.manualDials = true
			w.nodes[1].seeds = []wire.Addr{addrOf(10)}
			w.start(1)
			tt.play(w)
			if !slices.ContainsFunc(w.nodes[1].events, func(e core.Event) bool { return e.Kind == core.ClusterAdopted && e.Text == "first" }) {
				t.Errorf("events are %+v, want ClusterAdopted for \"first\"", w.nodes[1].events)
			}
			q := w.dialIn(t, 11, 1)
			q.hello(wire.Hello{ClusterID: "second", Reason: wire.Join})
			if f := q.recv(); f.Hello.Refusal != wire.OtherCluster || f.Hello.ClusterID != "first" {
				t.Errorf("answers another cluster %+v", f.Hello)
			}
			r := w.dialIn(t, 12, 1)
			r.hello(wire.Hello{Reason: wire.Join})
			b := core.Origin{Node: 12, Incarnation: 100}
			r.send(frame(info(b, 1, "cluster-id", "second", 9, 0), claim(b, 0, 1)))
			if rec := w.nodes[1].core.Record("cluster-id"); rec != nil && rec.Value() == "second" || w.countEvents(1, core.InfoRefused) != 1 || !r.up() {
				t.Errorf("after an entry with another cluster's ID, the node holds %s, events are %+v, and the link is up: %t; want it refused, and the link up", show(rec), w.nodes[1].events, r.up())
			}
			if got := w.add(1, "cluster-id", "second", 0); got != core.OtherCluster {
				t.Errorf("a write of another cluster's ID returns %d, want %d", got, core.OtherCluster)
			}
		})
	}
}

// Four nodes form a chain. The outer two have different cluster IDs, and the inner two have none. A node that
// adopts an ID tells its peers, which either adopt it too or close the link. Data must not cross between the
// clusters.
func TestAdoptedClusterIDPropagates(t *testing.T) {
	for name, id := range map[string]func(uint64) uint64{
		"with IDs":    func(n uint64) uint64 { return n },
		"without IDs": func(n uint64) uint64 { return map[uint64]uint64{1: 1, 4: 4}[n] },
	} {
		for _, late := range []bool{false, true} { // if late, node 4 connects after node 1's cluster ID has spread
			w := newWorld(4, func(c *core.Config) {
				c.ClusterID = map[uint64]string{1: "a", 4: "b"}[c.Node]
				c.Node = id(c.Node)
			})
			w.manualDials = true
			w.start(1, 2, 3, 4)
			link := func(i, j int) {
				w.nodes[i].seeds = []wire.Addr{addrOf(uint64(j))}
				w.command(i, core.Command{Op: core.OpResolvers, Resolvers: 1})
				w.run(2 * second)
				w.connect(i, w.nodes[i].dials[len(w.nodes[i].dials)-1])
				w.drain()
				if late || i == 2 {
					w.run(100 * ms)
				}
			}
			link(2, 3)
			link(1, 2)
			link(4, 3)
			w.add(1, "of a", "1", 0)
			w.add(4, "of b", "1", 0)
			w.run(2 * second)
			if r := w.nodes[4].core.Record("of a"); r != nil {
				t.Errorf("%s, late %t: a node of cluster b holds %s", name, late, show(r))
			}
			if r := w.nodes[1].core.Record("of b"); r != nil {
				t.Errorf("%s, late %t: a node of cluster a holds %s", name, late, show(r))
			}
			third := "a" // the cluster that node 3 ended up in
			if w.linkOf(3, 4) != 0 {
				third = "b"
			}
			if w.linkOf(2, 1) == 0 || late && third != "a" || (w.linkOf(2, 3) != 0) != (third == "a") {
				t.Errorf("%s, late %t: links 1-2: %t, 2-3: %t, 3-4: %t", name, late, w.linkOf(1, 2) != 0, w.linkOf(2, 3) != 0, w.linkOf(3, 4) != 0)
			}
			w.wantValid(t)
		}
	}
}
