package core_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A frame is lost on a link that stays open, as can happen with datagrams, and no later write reveals the gap. The
// digests in heartbeats must trigger a repair.
func TestIdlePingsFindLostFrame(t *testing.T) {
	for dialer := 1; dialer <= 2; dialer++ {
		w := newWorld(2, nil)
		w.nodes[dialer].seeds = []wire.Addr{addrOf(uint64(3 - dialer))}
		w.start(1, 2)
		w.describe(1)
		w.describe(2)
		w.run(3 * second)
		e := w.wire(1, 2)
		e.hold = true
		w.add(1, "k", "v", 0)
		w.run(100 * ms)
		if len(e.out) == 0 {
			t.Fatal("nothing was sent that could be lost")
		}
		e.out, e.hold = nil, false
		w.run(10 * second)
		if d := w.differ(1, 2); d != "" {
			t.Errorf("dialed by %d: %s", dialer, d)
		}
	}
}

// A peer's high-water marks are lower than what it was sent. The node must resend or announce the missing writes,
// whatever the link's mode.
func TestMarksRevealLostFrames(t *testing.T) {
	for _, mode := range []wire.Mode{wire.Eager, wire.Lazy, wire.Mute} {
		w, p := nodeWithPeer(t, nil)
		q := w.admitted(t, 11, 1, wire.Join)
		w.admitted(t, 12, 1, wire.Chord) // with enough other open links, p's link may become mute
		w.admitted(t, 13, 1, wire.Chord)
		for id := range uint64(4) {
			o := core.Origin{Node: 20 + id, Incarnation: 100}
			q.send(frame(info(o, 1, fmt.Sprint("k", id), "v", 1, 0), info(o, 2, fmt.Sprint("l", id), "v", 1, 0), claim(o, 0, 2)))
			if id == 3 {
				break // p does not graft the last origin, so it is only announced
			}
			p.send(wire.AppendGraft(frame(declare(o, 0)), wire.Graft{NodeID: o.Node, Mode: wire.Eager}))
		}
		w.run(100 * ms)
		if s := p.recvAll(); len(s.infos) != 6 || len(s.adverts) != 1 {
			t.Fatalf("the peer gets %v, want six entries and an announcement", s)
		}
		for id := range uint64(3) {
			if mode != wire.Eager {
				p.send(wire.AppendPrune(nil, wire.Prune{NodeID: 20 + id, Mode: wire.Lazy}))
				p.send(wire.AppendPrune(nil, wire.Prune{NodeID: 20 + id, Mode: mode}))
			}
		}
		w.run(50 * ms)
		p.drop()
		opened := false
		offered := func() map[uint64]uint64 {
			w.run(100 * ms)
			got, s := map[uint64]uint64{}, p.recvAll()
			opened = opened || len(s.modes()) > 0
			for _, a := range s.adverts {
				got[a.NodeID] = a.To
			}
			for _, r := range s.ranges {
				got[r.NodeID] = r.To - r.From + 10
			}
			delete(got, 1)
			return got
		}
		b := wire.AppendMark(nil, wire.Mark{NodeID: 20, Incarnation: 100, Seq: 2})
		b = wire.AppendMark(b, wire.Mark{NodeID: 21, Incarnation: 100, Seq: 1})
		p.send(wire.AppendMarksEnd(b))
		want := map[uint64]uint64{21: 2, 22: 2, 23: 2}
		if mode == wire.Eager {
			want = map[uint64]uint64{21: 11, 22: 12, 23: 2}
		}
		if got := offered(); !maps.Equal(got, want) {
			t.Errorf("mode %d: marks that show all of 20, half of 21 and nothing of the others are answered with %v, want %v", mode, got, want)
		}
		if opened != (mode == wire.Mute) {
			t.Errorf("mode %d: the node asks the peer for announcements too: %t, want that for mute links", mode, opened)
		}
		w.run(500 * ms)
		p.drop()
		p.send(wire.AppendMarksEnd(nil))
		if got := offered(); got[20] == 0 || len(got) != 4 {
			t.Errorf("mode %d: marks that show nothing are answered with %v, want all four", mode, got)
		}
	}
}

