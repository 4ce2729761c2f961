package core_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A new link between nodes that are in sync must carry only Hellos and pings.
func TestLinkBetweenEqualNodesCarriesNothing(t *testing.T) {
	w := linkedPair(nil)
	w.add(1, "k", "v", 0)
	w.run(second)
	w.sever(1, 2)
	w.run(3 * second)
	if n, _ := w.links(1, 2); n != 1 {
		t.Fatalf("%d links, want 1", n)
	}
	for s := range 2 {
		if n := w.conns[len(w.conns)-1].frames[s]; n > 4 {
			t.Errorf("side %d has sent %d frames in 3 s, want a Hello and three pings", s, n)
		}
	}
}

// If the digests differ on a new ring or random link, the node must compare them again before it sends its
// high-water marks. It must answer a peer's marks with adverts of what the peer is missing, and grafts of
// what it is missing itself.
func TestNewLinkComparesDigestsThenSendsMarks(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	first := w.admitted(t, 10, 1, wire.Join)
	o := core.Origin{Node: 20, Incarnation: 100}
	first.send(firstDescriptor(o))
	w.run(second)
	n := &w.nodes[1]
	if len(n.dials) != 1 {
		t.Fatalf("the node dials %+v, want the member", n.dials)
	}
	q := w.answer(t, 1, n.dials[0], 20)
	h := q.recv().Hello
	if digest := n.core.Digest(); h.Reason == wire.Join || h.Digest != digest {
		t.Fatalf("sends the Hello %+v, want the digest of its marks, %x", h, digest)
	}
	q.hello(wire.Hello{ClusterID: "test", Reason: h.Reason, Verdict: wire.Admitted, Digest: 1})
	if s := q.recvAll(); s.frames != 0 {
		t.Errorf("the peer gets %v immediately, want nothing", s)
	}
	w.run(40 * ms)
	s := q.recvAll()
	if len(s.pings) != 1 || !s.pings[0].Ask || len(s.marks) != 0 {
		t.Fatalf("40 ms later the peer gets %v, want a ping request", s)
	}
	q.send(wire.AppendPing(nil, wire.Ping{ID: s.pings[0].ID, Digest: 1}))
	w.run(10 * ms)
	if s = q.recvAll(); len(s.marks) != len(n.core.Marks()) {
		t.Errorf("when the digests still differ, the peer gets %v, want %d marks", s, len(n.core.Marks()))
	}
	p := w.admitted(t, 30, 1, wire.Chord)
	x := core.Origin{Node: 21, Incarnation: 100}
	p.send(wire.AppendMarksEnd(frame(func(b []byte) []byte {
		return wire.AppendMark(b, wire.Mark{NodeID: x.Node, Incarnation: x.Incarnation, Seq: 3})
	})))
	s = p.recvAll()
	if len(s.adverts) != len(n.core.Marks()) || len(s.grafts) != 0 {
		t.Errorf("marks are answered with %v, want an advert of each origin", s)
	}
	w.run(50 * ms)
	if s = p.recvAll(); len(s.grafts) != 1 || s.grafts[0].NodeID != x.Node || s.grafts[0].From != 0 {
		t.Errorf("marks that are ahead of the node's are answered with %v, want a graft", s)
	}
}

// If two consecutive pings carry the same mismatching digest, and the node's own digest has not changed in between,
// the side that dialed must send its high-water marks.
func TestPersistentDigestMismatchSendsMarks(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	move := frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1))
	ping := func(hash uint64) []byte { return wire.AppendPing(nil, wire.Ping{Digest: hash}) }
	tests := []struct {
		name     string
		accepted bool
		frames   [][]byte
		want     bool
	}{
		{"twice the same", false, [][]byte{ping(5), ping(5)}, true},
		{"once", false, [][]byte{ping(5)}, false},
		{"the other end moves", false, [][]byte{ping(5), ping(6)}, false},
		{"this end moves", false, [][]byte{ping(5), move, ping(5)}, false},
		{"equal in between", false, [][]byte{ping(5), nil, ping(5)}, false},
		{"equal", false, [][]byte{nil, nil, nil}, false},
		{"the other end dialed", true, [][]byte{ping(5), ping(5)}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joiningNode(t, 10, nil)
			if tt.accepted {
				p = w.admitted(t, 11, 1, wire.Chord)
			} else {
				h := p.recv().Hello
				p.hello(wire.Hello{ClusterID: "test", Reason: h.Reason, Verdict: wire.Admitted, Digest: h.Digest})
			}
			w.add(1, "mine", "v", 0)
			w.run(100 * ms)
			p.drop()
			for _, f := range tt.frames {
				if f == nil {
					f = wire.AppendPing(nil, wire.Ping{Digest: w.nodes[1].core.Digest()})
				}
				p.send(f)
			}
			if s := p.recvAll(); (len(s.marks) > 0) != tt.want {
				t.Errorf("the peer gets %v, want marks: %t", s, tt.want)
			}
		})
	}
}

