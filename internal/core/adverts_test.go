package core_test

import (
	"math"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A peer announces far more writes than exist. The node must still promptly graft another peer that announces the
// next write.
func TestInflatedAnnouncementDoesNotDelayGraft(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.send(update(tr.writer, tr.seq+1, 3))
	tr.other.drop()
	tr.advertise(tr.peer, tr.seq+1e4, 9)
	tr.advertise(tr.other, tr.seq+2, 3)
	tr.run(100 * ms)
	if s := tr.other.recvAll(); len(s.grafts) == 0 {
		t.Errorf("100 ms after its announcement, the other peer gets %v, want a graft", s)
	}
}

// A peer announces writes that it never delivers. The node must graft it only twice, drop it as the parent, and not
// wait for it once another peer announces a write.
func TestPeerThatNeverDeliversIsGraftedTwice(t *testing.T) {
	tr := newTree(t, nil)
	lie := advertOver(tr.writer, tr.seq+1e6, 1)
	tr.peer.send(lie)
	for range 10 {
		tr.run(second)
		for _, p := range []*peer{tr.parent, tr.peer, tr.other} {
			p.ping()
		}
	}
	if s := tr.peer.recvAll(); len(s.grafts) != 2 {
		t.Errorf("the peer gets %d grafts in ten seconds, want 2", len(s.grafts))
	}
	if got := tr.nodes[1].core.Parent(tr.writer); got == tr.peer.link() {
		t.Error("the peer that never delivers is still the parent")
	}
	tr.other.drop()
	tr.peer.send(lie)
	tr.run(20 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) != 1 {
		t.Fatalf("a new announcement is answered with %v, want a graft", s)
	}
	tr.other.send(frame(advert(tr.writer, tr.seq+1)))
	tr.run(100 * ms)
	if s := tr.other.recvAll(); len(s.grafts) == 0 {
		t.Errorf("100 ms after its announcement, the other peer gets %v, want a graft", s)
	}
	tr.other.send(update(tr.writer, tr.seq+1, 3))
	tr.run(2 * second)
	if got := tr.nodes[1].core.Marks()[tr.writer]; got != tr.seq+1 {
		t.Errorf("high-water mark is %d, want %d", got, tr.seq+1)
	}
}

// A peer that has ignored two grafts must be grafted again when it announces a newer write.
func TestNewAnnouncementIsGraftedAfterUnansweredGrafts(t *testing.T) {
	tr := newTree(t, nil)
	tr.advertise(tr.peer, tr.seq+1, 3)
	for n := 0; n < 2; n += len(tr.peer.recvAll().grafts) { // both grafts go unanswered
		tr.run(ms)
	}
	tr.advertise(tr.peer, tr.seq+2, 3)
	tr.run(900 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) == 0 {
		t.Errorf("after its new announcement the peer gets %v, want a graft", s)
	}
}

// One peer always announces first but never delivers. The node must soon graft the second announcer instead.
func TestDeliveringPeerIsGraftedAfterUnansweredGrafts(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.close()
	for range 40 {
		tr.seq++
		tr.advertise(tr.peer, tr.seq, 1)
		tr.run(10 * ms)
		tr.advertise(tr.other, tr.seq, 3)
		tr.run(10 * ms)
		if len(tr.other.recvAll().grafts) > 0 {
			return
		}
	}
	t.Errorf("40 updates in 800 ms: no graft to the peer that has them, and %d to the one that never delivers", len(tr.peer.recvAll().grafts))
}

func TestBackupParentReplacesPeerThatNeverDelivers(t *testing.T) {
	tr := newTree(t, nil)
	tr.push(tr.parent, 3)
	tr.advertise(tr.other, tr.seq, 3)
	tr.run(100 * ms)
	tr.advertise(tr.peer, tr.seq+1, 3)
	for range 30 {
		tr.run(100 * ms)
		for _, p := range []*peer{tr.peer, tr.other} {
			p.ping()
		}
		if tr.now > 2*second {
			tr.parent.ping()
		}
	}
	if n := len(tr.peer.recvAll().grafts); n != 2 {
		t.Errorf("the peer that never delivers gets %d grafts, want 2", n)
	}
	if p := tr.nodes[1].core.Parent(tr.writer); p != tr.parent.link() && p != tr.other.link() || p == 0 {
		t.Errorf("the parent is link %d, want that of a backup parent", p)
	}
}

// The node must retry an unanswered graft once, and then wait for the peer's next announcement. It must answer
// every duplicate push with a prune.
func TestUnansweredGraftIsRepeatedOnce(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	p := w.admitted(t, 8, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	for range 2 {
		p.send(frame(advert(o, 1)))
		grafts := 0
		for range 20 {
			w.idle(p, 100*ms)
			for f := p.recv(); f != nil; f = p.recv() {
				grafts += len(f.Grafts)
			}
		}
		if grafts != 2 {
			t.Errorf("the peer gets %d grafts within two seconds, want 2", grafts)
		}
	}
	// Each duplicate triggers a prune.
	p.send(frame(infoOver(o, 1, 1), claim(o, 0, 1)))
	q := w.admitted(t, 9, 1, wire.Chord)
	prunes := 0
	for range 3 {
		q.send(frame(claim(o, 0, 1)))
		w.idle(p, 100*ms)
		for f := q.recv(); f != nil; f = q.recv() {
			prunes += len(f.Prunes)
		}
	}
	if prunes != 3 {
		t.Errorf("three copies are answered with %d prunes, want 3", prunes)
	}
}

// To avoid redundant announcements, the side of a link that has sent fewer entries and announcements announces
// first. On a tie, or on a link that a node joined through, the dialing side goes first. Announcements that cross
// in flight suggest that the two sides disagree about the count, so both reset it.
func TestSideThatSentLessAnnouncesFirst(t *testing.T) {
	const early, late = 20 * ms, 45 * ms
	for _, tt := range []struct {
		what   string
		reason wire.Reason
		heard  uint64 // number of writes that the peer has pushed
		cross  bool   // whether the peer's announcement crosses the node's first one
		want   [3]int64
	}{
		{"as many", wire.Chord, 1, false, [3]int64{late, late, late}},
		{"fewer", wire.Chord, 3, false, [3]int64{early, early, late}},
		{"by which a node joined", wire.Join, 3, false, [3]int64{late, late, late}},
		{"crossing", wire.Chord, 4, true, [3]int64{early, late, late}},
	} {
		t.Run(tt.what, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			from, p := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, tt.reason)
			o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
			from.send(update(o, 1, 3)) // the node announces or pushes this write to p
			p.send(frame(prune(o, wire.Lazy)))
			for seq := uint64(1); seq <= tt.heard; seq++ {
				p.send(update(other, seq, 3))
			}
			w.run(200 * ms)
			p.drop()
			for i, want := range tt.want {
				seq := uint64(i) + 2
				from.send(update(o, seq, 3))
				if w.run(want - 1*ms); len(p.recvAll().adverts) != 0 {
					t.Errorf("update %d is announced earlier than after %d ms", i, want/ms)
				}
				if w.run(2 * ms); len(p.recvAll().adverts) != 1 {
					t.Errorf("update %d is not announced after %d ms", i, want/ms)
				}
				if tt.cross && i == 0 {
					p.send(advertOver(o, seq, 5))
				}
				w.run(100 * ms)
				p.drop()
			}
		})
	}
}

