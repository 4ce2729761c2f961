package core_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A peer advertises far more writes than exist. The node must still promptly graft another peer that advertises the
// next write.
func TestInflatedAdvertDoesNotDelayGraft(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.send(update(tr.writer, tr.seq+1, 3))
	tr.other.drop()
	tr.advertise(tr.peer, tr.seq+1e4, 9)
	tr.advertise(tr.other, tr.seq+2, 3)
	tr.run(100 * ms)
	if s := tr.other.recvAll(); len(s.grafts) == 0 {
		t.Errorf("100 ms after its advert, the other peer gets %v, want a graft", s)
	}
}

// A peer advertises writes that it never delivers. The node must graft it only twice, drop it as the parent, and not
// wait for it once another peer advertises a write.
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
		t.Fatalf("a new advert is answered with %v, want a graft", s)
	}
	tr.other.send(frame(advert(tr.writer, tr.seq+1)))
	tr.run(100 * ms)
	if s := tr.other.recvAll(); len(s.grafts) == 0 {
		t.Errorf("100 ms after its advert, the other peer gets %v, want a graft", s)
	}
	tr.other.send(update(tr.writer, tr.seq+1, 3))
	tr.run(2 * second)
	if got := tr.nodes[1].core.Marks()[tr.writer]; got != tr.seq+1 {
		t.Errorf("high-water mark is %d, want %d", got, tr.seq+1)
	}
}

// A peer that has ignored two grafts must be grafted again when it advertises a newer write.
func TestNewAdvertIsGraftedAfterUnansweredGrafts(t *testing.T) {
	tr := newTree(t, nil)
	tr.advertise(tr.peer, tr.seq+1, 3)
	for n := 0; n < 2; n += len(tr.peer.recvAll().grafts) { // both grafts go unanswered
		tr.run(ms)
	}
	tr.advertise(tr.peer, tr.seq+2, 3)
	tr.run(900 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) == 0 {
		t.Errorf("after its new advert the peer gets %v, want a graft", s)
	}
}

// One peer always advertises first but never delivers. The node must soon graft the second advertiser instead.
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

// The node must retry an unanswered graft once, and then wait for the peer's next advert. It must answer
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

// On a mute link, a node must advertise a write only if it offers the peer a shorter path than any advertised on that
// link so far.
func TestMuteLinkGetsAdvertOfShorterPath(t *testing.T) {
	tr := newTree(t, nil)
	tr.admitted(t, 13, 1, wire.Chord) // keeps two other links open for adverts
	mute := frame(prune(tr.writer, wire.Mute))
	for _, tt := range []struct {
		peer uint32 // hop count that the peer advertises first, or 0 for no advert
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
			t.Errorf("an update over %d hops: the mute link gets %v, want %d adverts", tt.hops, s, tt.want)
		}
	}
}

func TestAdvertFitsReservedSize(t *testing.T) {
	for _, pull := range []bool{false, true} {
		a := wire.Advert{NodeID: math.MaxUint64, Incarnation: 1<<62 - 1, To: wire.MaxSeq, Hops: wire.MaxHops, Pull: pull, Held: math.MaxInt64 / 1000}
		for _, n := range []int{1, 2, 1000} {
			if got := len(wire.AppendAdverts(nil, slices.Repeat([]wire.Advert{a}, n)...)); got > n*core.AdvertSize {
				t.Errorf("%d adverts take %d bytes, want %d each at most", n, got, core.AdvertSize)
			}
		}
	}
}

// The graft timeout must adapt to a parent that is consistently late, but not to a single late push.
func TestGraftWaitsForSlowParent(t *testing.T) {
	tr := newTree(t, nil)
	asked := 0
	for range 12 {
		tr.seq++
		if tr.lateBy(40*ms, tr.writer, tr.seq) {
			asked++
		}
	}
	if asked == 0 || asked > 6 {
		t.Errorf("%d grafts for 12 updates that the parent pushes 40 ms late, want 1 to 6", asked)
	}

	tr = newTree(t, nil)
	for _, later := range []int64{5 * ms, 5 * ms, 400 * ms} {
		tr.seq++
		tr.lateBy(later, tr.writer, tr.seq)
	}
	tr.seq++
	if !tr.lateBy(60*ms, tr.writer, tr.seq) {
		t.Error("after one late push, no graft within 60 ms of an advert")
	}
}

