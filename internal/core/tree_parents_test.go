package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// When the link to the parent closes, the node must not graft one of its own children.
func TestChildIsNotBackupParent(t *testing.T) {
	for _, first := range []bool{true, false} { // whether the child was the first of the two backup parents
		tr := newTree(t, nil)
		child, other := tr.peer, tr.other
		if !first {
			child, other = tr.other, tr.peer
		}
		for _, p := range []*peer{tr.peer, tr.other} {
			tr.advertise(p, tr.seq, 1)
		}
		tr.graft(child)
		tr.parent.close()
		if s := child.recvAll(); len(s.grafts) != 0 {
			t.Errorf("the child, first backup parent: %t, gets %v, want no graft", first, s)
		}
		if s := other.recvAll(); len(s.grafts) != 1 {
			t.Errorf("the other backup parent gets %v, want a graft", s)
		}
	}
}

// A peer that advertises a higher hop count than the node's may be its descendant. It must not be grafted, even when
// both the parent and the backup parent are lost.
func TestDescendantIsNotBackupParent(t *testing.T) {
	tr := newTree(t, nil)
	a := tr.admitted(t, 13, 1, wire.Chord)
	tr.graft(tr.peer) // a child
	tr.parent.send(update(tr.writer, tr.seq+1, 1))
	tr.advertise(a, tr.seq+1, 1)
	tr.advertise(tr.other, tr.seq+1, 3) // a grandchild
	tr.run(100 * ms)
	a.close()
	tr.parent.close()
	for _, p := range []*peer{tr.peer, tr.other} {
		if s := p.recvAll(); len(s.grafts) != 0 {
			t.Errorf("the descendant %d gets %v, want no graft", p.id, s)
		}
	}
}

// The node has two backup parents. When the parent is lost, it must graft the second one if the first is
// disconnected or is already the second parent.
func TestSecondBackupParentIsGrafted(t *testing.T) {
	for _, parents := range []int{1, 2} {
		w := newWorld(1, func(c *core.Config) { c.Parents = parents })
		w.start(1)
		from, q, r := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord), w.admitted(t, 12, 1, wire.Chord)
		o, seq := core.Origin{Node: 20, Incarnation: 100}, uint64(1)
		from.send(update(o, seq, 3))
		for _, p := range []*peer{q, r} { // the tree is too new to get a second parent
			p.send(advertOver(o, seq, 3))
		}
		for range 4 {
			seq++
			from.send(update(o, seq, 3))
			w.run(50 * ms)
		}
		if parents == 1 {
			q.close()
		} else {
			q.send(advertOver(o, seq, 3))
			if s := w.nodes[1].core.SecondParent(o); s != q.link() {
				t.Fatalf("the second parent is link %d, want %d", s, q.link())
			}
		}
		r.drop()
		from.close()
		if s := r.recvAll(); len(s.grafts) != 1 || s.grafts[0].NodeID != o.Node {
			t.Errorf("%d parents: the second backup parent gets %v, want a graft", parents, s)
		}
		for _, err := range w.check() {
			t.Errorf("%d parents: %v", parents, err)
		}
	}
}

// A replaced parent becomes the first backup parent, and may already have been a backup. Once it grafts this node,
// it must not be a backup at all.
func TestFormerParentThatGraftsIsNotBackupParent(t *testing.T) {
	for _, first := range []bool{false, true} { // whether it was the first of the two backup parents before
		tr := newTree(t, nil)
		tr.push(tr.parent, 3)
		if first {
			tr.advertise(tr.other, tr.seq, 3)
		}
		tr.advertise(tr.peer, tr.seq, 3)
		tr.advertise(tr.other, tr.seq, 3)
		tr.run(100 * ms)
		tr.seq++
		tr.advertise(tr.other, tr.seq, 3)
		tr.run(60 * ms)
		tr.wantParents(tr.other, nil)
		tr.parent.send(update(tr.writer, tr.seq, 3))
		tr.run(200 * ms)
		tr.graft(tr.other)
		tr.other.drop()
		tr.parent.close()
		if s := tr.other.recvAll(); len(s.grafts) != 0 {
			t.Errorf("the child, first backup parent: %t, gets %v, want no graft", first, s)
		}
		if s := tr.peer.recvAll(); len(s.grafts) != 1 {
			t.Errorf("the other backup parent gets %v, want a graft", s)
		}
	}
}

