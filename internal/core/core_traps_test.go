package core_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Each trap test is named after a bug that was found in simulations of similar protocols. The tests below cover
// broadcast trees and repair.

// Two nodes push the same write to each other, and each prunes the other. In any order of arrival, the node must
// keep its parent, and the link must still carry adverts, so that it can be grafted later.
func TestTrapCrossedPrunes(t *testing.T) {
	const pushes, prunes = "push", "prune"
	for _, arrives := range [][]string{{pushes}, {prunes}, {pushes, prunes}, {prunes, pushes}} {
		tr := newTree(t, nil)
		tr.graft(tr.peer)
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		for _, what := range arrives {
			if what == pushes {
				tr.peer.send(update(tr.writer, tr.seq+1, 1)) // crosses the node's push in flight
			} else {
				tr.peer.send(frame(prune(tr.writer, wire.Lazy)))
			}
		}
		tr.run(100 * ms)
		tr.peer.drop()
		tr.parent.send(update(tr.writer, tr.seq+2, 1))
		tr.run(100 * ms)
		if s := tr.peer.recvAll(); len(s.infos) != 0 || len(s.adverts) != 1 {
			t.Errorf("after %v the peer gets %v for the next update, want an advert", arrives, s)
		}
		if s := tr.parent.recvAll(); len(s.prunes) != 0 || tr.nodes[1].core.Parent(tr.writer) != tr.parent.link() {
			t.Errorf("after %v the parent is link %d and gets %v; want link %d, and no prune", arrives, tr.nodes[1].core.Parent(tr.writer), s, tr.parent.link())
		}
		tr.advertise(tr.peer, tr.seq+3, 1)
		tr.parent.close()
		tr.run(50 * ms)
		if s := tr.peer.recvAll(); len(s.grafts) == 0 {
			t.Errorf("after %v and the end of the parent's link, the peer gets %v, want a graft", arrives, s)
		}
	}
}

// A node that is missing many of an origin's writes must send one graft for all of them, and no more while the
// response is in flight.
func TestTrapGraftPerEntry(t *testing.T) {
	tr := newTree(t, nil)
	asked := func() int { return len(tr.peer.recvAll().grafts) + len(tr.other.recvAll().grafts) }
	for i := range uint64(50) {
		tr.advertise(tr.peer, tr.seq+1+i, 1)
		tr.advertise(tr.other, tr.seq+1+i, 1)
	}
	grafts := 0
	for i := uint64(50); i < 70 && grafts == 0; i++ {
		tr.run(ms)
		grafts += asked()
	}
	for i := uint64(70); i < 110; i++ {
		tr.advertise(tr.peer, tr.seq+1+i, 1)
		tr.advertise(tr.other, tr.seq+1+i, 1)
		tr.run(ms)
		grafts += asked()
	}
	if grafts != 1 {
		t.Errorf("%d grafts for 110 entries, want 1", grafts)
	}
}

// A link heals a partition in which both sides have written. Each new entry must cross the link once, and no other
// entry may cross it.
func TestTrapBothEndsPush(t *testing.T) {
	s := newStage(t)
	s.play("both ends push", 1, `
		nodes 4
		dials 1-2 2-3 3-4
		start 1
		start 2 seed=1
		start 3 seed=2
		run 1s
		start 4 seed=3`)
	for i := range 20 {
		s.input(func() { s.add(1, fmt.Sprint("both", i), "v", 0) })
	}
	s.play("both ends push", 2, `
		run 1s
		partition 1 2 | 3 4
		cut 2 3`)
	for i := range 5 {
		s.input(func() { s.add(1, fmt.Sprint("one", i), "v", 0) })
		s.input(func() { s.add(4, fmt.Sprint("four", i), "v", 0) })
	}
	s.play("both ends push", 3, "run 1s")
	said := s.play("both ends push", 4, `
		heal
		run 10s -Origin
		agree`)
	infos := map[string]int{}
	for line := range strings.Lines(said) {
		if strings.HasPrefix(line, "2->3") || strings.HasPrefix(line, "3->2") {
			infos["one"] += strings.Count(line, "Info one")
			infos["four"] += strings.Count(line, "Info four")
			infos["both"] += strings.Count(line, "Info both")
		}
	}
	want := map[string]int{"one": 5, "four": 5, "both": 0}
	if !maps.Equal(infos, want) || !strings.HasSuffix(said, "1 2 3 4 agree\n") {
		t.Errorf("the new link carries %v, want %v, and all to agree:\n%s", infos, want, said)
	}
}

