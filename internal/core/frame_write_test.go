package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// bigInfo builds a 40 KB entry, so that only one fits in a frame. It is marked as overwriting an earlier write by
// the same origin.
func bigInfo(o core.Origin, seq uint64, key string) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Again: true,
		Value: &gossippb.Value{RawBytes: []byte(strings.Repeat("x", 40_000)), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// loseFrames numbers node 1's frames of at least 30 KB, starting at 1, and drops those listed in lost. It calls
// each with every number, and returns counters that include the dropped frames. The nodes must not use fragments.
func loseFrames(w *world, each func(n int), lost ...int) *traffic {
	sent := new(traffic)
	w.watch = func(i int, _ core.Input, out *core.Outputs) {
		out.Sends = slices.DeleteFunc(out.Sends, func(s core.Send) bool {
			if i != 1 || len(s.Frame) < 30_000 {
				return false
			}
			f, _ := decode(s.Frame)
			sent.frames++
			sent.claims += len(f.Ranges)
			for _, in := range f.Infos {
				if _, ok := in.Claim(); ok {
					sent.claims++
				}
			}
			if f.Part != 0 {
				sent.numbered++
			}
			each(sent.frames)
			if !slices.Contains(lost, sent.frames) {
				return false
			}
			w.todo = append(w.todo, task{i, core.Input{Kind: core.InSent, Link: s.Link}})
			return true
		})
	}
	return sent
}

// traffic counts frames, the complete ranges in them, and the frames that have a part number.
type traffic struct{ frames, claims, numbered int }

// partOfRange builds the part number of one frame in a multi-frame range. For the last frame, parts is the total
// number of frames, and the range is appended too. For other frames, parts is 0.
func partOfRange(o core.Origin, from, to, parts, number uint64) part {
	return func(b []byte) []byte {
		if parts > 0 {
			b = wire.AppendRange(b, wire.Range{NodeID: o.Node, Incarnation: o.Incarnation, From: from, To: to, Parts: parts})
		}
		return wire.AppendPart(b, number)
	}
}

// sendEntries makes p send n entries of 100 bytes, each with its own complete range.
func sendEntries(p *peer, o core.Origin, n int) {
	for i := range uint64(n) {
		p.send(frame(info(o, i+1, fmt.Sprint("k", i), strings.Repeat("v", 100), int64(i), 0), claim(o, i, i+1)))
	}
}

// claimsOf returns all complete ranges in f, including those encoded in entries.
func claimsOf(f *wire.Frame) []wire.Range {
	var all []wire.Range
	for i := range f.Infos {
		if r, ok := f.Infos[i].Claim(); ok {
			all = append(all, r)
		}
	}
	return append(all, f.Ranges...)
}

// Each frame of a long range must complete its own part, so that the part is never requested again. If the range
// has too many overwritten keys for that, the last frame completes all of it.
func TestLongRangeIsCompletedFrameByFrame(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	small := func(c *core.Config) { c.Limits.Frame = 4096 }
	t.Run("no key twice", func(t *testing.T) {
		w, p := nodeWithPeer(t, small)
		sendEntries(p, o, 100)
		q := w.admitted(t, 11, 1, wire.Chord)
		q.send(frame(graft(o, 0)))
		w.run(100 * ms)
		upTo, infos, frames := uint64(0), 0, 0
		for f := q.recv(); f != nil; f = q.recv() {
			frames++
			infos += len(f.Infos)
			ranges := claimsOf(f)
			if len(ranges) != 1 || ranges[0].From != upTo || ranges[0].To != uint64(infos) || !ranges[0].Repair {
				t.Errorf("frame %d: ranges %+v behind %d entries, up to %d", frames, ranges, infos, upTo)
				break
			}
			upTo = ranges[0].To
		}
		if upTo != 100 || frames < 5 {
			t.Errorf("%d frames complete the range up to %d, want 100", frames, upTo)
		}
	})
	t.Run("a key twice", func(t *testing.T) {
		w, p := nodeWithPeer(t, small)
		sendEntries(p, o, 100)
		p.send(frame(overwrite(o, 101, "k3"), claim(o, 100, 101)))
		q := w.admitted(t, 11, 1, wire.Chord)
		q.send(frame(graft(o, 0)))
		w.run(100 * ms)
		var ranges []wire.Range
		keys := map[string]bool{}
		frames := 0
		for f := q.recv(); f != nil; f = q.recv() {
			frames++
			if len(ranges) > 0 {
				t.Errorf("frame %d follows the complete range %+v", frames, ranges)
			}
			for _, in := range f.Infos {
				keys[in.Key()] = true
			}
			ranges = append(ranges, claimsOf(f)...)
		}
		if len(ranges) != 1 || ranges[0].From != 0 || ranges[0].To != 101 || frames < 5 || len(keys) != 100 {
			t.Errorf("%d frames of %d keys complete ranges %+v, want one range up to 101", frames, len(keys), ranges)
		}
	})
	t.Run("a few small keys twice", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		for i := range uint64(100) {
			p.send(frame(info(o, i+1, fmt.Sprint("k", i), strings.Repeat("v", 2000), int64(i), 0), claim(o, i, i+1)))
		}
		p.send(frame(overwrite(o, 101, "k3"), overwrite(o, 102, "k90"), claim(o, 100, 102)))
		q := w.admitted(t, 11, 1, wire.Chord)
		q.send(frame(graft(o, 0)))
		w.run(100 * ms)
		upTo, frames := uint64(0), 0
		newest := map[string]uint64{}
		for f := q.recv(); f != nil; f = q.recv() {
			frames++
			for _, in := range f.Infos {
				newest[in.Key()] = max(newest[in.Key()], in.Seq)
			}
			for _, r := range claimsOf(f) {
				if r.From != upTo {
					t.Errorf("frame %d completes range %+v, want from %d", frames, r, upTo)
				}
				upTo = r.To
				if newest["k3"] != 101 || upTo > 90 && newest["k90"] != 102 {
					t.Errorf("frame %d completes the range up to %d, and the peer has writes %d and %d of the keys that were written again", frames, upTo, newest["k3"], newest["k90"])
				}
			}
			if upTo == 0 {
				t.Errorf("frame %d completes no range", frames)
			}
		}
		if upTo != 102 || frames < 4 || len(newest) != 100 {
			t.Errorf("%d frames of %d keys complete the range up to %d, want 102", frames, len(newest), upTo)
		}
	})
	t.Run("a prune in the midst", func(t *testing.T) {
		w, p := nodeWithPeer(t, small)
		sendEntries(p, o, 100)
		q := w.admitted(t, 11, 1, wire.Chord)
		w.slowSends = true
		q.send(frame(graft(o, 0)))
		q.recv()
		q.recv()
		q.send(frame(prune(o, wire.Lazy)))
		q.recv() // this frame was already in flight
		w.run(10 * ms)
		if s := q.recvAll(); len(s.infos) != 0 {
			t.Errorf("after a prune the peer still gets %d entries", len(s.infos))
		}
	})
}