func TestMarksRevealLostFramesDuringLongRange(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Frame = 4 << 10 })
	q := w.admitted(t, 11, 1, wire.Join)
	o := core.Origin{Node: 20, Incarnation: 100}
	value := strings.Repeat("v", 500)
	for seq := uint64(1); seq <= 20; seq++ {
		q.send(frame(info(o, seq, fmt.Sprint("k", seq), value, int64(seq), 0), claim(o, seq-1, seq)))
	}
	last := anyInfo("k20", &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: 21, Hops: 1, Again: true,
		Value: &gossippb.Value{RawBytes: []byte(value), Timestamp: &gossippb.Timestamp{WallTime: epoch + 21}},
	})
	q.send(frame(last, claim(o, 20, 21)))
	w.run(100 * ms)
	p.drop()
	w.slowSends = true
	p.send(wire.AppendGraft(frame(declare(o, 0)), wire.Graft{NodeID: o.Node, From: 5, Mode: wire.Eager}))
	p.send(frame(mark(o, 2), wire.AppendMarksEnd))
	got := map[string]bool{}
	for range 20 {
		w.run(100 * ms)
		for _, in := range p.recvAll().infos {
			key, _, _ := strings.Cut(in, "=")
			got[key] = true
		}
	}
	for seq := 3; seq <= 20; seq++ {
		if !got[fmt.Sprint("k", seq)] {
			t.Errorf("k%d was not sent", seq)
		}
	}
}

// A peer sends a matching digest, then asks for data, and then sends the matching digest again. The node must
// cancel the queued data.
func TestPeerWithEqualDigestIsSentNothing(t *testing.T) {
	for _, by := range []string{"marks", "graft"} {
		w, q := nodeWithPeer(t, nil)
		p := w.admitted(t, 11, 1, wire.Chord)
		o := core.Origin{Node: 20, Incarnation: 100}
		q.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)))
		p.send(frame(graft(o, 0)))
		w.run(100 * ms)
		p.drop()
		w.slowSends = true // keeps the link busy, so that the data stays queued
		same := wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1, Digest: w.nodes[1].core.Digest()})
		p.send(same)
		if by == "marks" {
			p.send(wire.AppendMarksEnd(nil))
		} else {
			p.send(frame(graft(o, 0)))
		}
		p.send(same)
		w.slowSends = false
		p.recv()
		w.do(1, core.Input{Kind: core.InSent, Link: p.link()})
		w.run(100 * ms)
		if s := p.recvAll(); len(s.infos) != 0 {
			t.Errorf("after %s: the peer gets %q, want nothing", by, s.infos)
		}
	}
}

// The frames that declare a newer incarnation of a node are lost. Its writes must not be attributed to the older
// incarnation. If all declarations are lost, anti-entropy must repair the gap.
func TestLostDeclarationOfNewerIncarnation(t *testing.T) {
	older, newer := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 20, Incarnation: 200}
	for _, lost := range []uint64{1, 2, 5} { // number of consecutive frames lost
		w := linkedPair(nil)
		p := w.admitted(t, 10, 1, wire.Chord)
		seq := uint64(0)
		update := func(o core.Origin, key string) {
			seq++
			p.send(frame(info(o, seq, fmt.Sprint(key, seq), "v", int64(o.Incarnation+seq), 0), claim(o, seq-1, seq)))
			w.run(100 * ms)
		}
		for range 10 {
			update(older, "k")
		}
		e := w.wire(1, 2)
		for seq = 0; seq < lost; {
			e.hold = true
			update(newer, "l")
			if len(e.out) == 0 {
				t.Fatal("nothing was sent that could be lost")
			}
			e.out, e.hold = nil, false
		}
		update(newer, "l")
		if lost < 3 {
			if got := w.nodes[2].core.Record(fmt.Sprint("l", seq)); got == nil || got.Incarnation != newer.Incarnation {
				t.Errorf("%d lost: an entry of the newer incarnation is stored as %+v", lost, got)
			}
		}
		w.idle(p, 10*second)
		update(newer, "l")
		w.idle(p, 5*second)
		if d := w.differ(1, 2); d != "" {
			t.Errorf("%d lost: %s", lost, d)
		}
		if got, want := w.nodes[2].core.Marks(), w.nodes[1].core.Marks(); !maps.Equal(got, want) {
			t.Errorf("%d lost: high-water mark is %v, want %v", lost, got, want)
		}
	}
}