// A node without a parent for an origin must graft the next node that joins, if that node's high-water marks
// include the origin.
func TestOrphanGraftsNewLink(t *testing.T) {
	for _, tt := range []struct{ asks, knows, others bool }{
		{false, false, false}, {false, true, false}, {true, true, false}, {false, false, true}, {true, false, true}, {true, true, true},
	} {
		tr := newTree(t, nil)
		for _, p := range []*peer{tr.peer, tr.other} {
			p.close()
		}
		if tt.asks {
			tr.graft(tr.parent)
		} else {
			tr.parent.close()
		}
		p := tr.dialIn(t, 30, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
		var b []byte
		if tt.others {
			b = wire.AppendMark(b, wire.Mark{NodeID: 40, Incarnation: 1, Seq: 1})
		}
		if tt.knows {
			b = wire.AppendMark(b, wire.Mark{NodeID: tr.writer.Node, Incarnation: tr.writer.Incarnation, Seq: tr.seq})
		}
		p.send(wire.AppendMarksEnd(b))
		s := p.recvAll()
		if got := slices.ContainsFunc(s.grafts, func(g wire.Graft) bool { return g.NodeID == tr.writer.Node && g.From == tr.seq }); got != tt.knows {
			t.Errorf("%+v: the new peer gets %v", tt, s)
		}
		if got := tr.nodes[1].core.Parent(tr.writer); (got == p.link()) != tt.knows {
			t.Errorf("%+v: the parent is link %d; the new peer's link is %d", tt, got, p.link())
		}
	}
}

// The node's only remaining link is mute, although the cluster is now too small for muting. The link must be
// unmuted when the parent is lost.
func TestLostParentOpensLinkInSmallCluster(t *testing.T) {
	tr := newTree(t, nil)
	s := tr.admitted(t, 13, 1, wire.Ring)
	addMembers(tr.world, tr.parent, 90)
	tr.other.send(frame(prune(tr.writer, wire.Mute)))
	tr.run(50 * ms)
	tr.peer.close()
	s.close()
	tr.other.drop()
	tr.parent.close()
	tr.run(10 * ms)
	if m := tr.other.recvAll().modes(); !slices.Contains(m, wire.Lazy) {
		t.Errorf("the only link left stays mute: the peer gets modes %v", m)
	}
}

// A peer that pushes on a mute link becomes a parent, and the link must be unmuted.
func TestMuteParentIsOpened(t *testing.T) {
	for _, tt := range []struct {
		what    string
		parents int
		late    bool // whether the push is a duplicate
	}{
		{what: "a push brings an update first", parents: 1},
		{what: "a push brings a copy for the second parent", parents: 2, late: true},
	} {
		t.Run(tt.what, func(t *testing.T) {
			tr := newTree(t, func(c *core.Config) { c.Parents = tt.parents })
			closed := []*peer{tr.peer, tr.other, tr.admitted(t, 13, 1, wire.Chord), tr.admitted(t, 14, 1, wire.Chord), tr.admitted(t, 15, 1, wire.Chord)}
			addMembers(tr.world, tr.parent, 110)
			for _, p := range closed {
				p.send(frame(prune(tr.writer, wire.Mute)))
			}
			i := slices.IndexFunc(closed, func(p *peer) bool { return tr.nodes[1].core.Mode(p.link(), tr.writer) == wire.Mute })
			if i < 0 {
				t.Fatalf("no link is closed")
			}
			tr.peer = closed[i]
			if !tt.late {
				tr.seq++
			}
			tr.peer.send(update(tr.writer, tr.seq, 1))
			if a, b := tr.nodes[1].core.Parent(tr.writer), tr.nodes[1].core.SecondParent(tr.writer); a != tr.peer.link() && b != tr.peer.link() {
				t.Errorf("the parents are links %d and %d, want %d", a, b, tr.peer.link())
			}
			for _, err := range tr.check() {
				t.Errorf("%v", err)
			}
		})
	}
}

// A peer closes a link that it does not need. The node must graft the affected origins from the nearest peer whose
// own writes arrived over the same link. This does not apply to origins that write often, or after a crash.
func TestClosedLinkIsReplacedByPeerBehindIt(t *testing.T) {
	for _, tt := range []struct {
		name             string
		crash, elsewhere bool
		child            bool // whether the candidate peer has grafted this node
		second           bool // whether q is the second parent
		updates          uint64
		want             bool
	}{
		{name: "the origin wrote little", updates: 1, want: true},
		{name: "the origin wrote a lot", updates: 4},
		{name: "after a crash", crash: true, updates: 1},
		{name: "no peer's own entries came over the link", elsewhere: true, updates: 1},
		{name: "the peer beyond the link is a child", updates: 1, child: true},
		{name: "there is a second parent", updates: 3, second: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.Parents = 2 })
			w.start(1)
			from, q := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
			far, r := w.admitted(t, 12, 1, wire.Chord), w.admitted(t, 13, 1, wire.Chord)
			by := from
			if tt.elsewhere {
				by = q
			}
			by.send(update(core.Origin{Node: far.id, Incarnation: far.inc}, 1, 5))
			by.send(update(core.Origin{Node: r.id, Incarnation: r.inc}, 1, 2))
			o := core.Origin{Node: 20, Incarnation: 100}
			for seq := uint64(1); seq <= tt.updates; seq++ {
				from.send(update(o, seq, 3))
			}
			w.run(100 * ms)
			if tt.second {
				q.send(advertOver(o, tt.updates, 3))
			}
			for _, p := range []*peer{q, r, far} {
				p.drop()
			}
			if tt.child {
				r.send(frame(graft(o, tt.updates)))
			}
			if tt.crash {
				from.close()
			} else {
				from.send(wire.AppendBye(nil, wire.Bye{}))
			}
			for _, p := range []*peer{q, far} {
				if s := p.recvAll(); len(s.grafts) != 0 {
					t.Errorf("peer %d, which is not beyond the link or is farther, gets %v, want no graft", p.id, s)
				}
			}
			s := r.recvAll()
			if got := slices.ContainsFunc(s.grafts, func(g wire.Graft) bool { return g.NodeID == o.Node && g.Mode == wire.Eager }); got != tt.want {
				t.Errorf("the peer beyond the link gets %v, want a graft: %t", s, tt.want)
			}
		})
	}
}