// Pushes consistently arrive after adverts, as happens when frames are batched. The node must not graft
// writes that are about to arrive.
func TestTrapGraftTimerWithSlowPushes(t *testing.T) {
	tr := newTree(t, nil)
	for late := 4 * ms; late <= 25*ms; late += ms / 2 {
		tr.advertise(tr.peer, tr.seq+1, 1)
		tr.run(late)
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		tr.seq++
		tr.run(100 * ms)
		if s := tr.peer.recvAll(); len(s.grafts) != 0 {
			t.Fatalf("pushes are %d ms behind adverts, and the advertiser gets %v, want no graft", late/ms, s)
		}
	}
}

// On a new link other than a join link, the node must only advertise writes until the peer grafts it.
func TestTrapNewLinksAreEager(t *testing.T) {
	for _, reason := range []wire.Reason{wire.Ring, wire.Chord, wire.Heal} {
		tr := newTree(t, nil)
		p := tr.admitted(t, 30, 1, reason)
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		tr.run(100 * ms)
		if s := p.recvAll(); len(s.infos) != 0 || len(s.adverts) == 0 {
			t.Errorf("over a new link, dialed for reason %d, the peer gets %v, want an advert", reason, s)
		}
	}
}

// A node that loses its parent must not graft one of its descendants, which it recognizes by their higher hop
// counts.
func TestTrapDescendantAsParent(t *testing.T) {
	tr := newTree(t, nil)
	tr.graft(tr.peer) // a child
	tr.parent.send(update(tr.writer, tr.seq+1, 1))
	tr.advertise(tr.other, tr.seq+1, 3) // a grandchild
	tr.run(100 * ms)
	tr.parent.close()
	for _, p := range []*peer{tr.peer, tr.other} {
		if s := p.recvAll(); len(s.grafts) != 0 {
			t.Errorf("the descendant %d gets %v, want no graft", p.id, s)
		}
	}
	up := tr.admitted(t, 31, 1, wire.Chord)
	tr.advertise(up, tr.seq+2, 1)
	if s := up.recvAll(); len(s.grafts) != 1 {
		t.Errorf("the peer that advertises a new update gets %v, want a graft", s)
	}
}

// The parent and all unmuted links are lost simultaneously. The node must unmute or graft its remaining mute link,
// even though no write is missing yet.
func TestTrapMuteTail(t *testing.T) {
	tr := newTree(t, nil)
	peers := []*peer{tr.peer, tr.other, tr.admitted(t, 13, 1, wire.Chord)}
	addMembers(tr.world, tr.parent, 110)
	var mute []*peer
	for range 3 {
		tr.push(tr.parent, 3)
		for _, p := range peers {
			tr.advertise(p, tr.seq, 3)
		}
		tr.run(100 * ms)
		for _, p := range peers {
			if slices.Contains(p.recvAll().modes(), wire.Mute) {
				mute = append(mute, p)
			}
		}
	}
	if len(mute) != 1 {
		t.Fatalf("%d of three advertisers get a mute, want 1", len(mute))
	}
	for _, p := range append(peers, tr.parent) {
		if p != mute[0] {
			p.close()
		}
	}
	if s := mute[0].recvAll(); !slices.Contains(s.modes(), wire.Lazy) && len(s.grafts) == 0 {
		t.Errorf("the mute peer gets %v, want a lazy prune or a graft", s)
	}
}

// The trap tests below cover joins, new origins and cold starts.