func TestGraftTimeoutShrinksWhenPushesAreOnTime(t *testing.T) {
	tr := newTree(t, nil)
	for range 12 {
		tr.seq++
		tr.lateBy(40*ms, tr.writer, tr.seq)
	}
	for range 30 {
		tr.push(tr.parent, 3)
		tr.run(20 * ms)
	}
	tr.run(200 * ms)
	tr.peer.drop()
	tr.seq++
	if !tr.lateBy(20*ms, tr.writer, tr.seq) {
		t.Error("after thirty pushes in time, no graft within 20 ms of an advert")
	}
}

// Every restart creates an origin whose first writes take detours. They must not delay the repair of a stable tree.
func TestNewOriginsDoNotExtendGraftTimeout(t *testing.T) {
	tr := newTree(t, nil)
	for node := range uint64(6) {
		for seq := range uint64(4) {
			tr.lateBy(25*ms, core.Origin{Node: 30 + node, Incarnation: 100}, seq+1)
		}
	}
	if !tr.lateBy(15*ms, tr.writer, tr.seq+1) {
		t.Error("after late pushes of new origins, no graft within 15 ms of an advert in a stable tree")
	}
}

// While a long range is arriving piece by piece, adverts from another peer must not trigger another graft.
func TestArrivingRangeIsNotGraftedAgain(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.close()
	tr.peer.send(frame(advert(tr.writer, tr.seq+50)))
	if s := tr.peer.recvAll(); len(s.grafts) != 1 {
		t.Fatalf("the advert of an origin without a parent is answered with %v, want a graft", s)
	}
	for i := range uint64(50) {
		tr.run(9 * ms)
		tr.peer.send(frame(info(tr.writer, tr.seq+1+i, fmt.Sprint("k", i), "v", 100, 0), claim(tr.writer, tr.seq+i, tr.seq+1+i)))
		tr.other.send(frame(advert(tr.writer, tr.seq+min(i+3, 50))))
		if a, b := tr.peer.recvAll(), tr.other.recvAll(); len(a.grafts)+len(b.grafts) != 0 {
			t.Fatalf("after %d of 50 entries, 9 ms apart, the node sends grafts %+v and %+v, want none", i, a.grafts, b.grafts)
		}
	}
}

// The node must not graft an advertiser while the parent keeps pushing, but must do so once the pushes stop.
func TestContinuingPushIsNotGrafted(t *testing.T) {
	tr := newTree(t, nil)
	tr.peer.send(frame(advert(tr.writer, tr.seq+50)))
	for i := range uint64(49) {
		tr.run(9 * ms)
		tr.parent.send(frame(info(tr.writer, tr.seq+1+i, fmt.Sprint("k", i), "v", 100, 0), claim(tr.writer, tr.seq+i, tr.seq+1+i)))
		if s := tr.peer.recvAll(); len(s.grafts) != 0 {
			t.Fatalf("after %d of 50 entries, 9 ms apart, the advertiser gets %v, want no graft", i, s)
		}
	}
	tr.run(500 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) == 0 || s.grafts[0].From != tr.seq+49 {
		t.Errorf("half a second after the push has stopped, the advertiser gets %v, want a graft from %d on", s, tr.seq+49)
	}
}