// The node must finish a range that only its last frame completes before starting another one, regardless of the
// origins' IDs.
func TestLongRangesAreSentOneAfterAnother(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Frame = 4096 })
	long := []core.Origin{{Node: 30, Incarnation: 100}, {Node: 20, Incarnation: 100}}
	value := strings.Repeat("v", 100)
	for _, o := range long {
		for i := range uint64(100) {
			p.send(frame(info(o, i+1, fmt.Sprint(o.Node, "k", i), value, int64(i), 0), claim(o, i, i+1)))
		}
		p.send(frame(overwrite(o, 101, fmt.Sprint(o.Node, "k", 3)), claim(o, 100, 101)))
	}
	q := w.admitted(t, 11, 1, wire.Chord)
	w.slowSends = true
	sent := map[string]int{}
	var claims []uint64
	recv := func(frames int) {
		for range frames {
			if f := q.recv(); f != nil {
				for _, in := range f.Infos {
					sent[in.Key()]++
				}
				for _, r := range claimsOf(f) {
					claims = append(claims, r.NodeID)
				}
			}
		}
	}
	q.send(frame(graft(long[0], 0)))
	recv(3)
	q.send(frame(graft(long[1], 0)))
	recv(50)
	if len(sent) != 200 || !slices.Equal(claims, []uint64{30, 20}) {
		t.Errorf("%d keys are sent, and the ranges of %v claimed, want 200, and 30 before 20", len(sent), claims)
	}
	for key, n := range sent {
		if n != 1 {
			t.Errorf("%s is sent %d times", key, n)
		}
	}
}

