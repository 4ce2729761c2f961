package core_test

import (
	"fmt"
	"maps"
	"slices"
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

// advertise makes p advertise the origin's writes up to sequence number to.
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

// lateBy makes tr.peer advertise a write, which the parent pushes after the given delay. It reports whether the node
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
// cluster. If the contact node is unknown, the write must be advertised with the Pull flag, which asks for an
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
					t.Errorf("peer %d gets adverts %+v immediately, want one with pull: %t", p.id, s.adverts, tt.pull)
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

// In a cluster of more than 100 members, only two links outside an origin's tree keep carrying its adverts.
// The node must mute any other link when it receives an advert on it.
func TestRedundantLinksBecomeMute(t *testing.T) {
	for _, members := range []uint64{90, 110} {
		tr := newTree(t, nil)
		s := tr.admitted(t, 13, 1, wire.Chord)
		addMembers(tr.world, tr.parent, members)
		muted := map[uint64]int{}
		for range 3 {
			tr.push(tr.parent, 3)
			for _, p := range []*peer{tr.peer, tr.other, s} {
				tr.advertise(p, tr.seq, 3)
				tr.run(100 * ms)
				for _, prune := range p.recvAll().prunes {
					if prune.Mode == wire.Mute {
						muted[p.id]++
					}
				}
			}
		}
		want := map[uint64]int{11: 1}
		if members < 100 {
			want = map[uint64]int{}
		}
		if !maps.Equal(muted, want) {
			t.Errorf("with %d members, the peers get this many mutes: %v, want %v", members, muted, want)
		}
		tr.push(tr.parent, 3)
		tr.run(100 * ms)
		if got := len(tr.peer.recvAll().adverts) > 0; got != (members < 100) {
			t.Errorf("with %d members, the first advertiser gets an advert: %t, want the opposite", members, got)
		}
		tr.push(tr.parent, 3)
		tr.advertise(s, tr.seq, 1)
		tr.run(100 * ms)
		if said := s.recvAll(); len(said.grafts) != 1 {
			t.Errorf("with %d members, an advert two hops shorter is answered with %+v, want a graft", members, said)
		}
	}
}

// A node that needs a link's adverts must answer a mute with a lazy prune. After that, only the side that
// objected may mute the link.
func TestNeededLinkStaysOpen(t *testing.T) {
	tr := newTree(t, nil)
	addMembers(tr.world, tr.parent, 110)
	prune := func(p *peer, m wire.Mode) {
		p.send(frame(prune(tr.writer, m)))
		tr.run(50 * ms)
	}
	prune(tr.peer, wire.Mute)
	if s := tr.peer.recvAll(); !slices.Equal(s.modes(), []wire.Mode{wire.Lazy}) {
		t.Fatalf("with one other open link, a mute is answered with %v, want a lazy prune", s)
	}
	tr.admitted(t, 13, 1, wire.Chord)
	prune(tr.peer, wire.Mute)
	if s := tr.peer.recvAll(); len(s.prunes) != 0 {
		t.Fatalf("with two other open links, a mute is answered with %v, want nothing", s)
	}
	prune(tr.peer, wire.Lazy) // the peer objects to muting
	tr.peer.drop()
	advert := func(p *peer, hops uint32) received {
		tr.advertise(p, tr.seq, hops)
		tr.run(50 * ms)
		return p.recvAll()
	}
	tr.push(tr.parent, 3)
	tr.run(100 * ms)
	if s := tr.peer.recvAll(); len(s.adverts) != 1 {
		t.Errorf("the peer that needs adverts gets %v, want one", s)
	}
	if s := advert(tr.peer, 3); len(s.prunes) != 0 {
		t.Errorf("an advert of the peer that needs the link is answered with %v, want no prune", s)
	}
	if s := advert(tr.other, 3); !slices.Equal(s.modes(), []wire.Mode{wire.Mute}) {
		t.Errorf("an advert of the other peer is answered with %v, want a mute", s)
	}
	prune(tr.peer, wire.Mute)
	if s := tr.peer.recvAll(); !slices.Equal(s.modes(), []wire.Mode{wire.Lazy}) {
		t.Errorf("with one other open link left, a mute is answered with %v, want a lazy prune", s)
	}
	tr.admitted(t, 14, 1, wire.Chord)
	if s := advert(tr.peer, 3); !slices.Equal(s.modes(), []wire.Mode{wire.Mute}) {
		t.Errorf("an advert of the peer that no longer needs the link is answered with %v, want a mute", s)
	}
}

// A graft crosses the peer's mute in flight. The peer becomes the parent, and the node must not respond to the
// mute.
func TestGraftWinsOverCrossingMute(t *testing.T) {
	tr := newTree(t, nil)
	addMembers(tr.world, tr.parent, 110)
	tr.parent.close()
	tr.advertise(tr.peer, tr.seq+1, 3)
	tr.run(5 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) != 1 {
		t.Fatalf("the advert of an origin without a parent is answered with %v, want a graft", s)
	}
	tr.peer.send(frame(prune(tr.writer, wire.Mute)))
	tr.run(50 * ms)
	if s := tr.peer.recvAll(); len(s.prunes) != 0 {
		t.Errorf("the parent's mute is answered with %v, want nothing", s)
	}
}

// A node that has lost its parent must unmute links. Both sides then advertise on them until they turn out to be
// redundant again.
func TestLostParentOpensMuteLinks(t *testing.T) {
	tr := newTree(t, nil)
	s := tr.admitted(t, 13, 1, wire.Chord)
	peers := []*peer{tr.peer, tr.other, s, tr.admitted(t, 14, 1, wire.Chord), tr.admitted(t, 15, 1, wire.Chord)}
	addMembers(tr.world, s, 110)
	for _, p := range []*peer{tr.peer, tr.other} {
		p.send(frame(prune(tr.writer, wire.Mute)))
	}
	tr.run(50 * ms)
	for _, p := range peers {
		p.drop()
	}
	tr.parent.close()
	tr.run(50 * ms)
	var opened []*peer
	for _, p := range []*peer{tr.peer, tr.other} {
		if slices.Contains(p.recvAll().modes(), wire.Lazy) {
			opened = append(opened, p)
		}
	}
	if len(opened) == 0 {
		t.Fatal("neither of two mute links is opened when the parent is lost: try another seed of the node")
	}
	for range 2 {
		tr.push(s, 3)
		tr.run(100 * ms)
	}
	for _, p := range opened {
		if n := len(p.recvAll().adverts); n == 0 {
			t.Errorf("node %d gets no advert over the opened link", p.id)
		}
		tr.advertise(p, tr.seq, 3)
		tr.run(100 * ms)
		if got := p.recvAll().modes(); !slices.Equal(got, []wire.Mode{wire.Mute}) {
			t.Errorf("an advert of node %d over a needless link is answered with modes %v, want a mute", p.id, got)
		}
	}
}