// Before retrying a graft, the node must wait an extra round-trip time, as measured by its dials.
func TestGraftWaitsForRoundTrip(t *testing.T) {
	for _, tt := range []struct{ trip, want int64 }{{10 * ms, 40 * ms}, {300 * ms, 320 * ms}} {
		w := newWorld(1, nil)
		w.manualDials = true
		w.nodes[1].seeds = []wire.Addr{addrOf(13)}
		w.start(1)
		seed := w.answer(t, 1, w.nodes[1].dials[0], 13)
		w.run(tt.trip)
		seed.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
		from, q := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
		o := core.Origin{Node: 20, Incarnation: 100}
		for seq := uint64(1); seq <= 6; seq++ {
			from.send(frame(info(o, seq, "k", "v", int64(seq), 0), claim(o, seq-1, seq)))
			w.run(100 * ms)
		}
		from.close()
		w.run(100 * ms)
		q.drop()
		q.send(frame(advert(o, 7)))
		if s := q.recvAll(); len(s.grafts) != 1 {
			t.Fatalf("the advert of an origin without a parent is answered with %v, want a graft", s)
		}
		at := w.now
		for w.now < at+second && len(q.recvAll().grafts) == 0 {
			w.run(ms)
		}
		if got := w.now - at; got < tt.want-ms || got > tt.want+2*ms {
			t.Errorf("round trip of %d ms: the next graft comes after %d ms, want %d", tt.trip/ms, got/ms, tt.want/ms)
		}
	}
}

// On a link that has just healed a partition, the node must graft missing writes immediately. On older links and
// other kinds of link, it waits.
func TestHealedLinkIsGraftedImmediately(t *testing.T) {
	for _, tt := range []struct {
		name   string
		reason wire.Reason
		age    int64 // age of the link
		want   bool
	}{{"a link that heals", wire.Heal, 10 * ms, true}, {"an old one", wire.Heal, 600 * ms, false}, {"a chord", wire.Chord, 10 * ms, false}} {
		for _, marks := range []bool{false, true} {
			tr := newTree(t, nil)
			p := tr.admitted(t, 13, 1, tt.reason)
			tr.run(tt.age)
			p.drop()
			if marks {
				p.send(frame(mark(tr.writer, tr.seq+3), wire.AppendMarksEnd))
			} else {
				tr.advertise(p, tr.seq+3, 3)
			}
			tr.run(5 * ms)
			if got := len(p.recvAll().grafts) == 1; got != tt.want {
				t.Errorf("%s, marks: %t: grafted within 5 ms: %t, want %t", tt.name, marks, got, tt.want)
			}
		}
	}
}

// A frame is lost while the parent keeps pushing newer writes. The node must still graft the missing write.
func TestLostWriteIsGraftedDespiteNewPushes(t *testing.T) {
	tr := newTree(t, nil)
	tr.graft(tr.peer) // makes tr.peer a child
	tr.seq++          // this write is lost
	for n := range 1000 {
		tr.seq++
		tr.parent.send(frame(info(tr.writer, tr.seq, fmt.Sprint("k", n), "v", int64(tr.seq), 0), claim(tr.writer, tr.seq-1, tr.seq)))
		tr.run(9 * ms)
		if len(tr.parent.recvAll().grafts) > 0 {
			return
		}
	}
	t.Errorf("no graft within nine seconds; the node has high-water mark %d of %d updates, and its child has %d entries", tr.nodes[1].core.Marks()[tr.writer], tr.seq, len(tr.peer.recvAll().infos))
}

// blockLink keeps the link to p busy until free is called.
func blockLink(w *world, p *peer) (free func()) {
	w.slowSends = true
	p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7}))
	return func() {
		w.slowSends = false
		w.do(1, core.Input{Kind: core.InSent, Link: p.link()})
		w.run(20 * ms)
	}
}