// Neither a child nor a possible descendant may become the second parent. No peer may during an origin's first two
// writes, or if Config.Parents is 1.
func TestWhoBecomesSecondParent(t *testing.T) {
	for _, tt := range []struct {
		name    string
		parents int
		hops    uint32
		child   bool
		first   bool // whether this is the origin's first write
		want    int
	}{
		{name: "one hop more", parents: 2, hops: 2, want: 1},
		{name: "two hops more", parents: 2, hops: 3},
		{name: "a child", parents: 2, hops: 2, child: true},
		{name: "a first update", parents: 2, hops: 1, first: true},
		{name: "one parent", parents: 1, hops: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tr := newTree(t, func(c *core.Config) { c.Parents = tt.parents })
			if tt.first {
				tr.writer, tr.seq = core.Origin{Node: 21, Incarnation: 100}, 0
			}
			if tt.child {
				tr.graft(tr.peer)
			}
			tr.parent.send(update(tr.writer, tr.seq+1, 1))
			tr.advertise(tr.peer, tr.seq+1, tt.hops)
			if s := tr.peer.recvAll(); len(s.grafts) != tt.want {
				t.Errorf("the peer gets %v, want %d grafts", s, tt.want)
			}
		})
	}
}

// Two nodes graft each other as their second parent. The node with the lower ID must withdraw its graft and push to
// the other.
func TestLowerIDWithdrawsCrossingGraft(t *testing.T) {
	for _, lower := range []bool{true, false} {
		tr := newTree(t, func(c *core.Config) {
			c.Parents = 2
			if !lower {
				c.Node += 100
			}
		})
		tr.push(tr.parent, 1)
		tr.advertise(tr.peer, tr.seq, 1)
		tr.graft(tr.peer)
		s := tr.peer.recvAll()
		if len(s.grafts) != 1 || (len(s.prunes) == 1) != lower {
			t.Fatalf("lower ID: %t: the other node gets %v, want a graft, and a prune: %t", lower, s, lower)
		}
		if !lower {
			tr.peer.send(frame(prune(tr.writer, wire.Lazy)))
		}
		tr.push(tr.parent, 1)
		tr.run(10 * ms)
		if s := tr.peer.recvAll(); (len(s.infos) == 1) != lower {
			t.Errorf("lower ID: %t: the other node gets %v, want an entry in that case only", lower, s)
		}
		if lower {
			continue
		}
		tr.peer.send(update(tr.writer, tr.seq, 2))
		tr.run(200 * ms)
		if s := tr.peer.recvAll(); len(s.prunes) != 0 {
			t.Errorf("the second parent gets %v for its push, want no prune", s)
		}
		tr.wantParents(tr.parent, tr.peer)
	}
}

