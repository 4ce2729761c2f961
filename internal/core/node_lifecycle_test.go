package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// follows reports whether inc is a valid successor of the incarnation seen. A process adds an offset of up to 2^20.
func follows(inc, seen uint64) bool { return inc > seen && inc <= seen+1<<20 }

// Two peers refuse a node in turn, because each remembers a different, higher incarnation of it. The node must move
// past both and keep running.
func TestPeersRememberDifferentIncarnations(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(10), addrOf(11)}
	w.start(1)
	n := &w.nodes[1]
	inc := n.core.Incarnation()
	for i := range uint64(2) {
		p := w.answer(t, 1, n.dials[len(n.dials)-1], 10+i)
		p.drop()
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Refused, Refusal: wire.DuplicateNode, KnownIncarnation: inc + 1000_000_000*(i+1)})
		p.close()
		w.run(200 * ms)
	}
	if n.fatal != 0 || !follows(n.core.Incarnation(), inc+2000_000_000) {
		t.Errorf("fatal %d, incarnation +%d, want 0 and one after +2000000000", n.fatal, n.core.Incarnation()-inc)
	}
}

// A node acquires an ID for which it already knows a higher incarnation. It must choose an even higher one.
func TestLateIDFollowsKnownIncarnation(t *testing.T) {
	w := newWorld(2, func(c *core.Config) {
		if c.Node == 2 {
			c.Node = 0
		}
	})
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	p := w.admitted(t, 10, 1, wire.Chord)
	known := core.Origin{Node: 2, Incarnation: uint64(epoch + hour)} // from a run with a fast clock
	p.send(frame(info(known, 1, "k", "v", 1, 0), claim(known, 0, 1)))
	w.start(2)
	w.run(second)
	w.describe(2)
	w.run(10 * second)
	if got := w.nodes[2].core.Incarnation(); got <= known.Incarnation {
		t.Errorf("node 2 publishes under %d, want one after %d", got, known.Incarnation)
	}
}

// A peer restarts while its old link is still open, and the new link must replace the old one. An old process that
// sent no rank, as a client does, gets a Bye. A peer with an older incarnation must be refused and told the
// known one.
func TestNewerIncarnationReplacesLink(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	q := w.dialIn(t, 10, 1)
	q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Incarnation: p.inc + 1, Instance: 5})
	if f := q.recv(); f.Hello.Verdict != wire.Admitted {
		t.Fatalf("the newer incarnation is answered %+v", f.Hello)
	}
	if f := p.recv(); f == nil || f.Bye == nil || f.Bye.Reason != wire.DuplicateNode {
		t.Errorf("the older incarnation gets %+v, want a Bye for DuplicateNode", f)
	}
	admitted := 0
	for _, l := range w.nodes[1].core.Links() {
		if l.Admitted {
			admitted++
		}
	}
	if admitted != 1 {
		t.Errorf("%d links are admitted, want 1", admitted)
	}
	w.run(second + ms)
	if p.up() || !q.up() {
		t.Errorf("a second later the older incarnation's link is up: %t, the newer's: %t", p.up(), q.up())
	}
	r := w.dialIn(t, 10, 1)
	r.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Incarnation: p.inc, Instance: 6})
	if f := r.recv(); f.Hello.Verdict != wire.Refused || f.Hello.Refusal != wire.DuplicateNode || f.Hello.KnownIncarnation != p.inc+1 {
		t.Errorf("an older incarnation is answered %+v, want a refusal that names incarnation %d", f.Hello, p.inc+1)
	}
}

// A node restarts with an empty disk and a slow clock. It must move past the incarnation that its peer knows, and
// recover its earlier writes.
func TestRestartWithClockBehind(t *testing.T) {
	w := linkedPair(nil)
	first := w.nodes[2].core.Incarnation()
	w.add(2, "k", "v", 0)
	w.run(second)
	w.sever(1, 2)
	w.crash(2)
	w.nodes[2].skew = -24 * hour
	w.start(2)
	w.describe(2)
	w.run(10 * second)
	if got := w.nodes[2].core.Incarnation(); !follows(got, first) {
		t.Errorf("the incarnation is %d, want the one after %d", got, first)
	}
	if r := w.nodes[2].core.Record("k"); live(r) == nil || r.Incarnation != first {
		t.Errorf("the node holds %s of incarnation %d, want its write of incarnation %d", show(r), r.Incarnation, first)
	}
	if w.nodes[2].fatal != 0 {
		t.Error("the node has stopped as a duplicate of its earlier incarnation")
	}
	agree(t, w, 1, 2)
}