// An origin is sent to a joining node in two frames, the first of which includes out-of-order entries. Writes with
// lower sequence numbers that arrive between the two frames must be sent too.
func TestRangeGrowsWhileFirstFrameIsSent(t *testing.T) {
	w := newWorld(2, nil)
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	from, other := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
	o, x := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	from.send(frame(info(o, 1, "a", "v", 1, 0), info(o, 2, "b", "v", 2, 0), claim(o, 0, 2)))
	other.send(frame(bigInfo(o, 4, "a"), superseded(x, 1, "a"), claim(x, 0, 1))) // x has written the same keys, and its tree is faster
	other.send(frame(bigInfo(o, 5, "b"), superseded(x, 2, "b"), claim(x, 1, 2)))
	w.run(100 * ms)
	w.slowSends, w.hiddenCaps = true, wire.CapFragments // the first frame is recognized by its size
	w.start(2)
	for first, end := false, w.now+second; !first; {
		if w.now > end {
			t.Fatal("node 1 sends no large frame")
		}
		w.run(ms)
		out := w.wire(1, 2).out
		first = len(out) > 0 && len(out[0]) > 40_000
	}
	from.send(frame(info(o, 3, "m", "v", 3, 0), claim(o, 2, 3)))
	from.send(frame(bigInfo(o, 4, "a"), claim(o, 3, 4)))
	from.send(frame(bigInfo(o, 5, "b"), claim(o, 4, 5)))
	w.run(20 * second)
	if d := w.differ(1, 2); d != "" {
		t.Errorf("%.80s; the digests are equal: %v", d, w.nodes[1].core.Digest() == w.nodes[2].core.Digest())
	}
}

// A range spans several frames and has overwritten keys, so only its last frame can complete it. Whichever frames
// are lost, the receiver's high-water mark must never pass a missing write, and the nodes must converge.
func TestLongRangeLosesFrame(t *testing.T) {
	tests := []struct {
		name   string
		writes string // the keys to write, one per letter
		midway int    // number of the frame at which the second key is rewritten, or 0 for never
		lost   []int
		want   traffic // expected traffic, checked only if no frame is lost
	}{
		{name: "none", writes: "xabcabc", want: traffic{4, 2, 3}},
		{name: "the first", writes: "xabcabc", lost: []int{2}},
		{name: "one in the middle", writes: "xabcabc", lost: []int{3}},
		{name: "the last", writes: "xabcabc", lost: []int{4}},
		{name: "the last, and the first of the range that is resent", writes: "xabcabc", lost: []int{4, 5}},
		{name: "the last two, and the second of the range that is resent", writes: "xabcabc", lost: []int{3, 4, 6}},
		{name: "none, and a key is written meanwhile", writes: "xabcabc", midway: 3, want: traffic{5, 2, 4}},
		{name: "the first, and a key is written meanwhile", writes: "xabcabc", midway: 3, lost: []int{2}},
		{name: "none, and what comes last is claimed by itself", writes: "xbaacd", want: traffic{5, 4, 2}},
		{name: "the first, and what comes last is claimed by itself", writes: "xbaacd", lost: []int{2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(2, nil)
			w.hiddenCaps = wire.CapFragments
			w.nodes[2].seeds = []wire.Addr{addrOf(1)}
			w.start(1, 2)
			w.describe(1)
			w.run(second)
			write := func(key, value string) {
				in := core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpAdd, Key: key, Value: strings.Repeat(value, 40_000)}}
				w.todo = append(w.todo, task{1, in})
			}
			sent := loseFrames(w, func(n int) {
				if n == tt.midway {
					write(tt.writes[1:2], "y")
				}
			}, tt.lost...)
			w.slowSends = true
			for _, key := range tt.writes {
				write(string(key), "x")
			}
			w.drain()
			for range 200 {
				w.run(ms)
				for _, err := range w.check() {
					t.Fatalf("%.200v", err)
				}
			}
			if len(tt.lost) == 0 && *sent != tt.want {
				t.Errorf("the node sends %+v, want %+v", *sent, tt.want)
			}
			w.run(20 * second)
			if d := w.differ(1, 2); d != "" {
				t.Errorf("%.200s", d)
			}
		})
	}
}