// A peer writes continuously, so digests never match and links are never idle. The node must still compare
// high-water marks, backing off while nothing is missing, and must send an out-of-order record only once.
func TestMarksAreComparedOnBusyLinks(t *testing.T) {
	writer, lost := core.Origin{Node: 10, Incarnation: 100}, core.Origin{Node: 30, Incarnation: 100}
	w, p := nodeWithPeer(t, nil)
	other := w.admitted(t, 11, 1, wire.Chord)
	w.idle(p, 2*second)
	seq, shown, asked := uint64(0), 0, false
	uncovered := 0
	busy := func(d int64) {
		for end := w.now + d; w.now < end; {
			seq++
			p.send(frame(info(writer, seq, "w", fmt.Sprint(seq), int64(seq), 0), claim(writer, seq-1, seq)))
			other.ping()
			w.run(50 * ms)
			for f := other.recv(); f != nil; f = other.recv() {
				if f.MarksEnd {
					shown++
				}
				if f.Ping != nil && f.Ping.Ask { // respond with a mismatching digest
					asked = true
					other.send(wire.AppendPing(nil, wire.Ping{ID: f.Ping.ID, Digest: 1}))
				}
				for _, in := range f.Infos {
					if in.Node == lost.Node {
						uncovered++
					}
				}
			}
		}
	}
	p.send(frame(info(lost, 5, "stray", "v", 1, 0))) // the origin crashed before completing the range
	busy(20 * second)
	if !asked || shown == 0 || uncovered != 1 {
		t.Errorf("in 20 s the node asked for a digest: %t, sent marks %d times and the out-of-order entry %d times; want some, and once", asked, shown, uncovered)
	}
	shown = 0
	busy(200 * second)
	if shown < 3 || shown > 10 {
		t.Errorf("in 200 s, marks were sent %d times, want 3 to 10", shown)
	}
}

// A write arrives between the node's Hello and the response. The node must not assume that the new peer has it.
func TestWriteDuringHandshakeIsSent(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	for _, reason := range []wire.Reason{wire.Join, wire.Ring} {
		w := newWorld(1, nil)
		w.manualDials = true
		n := &w.nodes[1]
		if reason == wire.Join {
			n.seeds = []wire.Addr{addrOf(20)}
		}
		w.start(1)
		w.describe(1)
		first := w.admitted(t, 10, 1, wire.Chord)
		if reason == wire.Ring {
			first.send(firstDescriptor(o))
			w.run(second)
		}
		q := w.answer(t, 1, n.dials[0], 20)
		h := q.recv().Hello
		if h.Reason != reason {
			t.Fatalf("dials for reason %d, want %d", h.Reason, reason)
		}
		x := core.Origin{Node: 21, Incarnation: 100}
		first.send(frame(info(x, 1, "k", "v", 1, 0), claim(x, 0, 1)))
		q.hello(wire.Hello{ClusterID: "test", Reason: reason, Verdict: wire.Admitted, Digest: h.Digest})
		w.run(100 * ms)
		s := q.recvAll()
		told := slices.Contains(s.infos, "k=v") || slices.ContainsFunc(s.adverts, func(a wire.Advert) bool { return a.NodeID == x.Node && a.To == 1 })
		if !told {
			t.Errorf("reason %d: the new peer gets %v, want the update that came before its answer", reason, s)
		}
	}
}

// A write arrives between a ping request and the response that confirms equal digests. The node must not assume
// that the peer has it.
func TestWriteDuringDigestComparisonIsSent(t *testing.T) {
	w, p := joiningNode(t, 10, nil)
	p.recv()
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	w.describe(1)
	member := core.Origin{Node: 20, Incarnation: 100}
	p.send(firstDescriptor(member))
	w.run(100 * ms)
	q := w.answer(t, 1, w.nodes[1].dials[1], 20)
	q.hello(wire.Hello{ClusterID: "test", Reason: q.recv().Hello.Reason, Verdict: wire.Admitted, Digest: 1})
	w.run(40 * ms)
	s := q.recvAll()
	if len(s.pings) != 1 || !s.pings[0].Ask {
		t.Fatalf("the peer gets %v, want a ping request", s)
	}
	x := core.Origin{Node: 21, Incarnation: 100}
	p.send(frame(info(x, 1, "k", "v", 1, 0), claim(x, 0, 1)))
	heard := q.recvAll() // a new origin may be advertised or pushed immediately
	q.send(wire.AppendPing(nil, wire.Ping{ID: s.pings[0].ID, Same: true}))
	w.run(100 * ms)
	after := q.recvAll()
	heard.adverts, heard.infos = append(heard.adverts, after.adverts...), append(heard.infos, after.infos...)
	if !slices.Contains(heard.infos, "k=v") && !slices.ContainsFunc(heard.adverts, func(a wire.Advert) bool { return a.NodeID == x.Node }) {
		t.Errorf("the peer gets %v, want the update that came before its answer", after)
	}
}

