package core_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// In a cluster of more than 100 members, only two links outside an origin's tree keep carrying its announcements.
// The node must mute any other link when it receives an announcement on it.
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
			t.Errorf("with %d members, the first announcer gets an announcement: %t, want the opposite", members, got)
		}
		tr.push(tr.parent, 3)
		tr.advertise(s, tr.seq, 1)
		tr.run(100 * ms)
		if said := s.recvAll(); len(said.grafts) != 1 {
			t.Errorf("with %d members, an announcement two hops shorter is answered with %+v, want a graft", members, said)
		}
	}
}

// A node that needs a link's announcements must answer a mute with a lazy prune. After that, only the side that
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
		t.Errorf("the peer that needs announcements gets %v, want one", s)
	}
	if s := advert(tr.peer, 3); len(s.prunes) != 0 {
		t.Errorf("an announcement of the peer that needs the link is answered with %v, want no prune", s)
	}
	if s := advert(tr.other, 3); !slices.Equal(s.modes(), []wire.Mode{wire.Mute}) {
		t.Errorf("an announcement of the other peer is answered with %v, want a mute", s)
	}
	prune(tr.peer, wire.Mute)
	if s := tr.peer.recvAll(); !slices.Equal(s.modes(), []wire.Mode{wire.Lazy}) {
		t.Errorf("with one other open link left, a mute is answered with %v, want a lazy prune", s)
	}
	tr.admitted(t, 14, 1, wire.Chord)
	if s := advert(tr.peer, 3); !slices.Equal(s.modes(), []wire.Mode{wire.Mute}) {
		t.Errorf("an announcement of the peer that no longer needs the link is answered with %v, want a mute", s)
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
		t.Fatalf("the announcement of an origin without a parent is answered with %v, want a graft", s)
	}
	tr.peer.send(frame(prune(tr.writer, wire.Mute)))
	tr.run(50 * ms)
	if s := tr.peer.recvAll(); len(s.prunes) != 0 {
		t.Errorf("the parent's mute is answered with %v, want nothing", s)
	}
}

// A node that has lost its parent must unmute links. Both sides then announce on them until they turn out to be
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
			t.Errorf("node %d gets no announcement over the opened link", p.id)
		}
		tr.advertise(p, tr.seq, 3)
		tr.run(100 * ms)
		if got := p.recvAll().modes(); !slices.Equal(got, []wire.Mode{wire.Mute}) {
			t.Errorf("an announcement of node %d over a needless link is answered with modes %v, want a mute", p.id, got)
		}
	}
}
