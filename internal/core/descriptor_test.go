package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Another node, or an earlier incarnation, has overwritten this node's descriptor with a later timestamp. The node
// must publish its own again, at most once per ping interval.
func TestOwnDescriptorReplacesOthers(t *testing.T) {
	earlier := func(p *peer) core.Origin { return core.Origin{Node: 1, Incarnation: 100} }
	other := func(p *peer) core.Origin { return core.Origin{Node: 7, Incarnation: p.inc} }
	tests := []struct {
		name    string
		origin  func(*peer) core.Origin
		deleted bool
	}{
		{name: "an earlier incarnation", origin: earlier},
		{name: "another node", origin: other},
		{name: "another node deletes it", origin: other, deleted: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			w.describe(1)
			p := w.admitted(t, 7, 1, wire.Chord)
			o := tt.origin(p)
			own := func() *core.Record { return w.nodes[1].core.Record("node:1") }
			write := func(seq uint64) int64 {
				stamp := hour + int64(seq)*second
				if tt.deleted {
					p.send(frame(tombstone(o, seq, "node:1", stamp, hour), claim(o, seq-1, seq)))
				} else {
					p.send(frame(info(o, seq, "node:1", descriptor(1), stamp, hour), claim(o, seq-1, seq)))
				}
				return epoch + stamp
			}
			for seq := range uint64(3) {
				w.idle(p, 2*second)
				stamp := write(seq + 1)
				if r := own(); r.Node != 1 || r.Incarnation != w.nodes[1].core.Incarnation() || r.State != wire.Live || r.Stamp.Wall <= stamp {
					t.Fatalf("the node holds %s of incarnation %d, want its own, timestamped later", show(r), r.Incarnation)
				}
			}
			// A suspicion of the overwritten descriptor is obsolete, and needs no refutation.
			p.send(frame(info(other(p), 10, fmt.Sprint("suspect:1:", epoch+hour+3*second), fmt.Sprint(5*second), 2*second, hour)))
			if n := countEventsOf(w, 1, core.Refuting, 7); n != 0 {
				t.Errorf("%d refutations, want none", n)
			}
			written := w.nodes[1].core.Marks()[w.origin(1)]
			for seq := range uint64(20) {
				w.idle(p, 100*ms)
				write(seq + 5)
			}
			if n := w.nodes[1].core.Marks()[w.origin(1)] - written; n < 1 || n > 3 {
				t.Errorf("the node wrote its descriptor %d times within two seconds, want 1 to 3", n)
			}
			w.idle(p, 2*second)
			if r := own(); r.Node != 1 || r.Incarnation != w.nodes[1].core.Incarnation() {
				t.Errorf("in the end the node holds %s, want its own descriptor", show(r))
			}
		})
	}
}

// A node acquires an ID whose earlier incarnation is still a member. It must not dial that member's address.
func TestNodeWithLateIDDoesNotDialItself(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Node = 0 })
	w.manualDials = true
	w.start(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	old := core.Origin{Node: 5, Incarnation: 100}
	p.send(frame(
		info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1),
		info(old, 1, "node:5", descriptor(5), 1, hour), claim(old, 0, 1)))
	w.command(1, core.Command{Op: core.OpDescriptor, Node: 5, Key: "node:5", Value: descriptor(5)})
	w.idle(p, 20*second)
	if n := dialsTo(w, 1, 5); n != 0 {
		t.Errorf("%d dials to where its earlier incarnation was, want none", n)
	}
}

// A node must refresh its descriptor every hour, with a TTL of two hours. Above 7,200 nodes the interval grows, so
// that the cluster makes at most two refreshes per second.
func TestD20DescriptorIsRefreshed(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	for i := range uint64(3) {
		r := w.nodes[1].core.Record("node:1")
		if r.Born != w.now || r.TTL != 2*hour {
			t.Errorf("after %d h the node holds %s with ttl %d s, want a new write to live for 2 h", i, show(r), r.TTL/second)
		}
		w.now += hour
		w.do(1, core.Input{Kind: core.InDeadline})
	}
	for n, want := range map[int]int64{1: hour, 7200: hour, 7202: 3601 * second, 72_000: 10 * hour} {
		if got := core.DescriptorPeriod(n); got != want {
			t.Errorf("of %d nodes each writes its own all %d s, want %d", n, got/second, want/second)
		}
	}
}