func TestIncarnationFollowsStoredOne(t *testing.T) {
	now := uint64(epoch + second)
	for _, tt := range []struct{ stored, after uint64 }{{0, now - 1}, {now - 1, now - 1}, {now, now}, {now + 7, now + 7}} {
		w := newWorld(1, nil)
		w.nodes[1].stored = tt.stored
		w.start(1)
		if got := w.nodes[1].core.Incarnation(); !follows(got, tt.after) || w.nodes[1].persists[0] != got {
			t.Errorf("with %d stored, the incarnation is %d and %d is saved, want the one after %d", tt.stored, got, w.nodes[1].persists[0], tt.after)
		}
	}
}

// When peers report a higher incarnation of the node, it must move past it, but at most once per second.
func TestPeerReportsRaiseIncarnation(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	n := &w.nodes[1]
	first := n.core.Incarnation()
	for _, tt := range []struct {
		wait   int64
		told   uint64
		raises bool
	}{{0, 0, false}, {0, 1e9, true}, {second - 1, 2e9, false}, {1 + second, 3e9, true}} { // the postponed raise comes in between
		w.run(tt.wait)
		was := n.core.Incarnation()
		p.send(wire.AppendOrigins(nil, wire.Origin{NodeID: 1, Incarnation: first + tt.told}))
		got := n.core.Incarnation()
		if tt.raises && !follows(got, first+tt.told) || !tt.raises && got != was {
			t.Errorf("after a report of incarnation +%d the node has +%d, before +%d; want a raise: %t", tt.told, got-first, was-first, tt.raises)
		}
	}
	if n.fatal != 0 {
		t.Errorf("the node stops for reason %d", n.fatal)
	}
}

func TestNodeIsSilentUntilIncarnationIsDurable(t *testing.T) {
	w := newWorld(1, nil)
	w.manualPersist = true
	w.nodes[1].seeds = []wire.Addr{addrOf(10)}
	w.start(1)
	n := &w.nodes[1]
	w.run(5 * second)
	p := w.dialIn(t, 10, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	w.run(second)
	if len(n.dials) > 0 || p.bytes() != nil {
		t.Fatalf("the node dials %v or answers before its incarnation is durable", n.dials)
	}
	w.finishPersist(1)
	w.drain()
	f := p.recv()
	if f == nil || f.Hello == nil || f.Hello.Incarnation != n.persists[0] {
		t.Fatalf("the node sends %+v, want a Hello with incarnation %d", f, n.persists[0])
	}
	w.run(second)
	p.drop()
	p.send(wire.AppendOrigins(nil, wire.Origin{NodeID: 1, Incarnation: n.persists[0] + 5}))
	if len(n.persists) != 2 || !follows(n.persists[1], n.persists[0]+5) || w.countEvents(1, core.IncarnationRaised) != 1 {
		t.Fatalf("after a report of a newer incarnation the node saves %v, want the one after +5; events are %+v", n.persists, n.events)
	}
	w.add(1, "k", "v", 0)
	w.run(second)
	if b := p.bytes(); b != nil {
		t.Error("the node sends a frame before its incarnation is durable")
	}
	w.do(1, core.Input{Kind: core.InPersisted, Incarnation: n.persists[0]})
	if b := p.bytes(); b != nil {
		t.Error("the node sends a frame when only its older incarnation is durable")
	}
	w.finishPersist(1)
	w.drain()
	f = p.recv()
	if f == nil || f.Hello == nil || f.Hello.Incarnation != n.persists[1] {
		t.Errorf("the node sends %+v, want a Hello with incarnation %d", f, n.persists[1])
	}
	w.wantValid(t)
}

// Another process with the node's ID raises its incarnation in response to the node's, and then stops. Nobody mentions it again.
func TestSecondRaiseIsPostponed(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	n := &w.nodes[1]
	for range 2 {
		p.send(wire.AppendOrigins(nil, wire.Origin{NodeID: 1, Incarnation: n.persists[len(n.persists)-1] + 5}))
		w.run(100 * ms)
	}
	if len(n.persists) != 2 {
		t.Fatalf("the node has saved %v within a second, want one raise", n.persists)
	}
	w.run(second)
	if len(n.persists) != 3 || !follows(n.persists[2], n.persists[1]+5) {
		t.Errorf("the node has saved %v, want a second raise above the last report", n.persists)
	}
}

// A frame that names two incarnations of one ID declares only one. The other must raise the incarnation too, because peers that
// know it have freed the node's announcements.
func TestUndeclaredIncarnationRaises(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	twin := core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation() + 5}
	p.send(wire.AppendRange(nil, wire.Range{NodeID: twin.Node, Incarnation: twin.Incarnation, To: 1}))
	if got := w.nodes[1].core.Incarnation(); !follows(got, twin.Incarnation) {
		t.Errorf("the incarnation is %d, want the one after %d", got, twin.Incarnation)
	}
}

