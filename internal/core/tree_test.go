package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A tree is a fixture with node 1, three scripted peers, and a remote origin, writer, whose broadcast tree is
// established. Node 1 receives the origin's writes from parent, and pushes them to no one.
type tree struct {
	*world
	t           *testing.T
	parent      *peer // node 10
	peer, other *peer // nodes 11 and 12
	writer      core.Origin
	seq         uint64 // sequence number of writer's latest write
}

// newTree returns a new tree fixture. If set is not nil, it is called to adjust the node's configuration.
func newTree(t *testing.T, set func(*core.Config)) *tree {
	t.Helper()
	w := newWorld(1, set)
	w.start(1)
	tr := &tree{
		world: w, t: t, writer: core.Origin{Node: 20, Incarnation: 100},
		parent: w.admitted(t, 10, 1, wire.Chord), peer: w.admitted(t, 11, 1, wire.Chord), other: w.admitted(t, 12, 1, wire.Chord),
	}
	for range 6 {
		tr.push(tr.parent, 1)
		w.run(100 * ms)
	}
	for _, p := range []*peer{tr.parent, tr.peer, tr.other} {
		p.drop()
	}
	tr.wantParents(tr.parent, nil)
	return tr
}

// twoParents configures a node to use two parents for each origin.
func twoParents(c *core.Config) { c.Parents = 2 }

// push makes p push the origin's next write with the given hop count.
func (tr *tree) push(p *peer, hops uint32) {
	tr.t.Helper()
	tr.seq++
	p.send(update(tr.writer, tr.seq, hops))
}

// advertise makes p announce the origin's writes up to sequence number to.
func (tr *tree) advertise(p *peer, to uint64, hops uint32) {
	tr.t.Helper()
	p.send(advertOver(tr.writer, to, hops))
}

// graft makes p graft the node, asking for the writes after the latest one.
func (tr *tree) graft(p *peer) {
	tr.t.Helper()
	p.send(frame(graft(tr.writer, tr.seq)))
}

// wantParents fails the test unless the node's parents for the origin are first and second. A nil peer means no
// parent.
func (tr *tree) wantParents(first, second *peer) {
	tr.t.Helper()
	name := func(id core.LinkID) string {
		for _, l := range tr.nodes[1].core.Links() {
			if l.Link == id {
				return fmt.Sprint("peer ", l.Node)
			}
		}
		return "none"
	}
	want := func(p *peer) core.LinkID {
		if p == nil {
			return 0
		}
		return p.link()
	}
	c := tr.nodes[1].core
	if p, s := c.Parent(tr.writer), c.SecondParent(tr.writer); p != want(first) || s != want(second) {
		tr.t.Errorf("the parents are %s and %s, want %s and %s", name(p), name(s), name(want(first)), name(want(second)))
	}
}

// lateBy makes tr.peer announce a write, which the parent pushes after the given delay. It reports whether the node
// grafted tr.peer in the meantime.
func (tr *tree) lateBy(later int64, o core.Origin, seq uint64) (asked bool) {
	tr.t.Helper()
	tr.peer.send(advertOver(o, seq, 3))
	tr.run(later)
	asked = len(tr.peer.recvAll().grafts) > 0
	tr.parent.send(update(o, seq, 3))
	tr.run(200 * ms)
	tr.peer.drop()
	return asked
}

// An origin's first write must follow the join links during bootstrap, and its contact node's tree in a stable
// cluster. If the contact node is unknown, the write must be announced with the Pull flag, which asks for an
// immediate graft.
func TestFirstWriteFollowsContactNodesTree(t *testing.T) {
	sponsor, o := core.Origin{Node: 40, Incarnation: 100}, core.Origin{Node: 41, Incarnation: 100}
	first := []part{info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)}
	tests := []struct {
		name   string
		settle bool
		by     uint64
		pushed [2]bool // whether the write is pushed on the join link, and on the random link that grafted the contact node
		pull   bool
	}{
		{"during bootstrap", false, 0, [2]bool{true, false}, false},
		{"of a known contact node", true, 40, [2]bool{false, true}, false},
		{"of an unknown contact node", true, 77, [2]bool{false, false}, true},
		{"without a contact node", true, 0, [2]bool{false, false}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.manualDials = true
			w.start(1)
			from, join, chord := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Join), w.admitted(t, 12, 1, wire.Chord)
			from.send(frame(info(sponsor, 1, "s", "v", 1, 0), claim(sponsor, 0, 1)))
			if tt.settle {
				stabilize(w, from)
			}
			chord.send(frame(graft(sponsor, 1)))
			join.send(wire.AppendPrune(nil, wire.Prune{NodeID: sponsor.Node, Incarnation: sponsor.Incarnation}))
			w.run(100 * ms)
			join.drop()
			chord.drop()
			from.send(frame(append([]part{declare(o, tt.by)}, first...)...))
			for i, p := range []*peer{join, chord} {
				s := p.recvAll()
				if got := len(s.infos) == 1; got != tt.pushed[i] {
					t.Errorf("peer %d: pushed immediately: %t, want %t", p.id, got, tt.pushed[i])
				}
				if got := len(s.adverts) == 1 && s.adverts[0].Pull; got != tt.pull {
					t.Errorf("peer %d gets announcements %+v immediately, want one with pull: %t", p.id, s.adverts, tt.pull)
				}
			}
		})
	}
}

// A node must push its writes to the peer that it joined through, and declare that peer as its contact node.
func TestNodePushesToItsContactNode(t *testing.T) {
	w, p := joiningNode(t, 10, nil)
	p.recv()
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	other := w.admitted(t, 11, 1, wire.Chord)
	w.add(1, "k", "v", 0)
	for f := p.recv(); ; f = p.recv() {
		if f == nil {
			t.Fatal("the node pushes nothing to its contact node")
		}
		if len(f.Infos) > 0 {
			if len(f.Origins) != 1 || f.Origins[0].NodeID != 1 || f.Origins[0].Sponsor != 10 {
				t.Errorf("the node declares %+v, want itself with contact node 10", f.Origins)
			}
			break
		}
	}
	if s := other.recvAll(); len(s.infos) != 0 {
		t.Errorf("another peer gets %v, want nothing yet", s)
	}
}

// A busy link may send a burst of two frames, and then one frame per Timers.Pace. The rate doubles once the cluster
// is stable. Pace is 10 ms, so 100 ms allow 2+10 or 2+20 frames.
func TestLinkIsRateLimited(t *testing.T) {
	for _, tt := range []struct {
		name  string
		after int64 // time since the last member joined
		want  int   // expected number of frames
	}{
		{"assembling", 100 * ms, 2 + 10},
		{"settled", second, 2 + 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tr := newTree(t, nil)
			addMembers(tr.world, tr.parent, 1)
			tr.graft(tr.peer)
			tr.run(tt.after)
			tr.peer.drop()
			for range 101 {
				tr.push(tr.parent, 1)
				tr.run(ms)
			}
			if got := tr.peer.recvAll().frames; got < tt.want-1 || got > tt.want+1 {
				t.Errorf("in 0.1 s a link sends %d frames, want %d", got, tt.want)
			}
		})
	}
}