func TestOnlyLongRangesNumberFrames(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	q := w.admitted(t, 11, 1, wire.Chord)
	w.slowSends = true
	x, o := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	numbers := func() (all []uint64) {
		w.run(100 * ms)
		for f := p.recv(); f != nil; f = p.recv() {
			if len(f.Infos) > 0 {
				all = append(all, f.Part)
			}
		}
		return all
	}
	q.send(frame(bigInfo(x, 1, "x"), claim(x, 0, 1)))
	q.send(frame(bigInfo(o, 1, "a"), claim(o, 0, 1)))
	p.send(frame(graft(x, 0), graft(o, 0)))
	if got := numbers(); !slices.Equal(got, []uint64{0, 0}) {
		t.Errorf("two ranges of a frame each come in frames %d, want no numbers", got)
	}
	q.send(frame(bigInfo(o, 2, "b"), bigInfo(o, 3, "c"), claim(o, 1, 3)))
	if got := numbers(); !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("a range of two frames comes in frames %d, want 1 and 2", got)
	}
	q.send(frame(bigInfo(o, 4, "d"), claim(o, 3, 4)))
	if got := numbers(); !slices.Equal(got, []uint64{0}) {
		t.Errorf("the next range comes in frames %d, want no number", got)
	}
}

// All keys in a range have been overwritten by out-of-order records, and the first of its two frames is lost. The
// high-water mark must not advance until the loss is repaired.
func TestOutOfOrderRecordsLoseFrame(t *testing.T) {
	w := newWorld(2, nil)
	w.hiddenCaps = wire.CapFragments
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1, 2)
	from := w.admitted(t, 10, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	from.send(frame(info(o, 1, "z", "v", 1, 0), claim(o, 0, 1)))
	w.run(100 * ms)
	sent := loseFrames(w, func(int) {}, 1)
	from.send(frame(bigInfo(o, 4, "a")))
	from.send(frame(bigInfo(o, 5, "b")))
	from.send(frame(info(o, 2, "a", "v", 2, 0), info(o, 3, "b", "v", 3, 0), claim(o, 1, 3)))
	w.run(20 * ms)
	if got := w.nodes[2].core.Marks()[o]; got != 1 || *sent != (traffic{2, 1, 2}) {
		t.Errorf("high-water mark is %d after %+v, want 1", got, *sent)
	}
	w.run(20 * second)
	if d := w.differ(1, 2); d != "" {
		t.Errorf("%.200s", d)
	}
}