// A second process with the node's ID has joined through a peer, and stops as soon as it meets the node. The peer may not pass
// its descriptor on, for example because it is in another zone.
func TestMeetingADuplicateRaises(t *testing.T) {
	w := newWorld(2, nil)
	w.assemble(2, 0)
	w.run(10 * second)
	twin, inc := w.dialIn(t, 1, 1), w.nodes[1].core.Incarnation()+5
	twin.send(wire.AppendHello(nil, 1, addrOf(9), &wire.Hello{
		MinVersion: 1, MaxVersion: 1, ClusterID: "test", Reason: wire.Join, Incarnation: inc, Instance: 5,
	}, false))
	if n := &w.nodes[1]; !follows(n.core.Incarnation(), inc) || n.fatal != 0 {
		t.Errorf("the incarnation is %d and the reason to stop %d, want the one after %d, and 0", n.core.Incarnation(), n.fatal, inc)
	}
}

// A joining node has entries from its earlier incarnation. Like any node that has more than its own current writes,
// it must be sent high-water marks.
func TestJoiningNodeWithOldEntriesGetsMarks(t *testing.T) {
	w, _ := nodeWithPeer(t, nil)
	q := w.dialIn(t, 11, 1)
	b := wire.AppendHello(nil, q.id, addrOf(q.id), &wire.Hello{
		MinVersion: 1, MaxVersion: 1, ClusterID: "test", Reason: wire.Join, Incarnation: q.inc, Instance: 5,
	}, false)
	q.send(wire.AppendMarksEnd(wire.AppendMark(b, wire.Mark{NodeID: q.id, Incarnation: q.inc - 1, Seq: 3})))
	w.run(5 * ms)
	for f := q.recv(); f != nil; f = q.recv() {
		if f.MarksEnd {
			return
		}
	}
	t.Error("the joining node gets no marks")
}

// A peer reports the maximum incarnation for the node's ID, which has no successor. The node must ignore it and
// remain able to write, whether or not it already has its ID.
func TestMaxIncarnationIsIgnored(t *testing.T) {
	last := core.Origin{Node: 1, Incarnation: 1<<62 - 1}
	t.Run("with an ID", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(declare(last, 0)))
		w.run(2 * second)
		next := core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation() + 5}
		p.send(frame(declare(next, 0)))
		if got := w.nodes[1].core.Incarnation(); !follows(got, next.Incarnation) {
			t.Errorf("the incarnation is %d, want the one after %d", got, next.Incarnation)
		}
		if got := w.add(1, "k", "v", 0); got != core.OK {
			t.Errorf("a write returns %d", got)
		}
	})
	t.Run("without an ID", func(t *testing.T) {
		w := newWorld(1, func(c *core.Config) { c.Node = 0 })
		w.start(1)
		p := w.dialIn(t, 10, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord})
		p.send(frame(declare(last, 0)))
		if got := w.describe(1); got != core.OK {
			t.Errorf("the descriptor returns %d", got)
		}
		if got := w.add(1, "k", "v", 0); got != core.OK {
			t.Errorf("a write returns %d", got)
		}
	})
}