// On a mute link, a node must announce a write only if it offers the peer a shorter path than any announced on that
// link so far.
func TestMuteLinkGetsAnnouncementOfShorterPath(t *testing.T) {
	tr := newTree(t, nil)
	tr.admitted(t, 13, 1, wire.Chord) // keeps two other links open for announcements
	mute := frame(prune(tr.writer, wire.Mute))
	for _, tt := range []struct {
		peer uint32 // hop count that the peer announces first, or 0 for no announcement
		hops uint32
		want int
	}{{0, 1, 0}, {9, 8, 0}, {0, 7, 1}, {0, 6, 0}, {0, 5, 1}, {0, 5, 0}, {6, 5, 0}, {1 << 20, 1 << 20, 0}, {0, 14, 0}, {0, 13, 1}} {
		if tt.peer > 0 {
			tr.advertise(tr.peer, tr.seq, tt.peer)
		}
		tr.peer.send(mute)
		tr.peer.drop()
		tr.push(tr.parent, tt.hops)
		tr.run(100 * ms)
		s := tr.peer.recvAll()
		if len(s.adverts) != tt.want || len(s.infos) != 0 || tt.want > 0 && s.adverts[0].Hops != tt.hops {
			t.Errorf("an update over %d hops: the mute link gets %v, want %d announcements", tt.hops, s, tt.want)
		}
	}
}

func TestAnnouncementFitsReservedSize(t *testing.T) {
	for _, pull := range []bool{false, true} {
		a := wire.Advert{NodeID: math.MaxUint64, Incarnation: 1<<62 - 1, To: wire.MaxSeq, Hops: wire.MaxHops, Pull: pull, Held: math.MaxInt64 / 1000}
		for _, n := range []int{1, 2, 1000} {
			if got := len(wire.AppendAdverts(nil, slices.Repeat([]wire.Advert{a}, n)...)); got > n*core.AdvertSize {
				t.Errorf("%d announcements take %d bytes, want %d each at most", n, got, core.AdvertSize)
			}
		}
	}
}