// A peer grafts this node while this node's graft to it is still queued. The node must withdraw its graft, so that
// the two do not push to each other. It keeps the graft if it has no other parent, or if it has the higher ID and
// was asking for a second parent.
func TestPeersGraftRemovesQueuedGraft(t *testing.T) {
	for _, tt := range []struct {
		what     string
		parents  int
		high     bool // whether this node has the higher ID
		hops     uint32
		alone    bool // whether the former parent is gone
		kept     bool
		notAsked bool // whether the peer withdraws its graft
	}{
		{what: "the peer is the parent", parents: 1},
		{what: "the peer is the parent, and prunes after its graft", parents: 1, notAsked: true},
		{what: "the peer is the only parent left", parents: 1, alone: true, kept: true},
		{what: "the peer is the second parent, this node has the lower ID", parents: 2, hops: 3},
		{what: "the peer is the second parent, this node has the higher ID", parents: 2, hops: 3, high: true, kept: true},
	} {
		t.Run(tt.what, func(t *testing.T) {
			tr := newTree(t, func(c *core.Config) {
				c.Parents = tt.parents
				if tt.high {
					c.Node += 100
				}
			})
			tr.push(tr.parent, 3)
			free := blockLink(tr.world, tr.peer)
			to := tr.seq
			if tt.alone {
				tr.parent.close()
				to++
			}
			tr.advertise(tr.peer, to, tt.hops)
			if p, s := tr.nodes[1].core.Parent(tr.writer), tr.nodes[1].core.SecondParent(tr.writer); p != tr.peer.link() && s != tr.peer.link() {
				t.Fatalf("the parents are links %d and %d, want the advertiser among them", p, s)
			}
			tr.peer.send(frame(graft(tr.writer, to)))
			if tt.notAsked {
				tr.peer.send(frame(prune(tr.writer, wire.Lazy)))
			}
			if p, s := tr.nodes[1].core.Parent(tr.writer), tr.nodes[1].core.SecondParent(tr.writer); p == tr.peer.link() || s == tr.peer.link() {
				t.Errorf("the peer that grafts is still a parent: these are links %d and %d", p, s)
			}
			free()
			if s := tr.peer.recvAll(); (len(s.grafts) == 1) != tt.kept || (len(s.prunes) == 1) == tt.kept {
				t.Errorf("the peer gets %v, want a graft: %t, else a prune", s, tt.kept)
			}
			if tt.alone { // the peer responds to the graft
				tr.peer.send(frame(info(tr.writer, to, "k", "v", int64(to), 0), graftResponse(tr.writer, to-1, to)))
				tr.wantParents(tr.peer, nil)
				return
			}
			tr.push(tr.parent, 3)
			if s := tr.peer.recvAll(); (len(s.infos) == 0) != tt.notAsked {
				t.Errorf("the peer gets %v, want an entry unless it has pruned", s)
			}
		})
	}
}

// A node without a parent queues a graft to its new contact node, whose high-water marks then show that it has
// nothing from the origin. The node must withdraw the graft and graft another peer.
func TestMarksRemoveQueuedGraft(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(30)}
	w.start(1)
	from, q := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
	o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	from.send(frame(info(o, 1, "a", "v", 1, 0), claim(o, 0, 1), info(other, 1, "b", "v", 1, 0), claim(other, 0, 1)))
	for seq := uint64(2); seq <= 6; seq++ {
		from.send(update(o, seq, 1))
		from.send(update(other, seq, 1))
		w.run(50 * ms)
	}
	from.close()
	w.slowSends = true
	p := w.answer(t, 1, w.nodes[1].dials[0], 30) // the Hello keeps the link busy
	p.hello(wire.Hello{ClusterID: "test", Verdict: wire.Admitted})
	if got := w.nodes[1].core.Parent(o); got != p.link() {
		t.Fatalf("the parent is link %d, want %d, which the node joins by", got, p.link())
	}
	q.send(advertOver(o, 6, 1))
	p.send(frame(mark(other, 6), wire.AppendMarksEnd))
	if got := w.nodes[1].core.Parent(o); got != q.link() {
		t.Errorf("the parent is link %d, want %d", got, q.link())
	}
	var grafts []wire.Graft
	for range 3 {
		grafts = append(grafts, p.recvAll().grafts...)
		w.run(20 * ms)
	}
	if len(grafts) != 1 || grafts[0].NodeID != other.Node {
		t.Errorf("the peer that has one of two origins gets grafts %+v, want one for that", grafts)
	}
	w.wantValid(t)
}

