package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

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
	if tr.seq++; !tr.lateBy(60*ms, tr.writer, tr.seq) {
		t.Error("after one late push, no graft within 60 ms of an announcement")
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
	if tr.seq++; !tr.lateBy(20*ms, tr.writer, tr.seq) {
		t.Error("after thirty pushes in time, no graft within 20 ms of an announcement")
	}
}

// An origin's first writes are late because its tree is still forming. They must not raise the graft timeout.
func TestFirstWritesDoNotChangeGraftTimeout(t *testing.T) {
	tr := newTree(t, nil)
	for node := uint64(30); node < 50; node++ {
		young := core.Origin{Node: node, Incarnation: 100}
		tr.parent.send(update(young, 1, 3))
		tr.run(200 * ms)
		tr.lateBy(25*ms, young, 2)
	}
	if tr.seq++; !tr.lateBy(20*ms, tr.writer, tr.seq) {
		t.Error("after late second updates of many origins, no graft within 20 ms of a stable origin's announcement")
	}
}

// While a long range is arriving piece by piece, announcements from another peer must not trigger another graft.
func TestArrivingRangeIsNotGraftedAgain(t *testing.T) {
	tr := newTree(t, nil)
	tr.parent.close()
	tr.peer.send(frame(advert(tr.writer, tr.seq+50)))
	if s := tr.peer.recvAll(); len(s.grafts) != 1 {
		t.Fatalf("the announcement of an origin without a parent is answered with %v, want a graft", s)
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

// The node must not graft an announcer while the parent keeps pushing, but must do so once the pushes stop.
func TestContinuingPushIsNotGrafted(t *testing.T) {
	tr := newTree(t, nil)
	tr.peer.send(frame(advert(tr.writer, tr.seq+50)))
	for i := range uint64(49) {
		tr.run(9 * ms)
		tr.parent.send(frame(info(tr.writer, tr.seq+1+i, fmt.Sprint("k", i), "v", 100, 0), claim(tr.writer, tr.seq+i, tr.seq+1+i)))
		if s := tr.peer.recvAll(); len(s.grafts) != 0 {
			t.Fatalf("after %d of 50 entries, 9 ms apart, the announcer gets %v, want no graft", i, s)
		}
	}
	tr.run(500 * ms)
	if s := tr.peer.recvAll(); len(s.grafts) == 0 || s.grafts[0].From != tr.seq+49 {
		t.Errorf("half a second after the push has stopped, the announcer gets %v, want a graft from %d on", s, tr.seq+49)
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
			t.Fatalf("the announcement of an origin without a parent is answered with %v, want a graft", s)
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
	}{{"a bridge", wire.Heal, 10 * ms, true}, {"an old one", wire.Heal, 600 * ms, false}, {"a chord", wire.Chord, 10 * ms, false}} {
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