// A node's first write must follow its contact node's broadcast tree. That includes the peers that receive the
// contact node's writes through this node, because the contact node does not send the write back.
func TestTrapNewOriginFollowsContactNodesTree(t *testing.T) {
	w, sponsor := joiningNode(t, 10, nil)
	sponsor.recv()
	sponsor.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	child, other := w.admitted(t, 11, 1, wire.Chord), w.admitted(t, 12, 1, wire.Chord)
	o := core.Origin{Node: 10, Incarnation: sponsor.inc}
	sponsor.send(firstDescriptor(o))
	stabilize(w, sponsor) // in a stable cluster, first writes no longer follow the join links
	child.send(frame(graft(o, 1)))
	for _, p := range []*peer{sponsor, child, other} {
		w.run(10 * ms)
		p.drop()
	}
	w.add(1, "k", "v", 0)
	for _, tt := range []struct {
		p    *peer
		want bool
	}{{sponsor, true}, {child, true}, {other, false}} {
		if s := tt.p.recvAll(); slices.Contains(s.infos, "k=v") != tt.want {
			t.Errorf("node %d gets %v of the first update, want it pushed: %t", tt.p.id, s, tt.want)
		}
	}
}

// A node's contact node crashes before any other node has learned of the join. The node must rejoin through another
// seed and send its descriptor again.
func TestTrapContactNodeCrashes(t *testing.T) {
	s := newStage(t)
	s.play("sponsor dies", 1, `
		nodes 4
		dials 1-2 1-3 2-3 2-4 3-4
		start 1
		start 2 3 seed=1
		run 3s
		partition 2 4 | 1 3
		cut 1 2
		cut 2 3
		start 4 seed=2,3
		run 200ms`)
	if live(s.nodes[2].core.Record("node:4")) == nil || s.nodes[1].core.Record("node:4") != nil {
		t.Fatal("node 2 is not the only node that knows node 4")
	}
	s.play("sponsor dies", 12, `
		crash 2
		heal
		run 2s`)
	for i := 1; i <= 3; i += 2 {
		if r := s.nodes[i].core.Record("node:4"); live(r) == nil {
			t.Errorf("two seconds later, node %d does not know node 4", i)
		}
	}
}

// During bootstrap, a node loses the link through which it joined. It must rejoin immediately even though it has
// other links, because those may all lead to nodes that joined through it.
func TestTrapUplinkLost(t *testing.T) {
	w, p := joiningNode(t, 10, nil)
	n := &w.nodes[1]
	p.recv()
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	w.admitted(t, 11, 1, wire.Join)
	n.seeds = []wire.Addr{addrOf(20)}
	w.do(1, core.Input{Kind: core.InResolved, Addrs: n.seeds})
	w.run(ms)
	if len(n.dials) != 1 {
		t.Fatalf("the node dials %+v, want only the first seed, through which it joined", n.dials)
	}
	p.close()
	w.run(50 * ms)
	if len(n.dials) != 2 || n.dials[1].Addr != addrOf(20) {
		t.Fatalf("the node dials %+v, want another seed", n.dials)
	}
	h := w.answer(t, 1, n.dials[1], 20).recv().Hello
	if h.Reason != wire.Join {
		t.Errorf("the node sends the second seed %+v, want a Hello to join", h)
	}
}

// Four seeds have formed two separate pairs. The pairs must merge, because a node keeps probing a seed until that
// seed is a member.
func TestTrapSeedPairs(t *testing.T) {
	s := newStage(t)
	s.play("seed pairs", 1, `
		nodes 4
		dials 1-2 3-4
		start 1 seed=2
		start 2 seed=1
		start 3 seed=4
		start 4 seed=3`)
	for i := range s.nodes {
		s.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2), addrOf(3), addrOf(4)}
		if i > 0 {
			s.input(func() { s.do(i, core.Input{Kind: core.InResolved, Addrs: s.nodes[i].seeds}) })
		}
	}
	s.play("seed pairs", 2, "run 300ms")
	if s.differ(1, 3) == "" {
		t.Fatal("the pairs have met already")
	}
	s.dialable = nil
	for i := 1; i <= 4; i++ { // time out the pending dials, as a real network would
		for _, d := range s.nodes[i].dials {
			s.input(func() { s.do(i, core.Input{Kind: core.InDialFailed, Dial: d.ID}) })
		}
	}
	s.play("seed pairs", 3, "run 10s")
	for i := 2; i <= 4; i++ {
		if d := s.differ(1, i); d != "" {
			t.Error(d)
		}
	}
}