// A peer repeatedly sends an empty version vector, which takes three bytes. The node must respond with entries at
// most once per half ping interval.
func TestMarksResponsesAreRateLimited(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	q := w.admitted(t, 11, 1, wire.Join)
	const origins = 50
	o := func(i int) core.Origin { return core.Origin{Node: 20 + uint64(i), Incarnation: 100} }
	for i := range origins {
		q.send(frame(info(o(i), 1, fmt.Sprint("k", i), "v", 1, 0), claim(o(i), 0, 1)))
		p.send(frame(graft(o(i), 0)))
	}
	w.run(500 * ms)
	p.drop()
	infos := 0
	for range 100 { // 1.5 seconds in total
		p.send(wire.AppendMarksEnd(nil))
		q.ping()
		w.run(15 * ms)
		infos += len(p.recvAll().infos)
	}
	if infos > 3*origins || infos < origins {
		t.Errorf("%d entries are sent because of 100 marks in 1.5 s, want %d, three times at most", infos, origins)
	}
}

// A peer crashes before completing the range of the entries that it sent. The digest includes these out-of-order
// records, so anti-entropy must replicate them.
func TestOutOfOrderRecordsReachOtherNodes(t *testing.T) {
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	tests := []struct {
		name string
		play func(w *world, p, q *peer) // p is linked to node 1 and q to node 2; both disconnect afterward
	}{
		{"the first of several frames", func(w *world, p, q *peer) {
			p.send(frame(info(a, 1, "k", "A1", 1, 0)))
		}},
		{"the first of several frames, then an older range", func(w *world, p, q *peer) {
			p.send(frame(info(a, 8, "k", "A8", 8, 0)))
			p.send(frame(info(a, 3, "k", "A3", 3, 0), claim(a, 0, 4)))
		}},
		{"the record of a stand-in", func(w *world, p, q *peer) {
			p.send(frame(info(a, 1, "k", "A1", 1, 0), claim(a, 0, 1)))
			w.settle()
			p.send(frame(info(b, 1, "k", "B1", 2, 0), claim(b, 0, 1)))
			w.settle()
			q.send(frame(info(b, 2, "k", "B2", 3, 0), superseded(a, 1, "k"), claim(a, 0, 1)))
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := linkedPair(nil)
			p, q := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 2, wire.Chord)
			tt.play(w, p, q)
			p.close()
			q.close()
			w.run(30 * second)
			agree(t, w, 1, 2)
		})
	}
}

// A writer crashes while sending a multi-frame range in which one key is written twice. The survivors must
// converge.
func TestWriterCrashesDuringLongRange(t *testing.T) {
	w := newWorld(3, func(c *core.Config) { c.Limits.Frame = 2048 })
	w.assemble(3, 500*ms)
	w.slowSends = true
	for i := range 5 {
		w.add(3, fmt.Sprint("k", i), strings.Repeat("v", 900), 0)
	}
	w.add(3, "k0", strings.Repeat("w", 900), 0)
	for range 3 {
		w.pass(3, 1)
	}
	w.crash(3)
	for k := range w.conns {
		for s := range 2 {
			if w.conns[k].ends[s].node == 3 {
				w.cut(k, s)
			}
		}
	}
	w.slowSends = false
	w.run(30 * second)
	agree(t, w, 1, 2)
}

// Two origins alternately write one key, out of order. During anti-entropy the node must send the key only once,
// because a frame may not contain a key twice.
func TestOutOfOrderKeyIsSentOnce(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	from, p := w.admitted(t, 11, 1, wire.Chord), w.admitted(t, 10, 1, wire.Chord)
	a, b := core.Origin{Node: 50, Incarnation: 5}, core.Origin{Node: 60, Incarnation: 6}
	for n, o := range []core.Origin{a, b, a, b} {
		from.send(frame(info(o, uint64(5+n), "k", "v", int64(n), 0)))
	}
	p.drop()
	p.send(frame(wire.AppendMarksEnd))
	w.run(second)
	times := 0
	for f := p.recv(); f != nil; f = p.recv() {
		for _, in := range f.Infos {
			if in.Key() != "k" || in.Node != 60 || in.Seq != 8 {
				t.Errorf("the peer gets write %d of node %d under %q", in.Seq, in.Node, in.Key())
			}
			times++
		}
	}
	if times != 1 {
		t.Errorf("the peer gets the entry %d times, want once", times)
	}
	w.wantValid(t)
}