func TestEachIncarnationIsDeclaredInThreeFrames(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	q := w.admitted(t, 11, 1, wire.Chord)
	told := map[uint64]int{}
	for inc := uint64(100); inc < 102; inc++ {
		o := core.Origin{Node: 20, Incarnation: inc}
		q.send(frame(graft(o, 0)))
		for seq := uint64(1); seq <= 10; seq++ {
			p.send(frame(info(o, seq, fmt.Sprint("k", seq), "v", int64(inc+seq), 0), claim(o, seq-1, seq)))
			w.run(100 * ms)
			for f := q.recv(); f != nil; f = q.recv() {
				for _, d := range f.Origins {
					told[d.Incarnation]++
				}
			}
		}
	}
	if want := map[uint64]int{100: 3, 101: 3}; !maps.Equal(told, want) {
		t.Errorf("the incarnations of a node are declared in %v frames, want %v", told, want)
	}
}

// A frame refers to an undeclared origin, so an earlier frame must have been lost. The node must keep the link,
// ignore the frame's ranges but apply the rest, and send its high-water marks at most once per ping interval.
func TestUndeclaredOriginVoidsRanges(t *testing.T) {
	unknown, good := core.Origin{Node: 99}, core.Origin{Node: 20, Incarnation: 100}
	known := core.Origin{Node: good.Node} // declared only on another link
	for _, tt := range []struct {
		name  string
		say   part
		marks int // how many times the node should send its marks
	}{
		{"an entry", info(unknown, 1, "k", "v", 1, 0), 1},
		{"an entry of an origin that another link has declared", info(known, 2, "k", "v", 1, 0), 1},
		{"a claim", claim(unknown, 0, 1), 1},
		{"a stand-in", superseded(unknown, 1, "k"), 1},
		{"an announcement", advert(unknown, 1), 1},
		{"a graft", graft(unknown, 0), 1},
		{"a prune, which says nothing", func(b []byte) []byte { return wire.AppendPrune(b, wire.Prune{NodeID: unknown.Node}) }, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			w.add(1, "mine", "v", 0)
			q := w.admitted(t, 11, 1, wire.Chord)
			q.send(frame(info(good, 1, "good", "v", 1, 0), claim(good, 0, 1)))
			w.run(100 * ms)
			p.drop()
			other := core.Origin{Node: 30, Incarnation: 100}
			ask := func(b []byte) []byte { return wire.AppendPing(b, wire.Ping{Ask: true, ID: 5}) }
			for range 3 {
				p.send(frame(tt.say, declare(other, 0), advert(core.Origin{Node: 30}, 1), graft(w.origin(1), 0), ask))
				w.run(200 * ms)
			}
			shown, answers, asked, sent := 0, 0, 0, 0
			for f := p.recv(); f != nil; f = p.recv() {
				if f.MarksEnd {
					shown++
				}
				if f.Ping != nil && f.Ping.ID == 5 {
					answers++
				}
				asked += len(f.Grafts)
				sent += len(f.Infos)
			}
			if !p.up() || w.countEvents(1, core.PeerRefused) != 0 {
				t.Errorf("the link is up: %t; events %+v", p.up(), w.nodes[1].events)
			}
			if shown != tt.marks || answers != 3 || asked == 0 || sent != 3 {
				t.Errorf("the peer gets marks %d times, %d answers to pings, %d entries and %d grafts; want %d, 3, 3 and some", shown, answers, sent, asked, tt.marks)
			}
			if got := w.nodes[1].core.Marks(); got[good] != 1 || got[unknown] != 0 {
				t.Errorf("marks are %v", got)
			}
			w.idle(p, second)
			p.drop()
			p.send(frame(tt.say))
			again := 0
			for f := p.recv(); f != nil; f = p.recv() {
				if f.MarksEnd {
					again++
				}
			}
			if again != tt.marks {
				t.Errorf("a ping interval later, marks are shown %d times, want %d", again, tt.marks)
			}
			w.wantValid(t)
		})
	}
	t.Run("a claim of another origin beside an entry", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(claim(good, 0, 5), info(unknown, 1, "k", "v", 1, 0)))
		if got := w.nodes[1].core.Marks()[good]; got != 0 {
			t.Errorf("high-water mark is %d for an origin claimed in that frame, want 0", got)
		}
	})
}