// A node must delay its ring and random links until no member has joined for three latencies, but by at most
// twenty. Until then, the join links form a tree that delivers no duplicates.
func TestTrapLinksTooEarly(t *testing.T) {
	for _, tt := range []struct {
		name     string
		members  int
		min, max int64 // bounds on the time from the first member to the first dial
	}{{"a member", 1, 30 * ms, 60 * ms}, {"six of them", 6, 130 * ms, 160 * ms}, {"one after another", 30, 200 * ms, 230 * ms}} {
		w, p := nodeWithPeer(t, nil)
		w.manualDials = true
		w.describe(1)
		w.run(second)
		from, dialed := w.now, int64(0)
		for i := range 50 {
			id := uint64(30 + i)
			if i < tt.members {
				o := core.Origin{Node: id, Incarnation: 1}
				p.send(firstDescriptor(o))
			}
			w.run(20 * ms)
			if dialed == 0 && len(w.nodes[1].dials) > 0 {
				dialed = w.now - from
			}
		}
		if dialed < tt.min || dialed > tt.max {
			t.Errorf("%s, one each 20 ms: dials after %d ms, want %d to %d", tt.name, dialed/ms, tt.min/ms, tt.max/ms)
		}
	}
}

// When deciding whether to admit a random link, a node must count its pending dials, because they may all become
// links.
func TestTrapPendingDialsCount(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	w.manualDials = true
	w.describe(1)
	for id := range uint64(6) {
		o := core.Origin{Node: 30 + id, Incarnation: 1}
		p.send(firstDescriptor(o))
	}
	w.run(2 * second)
	dials, admitted := len(w.nodes[1].dials), 1
	if dials == 0 {
		t.Fatal("the node dials no member")
	}
	for id := range uint64(10) {
		q := w.dialIn(t, 50+id, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord})
		if h := q.recv().Hello; h.Verdict == wire.Admitted {
			admitted++
		}
	}
	if admitted+dials != 5 { // the target degree of four, plus a slack of one
		t.Errorf("%d dials are under way and %d links are up, want 5 together", dials, admitted)
	}
}

// On a new link, the digests differ only because writes are in flight. The node must compare digests again instead
// of sending its high-water marks.
func TestTrapMarksWhileWritesAreInFlight(t *testing.T) {
	w, p := nodeWithManualDials(t)
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(firstDescriptor(o))
	w.run(second)
	q := w.answer(t, 1, w.nodes[1].dials[0], 20)
	reason := q.recv().Hello.Reason
	q.hello(wire.Hello{ClusterID: "test", Reason: reason, Verdict: wire.Admitted, Digest: 1})
	for k := uint64(1); k <= 2; k++ {
		w.run(30 * ms)
		p.send(frame(info(o, k+1, fmt.Sprint("k", k), "v", 1, 0), claim(o, k, k+1)))
		w.run(10 * ms)
		s := q.recvAll()
		if len(s.marks) != 0 || len(s.pings) != 1 || !s.pings[0].Ask {
			t.Fatalf("comparison %d: the peer gets %v, want a ping request, and no marks", k, s)
		}
		q.send(wire.AppendPing(nil, wire.Ping{ID: s.pings[0].ID, Digest: k}))
	}
	w.run(30 * ms)
	p.send(frame(info(o, 4, "k", "v", 1, 0), claim(o, 3, 4)))
	w.run(10 * ms)
	s := q.recvAll()
	if len(s.pings) != 1 || len(s.marks) != 0 {
		t.Fatalf("comparison 3: the peer gets %v, want a ping request, and no marks", s)
	}
	q.send(wire.AppendPing(nil, wire.Ping{ID: s.pings[0].ID, Same: true}))
	w.run(100 * ms)
	if s = q.recvAll(); len(s.marks) != 0 {
		t.Errorf("after an answer that the digests are equal, the peer gets %v, want no marks", s)
	}
}