// If any frame of a three-frame range is missing, the high-water mark must not advance, and the node must graft the
// range.
func TestRangeCountsIfAllFramesArrived(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	undeclared := info(core.Origin{Node: 30}, 1, "u", "v", 1, 0)
	tests := []struct {
		name  string
		parts []uint64 // part numbers of the frames; the last frame carries the range
		with  part     // extra section for the second frame
		want  uint64   // expected high-water mark
	}{
		{name: "all", parts: []uint64{1, 2, 3}, want: 3},
		{name: "all, behind others", parts: []uint64{1, 7, 8, 9}, want: 3},
		{name: "the first is missing", parts: []uint64{1, 3, 4}},
		{name: "the second is missing", parts: []uint64{1, 2, 4}},
		{name: "one refers to an undeclared origin", parts: []uint64{1, 2, 3}, with: undeclared},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			for i, n := range tt.parts {
				add := []part{info(o, uint64(i+1), fmt.Sprint("k", i), "v", 1, 0), partOfRange(o, 0, 3, 0, n)}
				if i == len(tt.parts)-1 {
					add[1] = partOfRange(o, 0, 3, 3, n)
				}
				if i == 1 && tt.with != nil {
					add = append(add, tt.with)
				}
				p.send(frame(add...))
			}
			w.run(100 * ms)
			asked := slices.ContainsFunc(p.recvAll().grafts, func(g wire.Graft) bool { return g.NodeID == o.Node && g.From == 0 })
			if got := w.nodes[1].core.Marks()[o]; got != tt.want || asked != (tt.want == 0) {
				t.Errorf("the node has high-water mark %d and grafts the range: %t; want %d, %t", got, asked, tt.want, tt.want == 0)
			}
		})
	}
}

// A unary request is a single frame, so a multi-frame range in it must be ignored.
func TestRequestCannotCompleteMultiFrameRange(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	c := w.client(t, 50)
	c.call(1, info(c.origin(), 1, "k", "v", 1, 0), partOfRange(c.origin(), 0, 1, 2, 2))
	if got := w.nodes[1].core.Marks()[c.origin()]; got != 0 {
		t.Errorf("high-water mark is %d, want 0", got)
	}
}

// A peer grafts an origin again while the response is still being sent. No entry may be sent twice.
func TestGraftDuringLongRangeSendsItOnce(t *testing.T) {
	for _, again := range []bool{false, true} {
		w, from := nodeWithPeer(t, nil)
		q := w.admitted(t, 11, 1, wire.Chord)
		o := core.Origin{Node: 20, Incarnation: 100}
		for seq := uint64(1); seq <= 4; seq++ {
			in := info(o, seq, fmt.Sprint("k", seq), strings.Repeat("x", 100_000), int64(seq), 0)
			if again {
				in = bigInfo(o, seq, fmt.Sprint("k", seq))
			}
			from.send(frame(in, claim(o, seq-1, seq)))
		}
		w.run(200 * ms)
		q.drop()
		w.slowSends = true
		q.send(frame(graft(o, 0)))
		var got []string
		covered := uint64(0)
		for f := q.recv(); f != nil && len(got) < 10; f = q.recv() { // each recv lets the node send the next frame
			for _, in := range f.Infos {
				got = append(got, in.Key())
				if r, ok := in.Claim(); ok {
					covered = r.To
				}
			}
			for _, r := range f.Ranges {
				covered = r.To
			}
			if covered < 4 {
				q.send(frame(graft(o, covered)))
			}
		}
		if !slices.Equal(got, []string{"k1", "k2", "k3", "k4"}) {
			t.Errorf("keys written again: %v; gets %v", again, got)
		}
	}
}

func TestMarksDoNotRestartLongRange(t *testing.T) {
	w, from := nodeWithPeer(t, nil)
	q := w.admitted(t, 11, 1, wire.Chord)
	o := core.Origin{Node: 20, Incarnation: 100}
	for seq := uint64(1); seq <= 4; seq++ {
		from.send(frame(bigInfo(o, seq, fmt.Sprint("k", seq)), claim(o, seq-1, seq)))
	}
	w.run(200 * ms)
	q.drop()
	w.slowSends = true
	q.send(frame(graft(o, 0)))
	var got []string
	for f := q.recv(); f != nil && len(got) < 10; f = q.recv() { // each recv lets the node send the next frame
		for _, in := range f.Infos {
			got = append(got, in.Key())
		}
		w.run(600 * ms)
		from.ping()
		if len(got) < 3 {
			q.send(frame(wire.AppendMarksEnd))
		}
	}
	if !slices.Equal(got, []string{"k1", "k2", "k3", "k4"}) {
		t.Errorf("the peer gets %v", got)
	}
}