// A graft that is still queued must not count as unanswered, however long it waits. It must be sent once the link
// is free.
func TestQueuedGraftDoesNotTimeOut(t *testing.T) {
	for _, tt := range []struct {
		what  string
		again bool // whether the peer has already ignored one graft
		part  bool // whether the parent pushes one of the writes in the meantime
	}{
		{what: "the first graft"}, {what: "the second graft", again: true}, {what: "the first graft, after a part was pushed", part: true},
	} {
		t.Run(tt.what, func(t *testing.T) {
			for wait := 500 * ms; wait < 530*ms; wait += 5 * ms { // vary the phase relative to the graft timer
				tr := newTree(t, nil)
				var free func()
				if !tt.again {
					free = blockLink(tr.world, tr.peer)
				}
				tr.advertise(tr.peer, tr.seq+2, 1)
				tr.run(15 * ms)
				if tt.again {
					if s := tr.peer.recvAll(); len(s.grafts) != 1 {
						t.Fatalf("the advertiser gets %v, want a graft", s)
					}
					free = blockLink(tr.world, tr.peer)
				}
				tr.run(wait)
				if tt.part {
					tr.push(tr.parent, 3)
					tr.run(wait)
				}
				free()
				if s := tr.peer.recvAll(); len(s.grafts) != 1 || s.grafts[0].From != tr.seq {
					t.Errorf("after %d ms, the peer with the busy link gets %v, want one graft from %d on", wait/ms, s, tr.seq)
				}
			}
		})
	}
}

// A new parent is replaced before the graft to it has been sent. The graft must be withdrawn.
func TestReplacedParentIsNotGrafted(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.send(update(tr.writer, tr.seq+1, 6))
	tr.peer.drop()
	free := blockLink(tr.world, tr.peer)
	tr.advertise(tr.peer, tr.seq+1, 3)
	tr.advertise(tr.other, tr.seq+1, 1)
	tr.wantParents(tr.other, nil)
	tr.run(1000 * ms)
	free()
	if s := tr.peer.recvAll(); len(s.grafts) != 0 || !slices.Contains(s.modes(), wire.Lazy) {
		t.Errorf("the replaced parent gets %v, want a prune and no graft", s)
	}
}

// A queued graft to the second parent must survive a change of the first parent.
func TestQueuedGraftOfSecondParentStays(t *testing.T) {
	tr := newTree(t, twoParents)
	free := blockLink(tr.world, tr.peer)
	tr.push(tr.parent, 3)
	tr.advertise(tr.peer, tr.seq, 3)
	tr.wantParents(tr.parent, tr.peer)
	tr.other.send(update(tr.writer, tr.seq+1, 3))
	free()
	if s := tr.peer.recvAll(); len(s.grafts) != 1 {
		t.Errorf("the second parent gets %v, want a graft", s)
	}
	tr.wantParents(tr.other, tr.peer)
}

// Two nodes lose the same parent, and graft each other while their link is busy. This node must still send its
// graft, and must know that it has no parent if the other node grafted it.
func TestOneOfTwoOrphansPushes(t *testing.T) {
	for _, asked := range []bool{true, false} {
		tr := newTree(t, nil)
		tr.other.close()
		free := blockLink(tr.world, tr.peer)
		tr.parent.close()
		tr.advertise(tr.peer, tr.seq+1, 3)
		if asked {
			tr.peer.send(frame(graft(tr.writer, tr.seq+1)))
		}
		free()
		if s := tr.peer.recvAll(); len(s.grafts) != 1 || s.grafts[0].Mode != wire.Eager || s.grafts[0].From != tr.seq {
			t.Errorf("the other node grafts: %t: it gets %v, want a graft", asked, s)
		}
		if p := tr.nodes[1].core.Parent(tr.writer); (p == 0) != asked {
			t.Errorf("the other node grafts: %t: the parent is link %d, want none in that case only", asked, p)
		}
	}
}