// A peer that pushes the node's own writes back to it must be pruned.
func TestOwnOriginHasNoParent(t *testing.T) {
	tr := newTree(t, twoParents)
	for range 4 {
		tr.add(1, "own", "v", 0)
		tr.run(100 * ms)
	}
	o := core.Origin{Node: 1, Incarnation: tr.nodes[1].core.Incarnation()}
	tr.parent.drop()
	tr.parent.send(update(o, tr.nodes[1].core.Marks()[o], 1))
	tr.run(100 * ms)
	if s := tr.parent.recvAll(); len(s.prunes) != 1 {
		t.Errorf("the peer that pushes the node's own entries gets %v, want a prune", s)
	}
	if p, s := tr.nodes[1].core.Parent(o), tr.nodes[1].core.SecondParent(o); p != 0 || s != 0 {
		t.Errorf("the parents of the node's own entries are links %d and %d, want none", p, s)
	}
}

// When the first parent disconnects or grafts this node, the second parent must take over without any message.
// Whichever parent is lost, the backup parent becomes the new second parent.
func TestSecondParentTakesOver(t *testing.T) {
	for _, tt := range []struct{ second, asks bool }{{false, false}, {false, true}, {true, false}} {
		tr := newTree(t, twoParents)
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		tr.advertise(tr.peer, tr.seq+1, 1)
		tr.advertise(tr.other, tr.seq+1, 1)
		tr.run(100 * ms)
		tr.peer.drop()
		tr.other.drop()
		lost, left := tr.parent, tr.peer
		if tt.second {
			lost, left = tr.peer, tr.parent
		}
		if tt.asks {
			lost.send(frame(graft(tr.writer, tr.seq+1)))
		} else {
			lost.close()
		}
		if s := left.recvAll(); len(s.grafts) != 0 {
			t.Errorf("the parent that is left gets %v, want no graft", s)
		}
		if s := tr.other.recvAll(); len(s.grafts) != 1 {
			t.Errorf("the backup parent gets %v, want a graft", s)
		}
		tr.wantParents(left, tr.other)
	}
}

// A child that has another parent also sends adverts. It must not be grafted when a parent is lost, because
// it may have lost its other parent too.
func TestAdvertisingChildIsNotSecondParent(t *testing.T) {
	for _, child := range []bool{false, true} {
		tr := newTree(t, twoParents)
		if child {
			tr.graft(tr.other)
		}
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		tr.advertise(tr.peer, tr.seq+1, 1)
		tr.advertise(tr.other, tr.seq+1, 1)
		tr.run(100 * ms)
		tr.other.drop()
		tr.parent.close()
		if asked := len(tr.other.recvAll().grafts) > 0; asked == child {
			t.Errorf("the advertiser is a child: %t; it gets a graft: %t, want the opposite", child, asked)
		}
	}
}

// If no parent pushes an advertised write, the advertiser must become the first parent. The former first parent is
// pruned, unless it was the only parent, in which case it becomes the second.
func TestWriteMissingFromBothParentsIsGrafted(t *testing.T) {
	for _, had := range []int{1, 2} {
		tr := newTree(t, twoParents)
		if had == 2 {
			tr.parent.send(update(tr.writer, tr.seq+1, 1))
			tr.advertise(tr.peer, tr.seq+1, 1)
			tr.run(100 * ms)
			tr.peer.drop()
			tr.seq++
		}
		tr.parent.drop()
		tr.advertise(tr.other, tr.seq+1, 1)
		tr.run(45 * ms)
		if s := tr.other.recvAll(); len(s.grafts) != 1 {
			t.Errorf("none of %d parents pushes: the advertiser gets %v, want a graft", had, s)
		}
		if s := tr.parent.recvAll(); len(s.prunes) != had-1 {
			t.Errorf("with %d parents before, the former one gets %v, want %d prunes", had, s, had-1)
		}
		if had == 2 {
			tr.wantParents(tr.other, tr.peer)
		} else {
			tr.wantParents(tr.other, tr.parent)
		}
	}
}