// A peer's digest never matches, as in a cluster with continuous writes. Once the peer has caught up, the node must
// request its high-water marks, and is caught up when it has reached them.
func TestNodeCatchesUpByMarks(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Resolvers = 1 })
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 10, 1, wire.Join)
	o := core.Origin{Node: 10, Incarnation: p.inc}
	// talk advances time by d while the peer sends pings, and returns how many times the node requested the peer's
	// marks.
	digest := uint64(1)
	talk := func(d int64, behind uint64) (asked int) {
		for range d / (100 * ms) {
			digest++
			p.send(wire.AppendPing(nil, wire.Ping{Digest: digest, HopsBehind: behind}))
			w.run(100 * ms)
			for f := p.recv(); f != nil; f = p.recv() {
				for _, g := range f.Grafts {
					if g.NodeID != 1 && g.NodeID != 10 && g.Incarnation == 0 {
						asked++
					}
				}
			}
		}
		return asked
	}
	caughtUp := func() bool { return w.nodes[1].core.CaughtUp() }
	if asked := talk(4*second, 1); asked != 0 || caughtUp() {
		t.Errorf("a peer that is behind gets %d requests for marks, and the node has caught up: %t; want 0, and false", asked, caughtUp())
	}
	if asked := talk(3*second, 0); asked != 1 || caughtUp() {
		t.Errorf("a peer that has caught up gets %d requests for marks, want 1; the node has caught up: %t, want false", asked, caughtUp())
	}
	p.send(wire.AppendMarksEnd(wire.AppendMark(nil, wire.Mark{NodeID: 10, Incarnation: p.inc, Seq: 2})))
	talk(2*second, 0)
	if caughtUp() {
		t.Error("the node counts as caught up without the entries below the marks")
	}
	p.send(frame(info(o, 1, "a", "v", 1, 0), claim(o, 0, 1)))
	talk(2*second, 0)
	if caughtUp() {
		t.Error("the node counts as caught up with half of the entries below the marks")
	}
	p.send(frame(info(o, 2, "b", "v", 2, 0), claim(o, 1, 2)))
	talk(second, 0)
	if !caughtUp() {
		t.Error("the node does not count as caught up with all entries below the marks")
	}
}

func TestRejoiningNodeGetsMissingEntriesOnce(t *testing.T) {
	s := newStage(t)
	s.play("rejoin", 1, `
		nodes 2
		start 1 seed=2
		start 2 seed=1
		run 3s
		partition 1 | 2
		cut 1 2
		write 1 one v
		write 2 two v
		run 1s`)
	said := s.play("rejoin", 9, `
		heal
		run 5s -Ping`)
	if strings.Count(said, "Info one=v")+strings.Count(said, "Info two=v") != 2 {
		t.Errorf("want each entry sent once:\n%s", said)
	}
}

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

// A peer's high-water marks are lower than what it was sent. The node must resend or advertise the missing writes,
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
				break // p does not graft the last origin, so it is only advertised
			}
			p.send(wire.AppendGraft(frame(declare(o, 0)), wire.Graft{NodeID: o.Node, Mode: wire.Eager}))
		}
		w.run(100 * ms)
		if s := p.recvAll(); len(s.infos) != 6 || len(s.adverts) != 1 {
			t.Fatalf("the peer gets %v, want six entries and an advert", s)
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
			t.Errorf("mode %d: the node asks the peer for adverts too: %t, want that for mute links", mode, opened)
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
		{"a range", claim(unknown, 0, 1), 1},
		{"a stand-in", superseded(unknown, 1, "k"), 1},
		{"an advert", advert(unknown, 1), 1},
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
				t.Errorf("a ping interval later, marks are sent %d times, want %d", again, tt.marks)
			}
			w.wantValid(t)
		})
	}
	t.Run("a range of another origin next to an entry", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(claim(good, 0, 5), info(unknown, 1, "k", "v", 1, 0)))
		if got := w.nodes[1].core.Marks()[good]; got != 0 {
			t.Errorf("high-water mark is %d for an origin with a range in that frame, want 0", got)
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

// A peer that repeats a diverged mark, and never ends its marks, must not make the node's memory grow.
func TestRepeatedMarkIsRememberedOnce(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)))
	w.run(900 * ms)

	for range 100 {
		p.send(wire.AppendMark(nil, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: 1, Lasting: 7}))
	}
	if got := w.nodes[1].core.NumDiverged(p.link()); got != 1 {
		t.Errorf("after 100 copies of a diverged mark, the node remembers %d origins, want 1", got)
	}
}