// A peer responds to a graft after the node has grafted another peer. The invariants must still hold: in
// particular, the node must not push to its parent.
func TestLateGraftResponseKeepsNewParent(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	a, b := w.admitted(t, 10, 1, wire.Join), w.admitted(t, 11, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	for _, p := range []*peer{b, a} {
		p.send(wire.AppendAdverts(nil, wire.Advert{NodeID: o.Node, Incarnation: o.Incarnation, To: 1, Hops: 1, Pull: true}))
	}
	w.run(90 * ms)
	if p := w.nodes[1].core.Parent(o); p != a.link() {
		t.Fatalf("the parent is link %d, want %d, which was grafted last", p, a.link())
	}
	b.send(frame(info(o, 1, "k", "v", 1, 0), graftResponse(o, 0, 1)))
	w.wantValid(t)
}

// A duplicate push from a child must not make it the parent, because each node would then wait for the other.
func TestDuplicateFromChildDoesNotMakeItParent(t *testing.T) {
	tr := newTree(t, nil)
	tr.graft(tr.parent)
	tr.wantParents(nil, nil)
	tr.parent.send(update(tr.writer, tr.seq, 3)) // this push was already in flight
	tr.wantParents(nil, nil)
	tr.wantValid(t)
}

// The parent disconnects or grafts this node, and there is no backup. The node must unmute two links chosen at
// random, neither to a parent nor to a child.
func TestLostParentOpensTwoMuteLinks(t *testing.T) {
	for _, tt := range []struct {
		lost    bool
		parents int
		want    int
	}{{false, 1, 2}, {true, 1, 2}, {true, 2, 2}} {
		heard := map[uint64]int{}
		for seed := range uint64(40) {
			tr := newTree(t, func(c *core.Config) { c.Seed, c.Parents = seed, tt.parents })
			peers := []*peer{tr.parent, tr.peer, tr.other}
			for id := range uint64(6) {
				peers = append(peers, tr.admitted(t, 13+id, 1, wire.Ring))
			}
			addMembers(tr.world, tr.parent, 110)
			closed := peers[2:6]
			if tt.parents > 1 {
				tr.push(tr.parent, 3)
				tr.advertise(tr.peer, tr.seq, 3)
			}
			for _, p := range closed {
				p.send(frame(prune(tr.writer, wire.Mute)))
			}
			tr.graft(peers[6])
			tr.run(50 * ms)
			for _, p := range peers {
				p.drop()
			}
			if tt.lost {
				tr.parent.close()
			} else {
				tr.graft(tr.parent)
			}
			tr.run(10 * ms)
			n := 0
			for _, p := range peers {
				if p.up() && slices.Contains(p.recvAll().modes(), wire.Lazy) {
					heard[p.id]++
					n++
				}
			}
			if n != tt.want {
				t.Errorf("%+v, seed %d: %d links are opened", tt, seed, n)
			}
		}
		for id, n := range heard {
			if id < 12 || id > 15 || n < 10 || n > 30 {
				t.Errorf("%+v: in 40 runs, links are opened %v times, want those of peers 12 to 15, each in half of the runs", tt, heard)
				break
			}
		}
	}
}

// A prune is still queued when its recipient is the first to push the next write. That peer must become the parent,
// and must not end up pruned.
func TestPushRemovesQueuedPrune(t *testing.T) {
	tr := newTree(t, nil)
	free := blockLink(tr.world, tr.peer)
	tr.peer.send(update(tr.writer, tr.seq, 3)) // a duplicate, which queues a prune
	tr.peer.send(update(tr.writer, tr.seq+1, 3))
	tr.parent.send(update(tr.writer, tr.seq+1, 3))
	free()
	tr.run(200 * ms)
	if p, s, u := tr.nodes[1].core.Parent(tr.writer), tr.peer.recvAll(), tr.parent.recvAll(); p != tr.peer.link() || len(s.prunes) != len(s.grafts) || len(u.prunes) != 1 {
		t.Errorf("the parent is link %d, want %d; it gets %v, and the former parent %v", p, tr.peer.link(), s, u)
	}
}

// An advert that arrives before the push gives the origin repair state. The next garbage collection pass frees it.
func TestRepairStateIsFreed(t *testing.T) {
	tr := newTree(t, nil)
	tr.advertise(tr.other, tr.seq+1, 3)
	tr.parent.send(update(tr.writer, tr.seq+1, 3))
	c := tr.nodes[1].core
	if got := c.Repairs(); got == 0 {
		t.Fatal("no origin has repair state after an early advert")
	}
	for range 61 {
		tr.run(second)
		for _, p := range []*peer{tr.parent, tr.peer, tr.other} {
			p.ping()
		}
	}
	if got := c.Repairs(); got != 0 {
		t.Errorf("%d origins have repair state after a minute, want 0", got)
	}
}