// The first frame that declares an origin on a link is lost. The origin's later writes must arrive promptly,
// without waiting for anti-entropy.
func TestFirstFrameOfOriginLost(t *testing.T) {
	w := linkedPair(nil)
	p := w.admitted(t, 10, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	write := func(seq uint64) {
		p.send(frame(info(o, seq, fmt.Sprint("k", seq), "v", int64(seq), 0), claim(o, seq-1, seq)))
		w.run(300 * ms)
	}
	e := w.wire(1, 2)
	e.hold = true
	write(1)
	if len(e.out) == 0 {
		t.Fatal("nothing was sent that could be lost")
	}
	e.out, e.hold = nil, false
	for seq := uint64(2); seq <= 5; seq++ {
		write(seq)
		if got := w.nodes[2].core.Marks()[o]; got != seq {
			t.Errorf("300 ms after write %d the other node has high-water mark %d", seq, got)
		}
	}
	if w.countEvents(1, core.LinkDown)+w.countEvents(2, core.LinkDown) != 0 {
		t.Error("a link has closed")
	}
}

func TestFirstFrameOfJoiningNodeLost(t *testing.T) {
	w := newWorld(2, nil)
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	for i := 1; i <= 2; i++ {
		w.start(i)
		w.describe(i)
	}
	w.pass(2, 1)
	w.pass(1, 2)
	e := w.wire(2, 1)
	if len(e.out) == 0 {
		t.Fatal("nothing was sent that could be lost")
	}
	e.out = nil
	for i := range 3 {
		w.run(second)
		w.add(2, fmt.Sprint("k", i), "v", 0)
	}
	w.run(second)
	agree(t, w, 1, 2)
}

// A peer that sends its high-water marks may have missed a declaration. The node must declare each origin again the
// next time it refers to it.
func TestMarksRepeatDeclarations(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	q := w.admitted(t, 11, 1, wire.Join)
	p.send(frame(graft(o, 0)))
	next := func(seq uint64) (declared int) {
		q.send(frame(info(o, seq, fmt.Sprint("k", seq), "v", 1, 0), claim(o, seq-1, seq)))
		w.run(100 * ms)
		for f := p.recv(); f != nil; f = p.recv() {
			declared += len(f.Origins)
		}
		return declared
	}
	for seq, want := range []int{0, 1, 1, 1, 0, 1, 0} { // an origin is declared with its first three writes, and once more after the marks
		if seq == 5 {
			p.send(frame(mark(o, 4), wire.AppendMarksEnd))
			w.run(100 * ms)
			p.drop()
		}
		if seq == 0 {
			continue
		}
		if got := next(uint64(seq)); got != want {
			t.Errorf("write %d comes with %d declarations, want %d", seq, got, want)
		}
	}
}