// Each side of a link counts the frames with writes or adverts that it has sent, minus those it has received.
// On a lossless link, the two counts must be opposite for every kind of traffic.
func TestBothSidesAgreeOnFrameBalance(t *testing.T) {
	w := newWorld(2, func(c *core.Config) { c.Limits.Frame = 8 << 10 })
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1, 2)
	w.describe(1)
	w.describe(2)
	w.run(3 * second)
	var superseded, strays [3]int // frames per node that contain only stand-ins, or only out-of-order entries
	w.watch = func(node int, in core.Input, _ *core.Outputs) {
		if f := in.Frame; in.Kind == core.InFrame && in.Link == w.linkOf(node, 3-node) && len(f.Ranges)+len(f.Adverts) == 0 {
			claims := 0
			for i := range f.Infos {
				if _, ok := f.Infos[i].Claim(); ok {
					claims++
				}
			}
			switch {
			case len(f.Infos) == 0 && len(f.Standins) > 0:
				superseded[node]++
			case len(f.Infos) > 0 && len(f.Standins) == 0 && claims == 0:
				strays[node]++
			}
		}
	}
	alike := func(what string, i int) {
		t.Helper()
		w.run(10 * second)
		if a, b := w.nodes[1].core.FramesAhead(w.linkOf(1, 2)), w.nodes[2].core.FramesAhead(w.linkOf(2, 1)); a != -b {
			t.Errorf("%s %d: node 1 counts %d, node 2 %d, want opposite numbers", what, i, a, b)
		}
	}
	alike("the beginning", 0)
	for i := range 20 {
		w.add(1+i%3/2, fmt.Sprint("own", i), "v", 0)
		alike("an update", i)
	}
	stabilize(w, w.admitted(t, 10, 1, wire.Chord)) // in a stable cluster, the writes of an unknown origin are advertised, not pushed
	alike("members", 0)
	for i := 1; i <= 2; i++ {
		p := w.admitted(t, 10+uint64(i), i, wire.Chord)
		a := core.Origin{Node: 20 + uint64(i), Incarnation: 100}
		p.send(update(a, 1, 3))
		alike("an unknown origin's write", i)
		p.send(wire.AppendPing(nil, wire.Ping{}))

		p = w.admitted(t, 20+uint64(i), i, wire.Chord)
		for s := range uint64(3) {
			p.send(frame(info(a, 100+s, fmt.Sprint("stray", i, s), "v", 1, 0)))
		}
		alike("strays", i)

		p = w.admitted(t, 30+uint64(i), i, wire.Chord)
		older, newer := core.Origin{Node: 40 + uint64(i), Incarnation: 100}, core.Origin{Node: 50 + uint64(i), Incarnation: 100}
		for j, o := range []core.Origin{newer, older} {
			for k := uint64(0); k < 1000; k += 100 {
				var parts []part
				for s := k + 1; s <= k+100; s++ {
					parts = append(parts, info(o, s, fmt.Sprint("superseded", i, " ", s), "v", int64(10-j), 0))
				}
				p.send(frame(append(parts, claim(o, k, k+100))...))
			}
			var parts []part
			for s := uint64(1); s <= 40; s++ { // too many overwrites to fit in each frame, so the range is not complete until all are sent
				parts = append(parts, overwrite(o, 1000+s, fmt.Sprint("superseded", i, " ", s)))
			}
			p.send(frame(append(parts, claim(o, 1000, 1040))...))
			w.run(2 * second)
			p.send(wire.AppendPing(nil, wire.Ping{}))
		}
		alike("stand-ins", i)
	}
	if superseded[1] == 0 || superseded[2] == 0 || strays[1]+strays[2] == 0 {
		t.Errorf("the nodes get %v frames of stand-ins alone, and %v of out-of-order entries, want some", superseded[1:], strays[1:])
	}
	agree(t, w, 1, 2)
}
