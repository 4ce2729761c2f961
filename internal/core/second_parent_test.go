package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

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
			if c.Parents = 2; !lower {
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

// A child that has another parent also sends announcements. It must not be grafted when a parent is lost, because
// it may have lost its other parent too.
func TestAnnouncingChildIsNotSecondParent(t *testing.T) {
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
			t.Errorf("the announcer is a child: %t; it gets a graft: %t, want the opposite", child, asked)
		}
	}
}

// If no parent pushes an announced write, the announcer must become the first parent. The former first parent is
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
			t.Errorf("none of %d parents pushes: the announcer gets %v, want a graft", had, s)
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
