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
// keep its parent, and the link must still carry announcements, so that it can be grafted later.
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
			t.Errorf("after %v the peer gets %v for the next update, want an announcement", arrives, s)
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

// Pushes consistently arrive after announcements, as happens when frames are batched. The node must not graft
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
			t.Fatalf("pushes are %d ms behind announcements, and the announcer gets %v, want no graft", late/ms, s)
		}
	}
}

// An origin's first writes take detours, so the node must wait longer for them before grafting.
func TestTrapTreesStillForming(t *testing.T) {
	w, q := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	for seq, latencies := range []int64{2, 3, 3, 3, 1, 1} {
		q.send(advertOver(o, uint64(seq)+1, 1))
		w.run(latencies*10*ms - ms)
		if s := q.recvAll(); len(s.grafts) != 0 {
			t.Errorf("update %d is grafted within %d latencies of its announcement", seq+1, latencies)
		}
		w.run(2 * ms)
		if s := q.recvAll(); len(s.grafts) != 1 {
			t.Errorf("%d latencies after the announcement of update %d the peer gets %v, want a graft", latencies, seq+1, s)
		}
		seq := uint64(seq)
		q.send(frame(info(o, seq+1, "k", "v", int64(seq), 0), graftResponse(o, seq, seq+1)))
		w.run(200 * ms)
		q.drop()
	}
}

// On a new link other than a join link, the node must only announce writes until the peer grafts it.
func TestTrapNewLinksAreEager(t *testing.T) {
	for _, reason := range []wire.Reason{wire.Ring, wire.Chord, wire.Heal} {
		tr := newTree(t, nil)
		p := tr.admitted(t, 30, 1, reason)
		tr.parent.send(update(tr.writer, tr.seq+1, 1))
		tr.run(100 * ms)
		if s := p.recvAll(); len(s.infos) != 0 || len(s.adverts) == 0 {
			t.Errorf("over a new link, dialed for reason %d, the peer gets %v, want an announcement", reason, s)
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
		t.Errorf("the peer that announces a new update gets %v, want a graft", s)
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
		t.Fatalf("%d of three announcers get a mute, want 1", len(mute))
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
