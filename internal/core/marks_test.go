package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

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
// high-water marks. It must answer a peer's marks with announcements of what the peer is missing, and grafts of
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
		t.Fatalf("40 ms later the peer gets %v, want a ping that asks for an answer", s)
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
		t.Errorf("marks are answered with %v, want an announcement of each origin", s)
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
		t.Errorf("in 200 s, marks were shown %d times, want 3 to 10", shown)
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
		t.Fatalf("the peer gets %v, want a ping that asks for an answer", s)
	}
	x := core.Origin{Node: 21, Incarnation: 100}
	p.send(frame(info(x, 1, "k", "v", 1, 0), claim(x, 0, 1)))
	heard := q.recvAll() // a new origin may be announced or pushed immediately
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
	if talk(2*second, 0); caughtUp() {
		t.Error("the node counts as caught up without the entries below the marks")
	}
	p.send(frame(info(o, 1, "a", "v", 1, 0), claim(o, 0, 1)))
	if talk(2*second, 0); caughtUp() {
		t.Error("the node counts as caught up with half of the entries below the marks")
	}
	p.send(frame(info(o, 2, "b", "v", 2, 0), claim(o, 1, 2)))
	if talk(second, 0); !caughtUp() {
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