// A node without an ID joins, receives and relays entries, but must not publish anything or dial members. Once it
// has an ID, it must tell its peers and become a regular member.
func TestD23NodeWithoutIDPublishesNothing(t *testing.T) {
	w := newWorld(3, func(c *core.Config) {
		if c.Node == 2 {
			c.Node = 0
			c.OwnInfos = []core.OwnInfo{{Key: "kept", Value: "by 2", TTL: hour}}
		}
	})
	w.manualDials = true
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.nodes[3].seeds = []wire.Addr{addrOf(2)}
	w.nodes[2].cfg.Addr, w.nodes[3].cfg.Addr = addrOf(2), addrOf(3)
	w.start(1, 2)
	w.describe(1)
	w.connect(2, w.nodes[2].dials[0])
	w.drain()
	if f, err := decode(w.wire(2, 1).out[0]); err != nil || f.NodeID != 0 || !f.Hello.Leaf {
		t.Errorf("sends the Hello %+v, want a leaf without an ID", f)
	}
	w.settle()
	w.start(3)
	w.connect(3, w.nodes[3].dials[0])
	w.drain()
	w.settle()
	w.add(1, "k", "v", 0)
	w.run(second)
	for i := 2; i <= 3; i++ {
		if live(w.nodes[i].core.Record("k")) == nil || live(w.nodes[i].core.Record("node:1")) == nil {
			t.Errorf("node %d is missing the entries of node 1", i)
		}
	}
	if err := w.add(2, "mine", "v", 0); err != core.NoNodeID {
		t.Errorf("a write without an ID returns %d, want %d", err, core.NoNodeID)
	}
	if r := w.nodes[2].core.Record("kept"); r != nil {
		t.Errorf("the node without an ID keeps %s, want nothing", show(r))
	}
	p, member := w.admitted(t, 10, 1, wire.Chord), core.Origin{Node: 30, Incarnation: 100}
	p.send(firstDescriptor(member))
	w.run(5 * second)
	if live(w.nodes[2].core.Record("node:30")) == nil {
		t.Error("the node without an ID does not get the descriptor of node 30")
	}
	if n := len(w.nodes[2].dials); n != 1 {
		t.Errorf("the node without an ID dials %+v, want only its seed", w.nodes[2].dials)
	}
	w.describe(2)
	var declared []wire.Origin
	for _, b := range w.wire(2, 1).out {
		f, err := decode(b)
		if err != nil {
			t.Fatal(err)
		}
		declared = append(declared, f.Origins...)
	}
	if len(declared) == 0 || declared[0].NodeID != 2 || declared[0].Sponsor != 1 {
		t.Errorf("once it has its ID, the node declares %+v, want node 2 with contact node 1", declared)
	}
	w.settle()
	for _, l := range w.nodes[1].core.Links()[:1] {
		if l.Node != 2 || l.Incarnation != w.nodes[2].core.Incarnation() || !l.Admitted {
			t.Errorf("node 1 lists the link as %+v, want one to node 2", l)
		}
	}
	w.run(second)
	for i := 1; i <= 3; i++ {
		if live(w.nodes[i].core.Record("node:2")) == nil || live(w.nodes[i].core.Record("kept")) == nil {
			t.Errorf("node %d is missing the descriptor of node 2 or the entry that it keeps", i)
		}
	}
	if err := w.command(2, core.Command{Op: core.OpDescriptor, Node: 7, Key: "node:7"}); err != core.NodeIDSet {
		t.Errorf("a second ID is answered %d, want %d", err, core.NodeIDSet)
	}
	w.wantValid(t)
}
