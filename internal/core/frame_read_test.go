package core_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A frame that violates the protocol must close the link with the right reason, and none of its ranges may be
// applied.
func TestMisbehavingPeerLosesLink(t *testing.T) {
	good := core.Origin{Node: 20, Incarnation: 100}
	tests := []struct {
		name string
		say  func(own core.Origin) []part
		want wire.Refusal
	}{
		{"an entry that the node never wrote", func(own core.Origin) []part { return []part{info(own, 2, "k", "v", 1, 0)} }, wire.DuplicateNode},
		{"a range that the node never wrote", func(own core.Origin) []part { return []part{claim(own, 0, 2)} }, wire.Misbehaved},
		{"an advert of what the node never wrote", func(own core.Origin) []part { return []part{advert(own, 2)} }, wire.Misbehaved},
		{"a mark of what the node never wrote", func(own core.Origin) []part {
			return []part{func(b []byte) []byte {
				return wire.AppendMark(b, wire.Mark{NodeID: own.Node, Incarnation: own.Incarnation, Seq: 2})
			}}
		}, wire.DuplicateNode},
		{"an answer", func(core.Origin) []part {
			return []part{func(b []byte) []byte {
				h := wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: uint64(epoch) + 10, Verdict: wire.Admitted}
				return wire.AppendHello(b, 10, addrOf(10), &h, false)
			}}
		}, wire.Misbehaved},
		{"another ID", func(core.Origin) []part {
			return []part{func(b []byte) []byte {
				h := wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: uint64(epoch) + 10}
				return wire.AppendHello(b, 11, addrOf(11), &h, false)
			}}
		}, wire.Misbehaved},
		{"an older incarnation", func(core.Origin) []part {
			return []part{func(b []byte) []byte {
				h := wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: 5}
				return wire.AppendHello(b, 10, addrOf(10), &h, false)
			}}
		}, wire.Misbehaved},
		{"another cluster, later", func(core.Origin) []part {
			return []part{func(b []byte) []byte {
				h := wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: uint64(epoch) + 10, ClusterID: "other"}
				return wire.AppendHello(b, 10, addrOf(10), &h, false)
			}}
		}, wire.OtherCluster},
		{"an incarnation beyond all clocks", func(core.Origin) []part {
			return []part{info(core.Origin{Node: 20, Incarnation: 1 << 62}, 1, "k", "v", 1, 0)}
		}, wire.Misbehaved},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			w.add(1, "mine", "v", 0)
			own := w.origin(1)
			marks := w.nodes[1].core.Marks()[own]
			p.send(frame(append([]part{info(good, 1, "good", "v", 1, 0), claim(good, 0, 1)}, tt.say(own)...)...))
			n := &w.nodes[1]
			if p.up() || len(n.closes) != 1 || n.closes[0].Reason != tt.want || w.countEvents(1, core.PeerRefused) != 1 {
				t.Errorf("the link is up: %t; closes %+v, want reason %d; events %+v", p.up(), n.closes, tt.want, n.events)
			}
			if got := n.core.Marks(); got[own] != marks || len(got) > 2 {
				t.Errorf("marks are %v", got)
			}
			w.wantValid(t)
		})
	}
	t.Run("a range next to an entry that is refused", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(claim(good, 0, 5), info(w.origin(1), 9, "k", "v", 1, 0)))
		if got := w.nodes[1].core.Marks()[good]; got != 0 {
			t.Errorf("high-water mark is %d for an origin with a range in that frame, want 0", got)
		}
	})
	t.Run("a link that is not there", func(t *testing.T) {
		w, _ := nodeWithPeer(t, nil)
		f, err := decode(wire.AppendPing(nil, wire.Ping{}))
		if err != nil {
			t.Fatal(err)
		}
		for _, in := range []core.Input{{Kind: core.InFrame, Link: 77, Frame: f}, {Kind: core.InSent, Link: 77}, {Kind: core.InDown, Link: 77}, {Kind: core.InBadFrame, Link: 77}, {Kind: core.InDialFailed, Dial: 77}} {
			w.do(1, in)
		}
		w.wantValid(t)
	})
}

// A node at its entry or origin limit must reject new ones, report an event, and keep its existing data.
func TestEntryAndOriginLimits(t *testing.T) {
	a := core.Origin{Node: 20, Incarnation: 100}
	t.Run("infos", func(t *testing.T) {
		w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = 3 })
		for i := range uint64(3) {
			p.send(frame(info(a, i+1, fmt.Sprint("k", i), "v", 1, 0), claim(a, i, i+1)))
		}
		p.send(frame(info(a, 4, "k0", "w", 2, 0), claim(a, 3, 4)))
		if !p.up() || w.nodes[1].core.Record("k0").Value() != "w" {
			t.Error("a peer cannot write an existing key again at the limit")
		}
		if got := w.add(1, "k9", "v", 0); got != core.LimitReached {
			t.Errorf("a write of a fourth key returns %d, want %d", got, core.LimitReached)
		}
		if got := w.add(1, "k1", "w", 0); got != core.OK {
			t.Errorf("a write of an existing key returns %d, want OK", got)
		}
		p.send(frame(info(a, 5, "k9", "v", 2, 0), claim(a, 4, 5)))
		if !p.up() || w.nodes[1].core.Record("k9") != nil || w.countEvents(1, core.InfoRefused) != 1 {
			t.Errorf("after a fourth key from the peer, the link is up: %t, the node holds %s "+
				"and names %d entries that it refuses; want true, nothing and 1",
				p.up(), show(w.nodes[1].core.Record("k9")), w.countEvents(1, core.InfoRefused))
		}
	})
	t.Run("origins", func(t *testing.T) {
		w := newWorld(1, func(c *core.Config) { c.Limits.Origins = 3 })
		w.start(1)
		p := w.admitted(t, 10, 1, wire.Chord) // the node and its peer are the first two origins
		p.send(frame(info(a, 1, "k", "v", 1, 0), claim(a, 0, 1)))
		if !p.up() {
			t.Fatal("the third origin closes the link")
		}
		b := core.Origin{Node: 21, Incarnation: 100}
		p.send(frame(info(b, 1, "k", "w", 2, 0), claim(b, 0, 1)))
		if p.up() || w.nodes[1].closes[0].Reason != wire.Busy || w.countEvents(1, core.LimitHit) == 0 {
			t.Errorf("after a fourth origin, the link is up: %t, and closes are %+v; want one for Busy", p.up(), w.nodes[1].closes)
		}
		if w.nodes[1].core.Record("k").Value() != "v" {
			t.Error("the node holds the entry of the fourth origin")
		}
	})
}

// One frame carries entries from two incarnations of a node, of which only the older has been declared on the link.
// The receiver must be able to attribute each entry to the right incarnation.
func TestTwoIncarnationsInOneFrame(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	from, to := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
	older, newer := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 20, Incarnation: 200}
	to.send(frame(graft(older, 0)))
	from.send(frame(info(older, 1, "k1", "", 1, 0), claim(older, 0, 1)))
	to.drop() // this frame declared incarnation 100 of node 20
	w.slowSends = true
	from.send(frame(info(older, 2, "k2", "", 2, 0), claim(older, 1, 2))) // keeps the link busy, so that the next writes share a frame
	to.send(frame(graft(newer, 0)))
	from.send(frame(info(older, 3, "k3", "", 3, 0), claim(older, 2, 3)))
	from.send(frame(info(newer, 1, "k4", "", 4, 0), claim(newer, 0, 1)))
	w.now += second
	w.do(1, core.Input{Kind: core.InDeadline})
	w.slowSends = false // the remaining writes get separate frames, while the newer incarnation is the declared one
	for _, in := range [][]part{
		{info(newer, 2, "k6", "", 6, 0), claim(newer, 1, 2)},
		{info(older, 4, "k5", "", 5, 0), claim(older, 3, 4)},
	} {
		w.do(1, core.Input{Kind: core.InSent, Link: to.link()})
		w.now += 100 * ms
		from.send(frame(in...))
	}

	// Resolve incarnations as a receiver does, applying a frame's declarations first.
	want := map[string]uint64{"k2": 100, "k3": 100, "k4": 200, "k5": 100, "k6": 200}
	declared := uint64(100)
	for f := to.recv(); f != nil; f = to.recv() {
		for _, o := range f.Origins {
			declared = o.Incarnation
		}
		for _, in := range f.Infos {
			got := in.Incarnation
			if got == 0 {
				got = declared
			}
			if got != want[in.Key()] {
				t.Errorf("%s arrives under incarnation %d, want %d", in.Key(), got, want[in.Key()])
			}
			delete(want, in.Key())
		}
	}
	if len(want) > 0 {
		t.Errorf("%v do not arrive", want)
	}
}

// For each section that can grow large, the node has more to send than fits in one frame. No frame may exceed the
// size limit.
func TestFramesRespectSizeLimit(t *testing.T) {
	many := func(o func(i int) core.Origin, seq func(i int) uint64, value string, stamp int64) []part {
		var ps []part
		for i := range 1000 {
			ps = append(ps, info(o(i), seq(i), fmt.Sprint("k", i), value, stamp, 0), claim(o(i), seq(i)-1, seq(i)))
		}
		return ps
	}
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	one := func(o core.Origin) func(int) core.Origin { return func(int) core.Origin { return o } }
	nth := func(i int) uint64 { return uint64(i) + 1 }
	own := func(i int) core.Origin { return core.Origin{Node: 1000 + uint64(i), Incarnation: 1} }
	// wide returns origins that take many bytes to declare, but few to refer to afterward.
	wide := func(i int) core.Origin {
		return core.Origin{Node: 1<<63 + uint64(i), Incarnation: 1 + uint64(i%2)*(1<<62-2)}
	}
	declared := func(b []byte) []byte {
		var all []wire.Origin
		for i := range 1000 {
			all = append(all, wire.Origin{NodeID: wide(i).Node, Incarnation: wide(i).Incarnation, Sponsor: 1 << 63})
		}
		return wire.AppendOrigins(b, all...)
	}
	tests := []struct {
		name string
		play func(w *world, p, q *peer)
	}{
		{"prunes of what is not declared", func(w *world, p, q *peer) {
			all := append([]part{declared}, many(wide, func(int) uint64 { return 1 }, "", 1)...)
			w.slowSends = true
			q.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7})) // the response keeps the link busy
			p.send(frame(all...))
			q.send(frame(all...))
			w.slowSends = false
			w.do(1, core.Input{Kind: core.InSent, Link: q.link()})
			w.run(second)
			if got := len(q.recvAll().prunes); got != 1000 {
				q.t.Errorf("%d prunes are heard, want 1000", got)
			}
		}},
		{"grafts of what is not declared", func(w *world, p, q *peer) {
			all := []part{declared}
			for i := range 1000 {
				all = append(all, func(b []byte) []byte {
					return wire.AppendAdverts(b, wire.Advert{NodeID: wide(i).Node, Incarnation: wide(i).Incarnation, To: 1, Pull: true})
				})
			}
			q.send(frame(all...))
			w.run(second)
			if got := len(q.recvAll().grafts); got < 1000 {
				q.t.Errorf("%d grafts are heard, want 1000", got)
			}
		}},
		{"stand-ins without entries", func(w *world, p, q *peer) {
			p.send(frame(many(one(a), nth, "a", 1)...))
			p.send(frame(many(one(b), nth, "b", 2)...))
			q.send(frame(graft(b, 0)))
			w.run(second)
			w.violations = nil
			q.send(frame(graft(a, 0)))
		}},
		{"adverts", func(w *world, p, q *peer) {
			p.send(frame(many(own, func(int) uint64 { return 1 }, "", 1)...))
		}},
		{"marks", func(w *world, p, q *peer) {
			p.send(frame(many(own, func(int) uint64 { return 1 }, "", 1)...))
			w.run(second)
			q.drop()
			w.violations = nil
			r := w.dialIn(q.t, 12, 1)
			r.send(frame(func(x []byte) []byte {
				return wire.AppendHello(x, 12, addrOf(12), &wire.Hello{MinVersion: 1, MaxVersion: 1, Incarnation: 5, Instance: 5, Reason: wire.Join}, false)
			}, func(x []byte) []byte {
				return wire.AppendMark(wire.AppendMark(x, wire.Mark{NodeID: 300, Incarnation: 1, Seq: 1}), wire.Mark{NodeID: 301, Incarnation: 1, Seq: 1})
			}, wire.AppendMarksEnd))
		}},
		{"no capacity for the first entry of an origin", func(w *world, p, q *peer) {
			p.send(frame(info(a, 1, "a", strings.Repeat("a", 3000), 1, 0), claim(a, 0, 1)))
			p.send(frame(info(b, 1, "b", strings.Repeat("b", 3000), 1, 0), claim(b, 0, 1)))
			w.run(second)
			q.send(frame(graft(a, 0), graft(b, 0)))
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.Limits.Frame = 4096 })
			w.start(1)
			p, q := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord)
			tt.play(w, p, q)
			w.run(second)
			for _, err := range w.violations[:min(len(w.violations), 3)] {
				t.Error(err)
			}
		})
	}
}

// manyOrigins returns n origins with distinct node IDs.
func manyOrigins(n int) []core.Origin {
	all := make([]core.Origin, n)
	for i := range all {
		all[i] = core.Origin{Node: 100 + uint64(i), Incarnation: 100}
	}
	return all
}

// queuedPushes returns a node whose link to q is busy and has pushes of n origins queued. It also returns two
// frames for q to send: one prunes the origins that stop selects, and the other grafts all origins.
func queuedPushes(t testing.TB, n int, stop func(i int) bool) (w *world, q *peer, prunes, grafts []byte) {
	w = newWorld(1, nil)
	w.start(1)
	from := w.admitted(t, 10, 1, wire.Chord)
	q = w.admitted(t, 11, 1, wire.Chord)
	w.slowSends = true
	q.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7})) // the response keeps the link busy
	var updates []part
	for i, o := range manyOrigins(n) {
		updates = append(updates, info(o, 1, fmt.Sprint("k", i), "v", 1, 0), claim(o, 0, 1))
		grafts = graft(o, 0)(grafts)
		if stop(i) {
			prunes = wire.AppendPrune(prunes, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: wire.Lazy})
		}
	}
	from.send(frame(updates...))
	q.send(grafts)
	return w, q, prunes, grafts
}

// A frame that is arranged to trigger worst-case behavior must cost at most ten times as much as a harmless frame
// of the same size.
func TestFrameOrderDoesNotMultiplyCost(t *testing.T) {
	if testing.Short() {
		t.Skip("measures CPU time with frames of 40,000 entries")
	}
	x := core.Origin{Node: 20, Incarnation: 100}
	// infos builds n entries with distinct keys, numbered by seq.
	infos := func(n int, seq func(i uint64) uint64) []part {
		var parts []part
		for i := range uint64(n) {
			parts = append(parts, info(x, seq(i), fmt.Sprint("k", i), "v", 1, 0))
		}
		return parts
	}
	upwards := func(i uint64) uint64 { return i + 1 }
	claims := func(n uint64) []part {
		var parts []part
		for i := range n {
			parts = append(parts, claim(x, i, i+1))
		}
		return parts
	}
	others := func(writer func(i uint64) core.Origin) []part {
		parts := infos(1, upwards)
		for i := range uint64(40_000) {
			parts = append(parts, superseded(writer(i), 1, "k0"))
		}
		return parts
	}
	deleted := func(frames int, ttl func(f int) int64) [][]part {
		all := make([][]part, frames)
		for f := range all {
			for k := range 500 {
				seq := uint64(500*f+k) + 1
				all[f] = append(all[f], tombstone(x, seq, fmt.Sprint("k", k), int64(seq), ttl(f)))
			}
		}
		return all
	}
	tests := []struct {
		name              string
		hostile, harmless [][]part
	}{
		{
			"entries backwards",
			[][]part{infos(40_000, func(i uint64) uint64 { return 40_000 - i })},
			[][]part{infos(40_000, upwards)},
		},
		{
			"a range for each of many entries that came before",
			[][]part{infos(8000, upwards), claims(8000)},
			[][]part{claims(8000), infos(8000, upwards)},
		},
		{
			"many incarnations of one node",
			[][]part{others(func(i uint64) core.Origin { return core.Origin{Node: 30, Incarnation: 100 + i} })},
			[][]part{others(func(i uint64) core.Origin { return core.Origin{Node: 30 + i, Incarnation: 100} })},
		},
		{
			"deletions that end with an earlier one",
			deleted(16, func(f int) int64 { return 48*hour - int64(f)*hour }),
			deleted(16, func(f int) int64 { return 24*hour + int64(f)*hour }),
		},
	}
	cost := func(frames [][]part) time.Duration {
		w, p := nodeWithPeer(t, nil)
		now, total := core.Now{Mono: w.now, Wall: epoch + w.now}, time.Duration(0)
		for _, parts := range frames {
			f, err := decode(frame(parts...))
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			w.nodes[1].core.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
			total += time.Since(start)
		}
		if !p.up() {
			t.Fatal("the link has closed")
		}
		if n, keys := w.nodes[1].core.ExpiryQueueLen(), len(w.nodes[1].core.Keys()); n > 2*keys+100 {
			t.Errorf("the expiry queue has %d items for %d keys", n, keys)
		}
		return total
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			atMostTenfold(t, "hostile frames", func() time.Duration { return cost(tt.hostile) },
				"harmless ones", func() time.Duration { return cost(tt.harmless) })
		})
	}
}

// Peers keep sending but never read. The node must queue at most one graft and one prune per origin, and a bounded
// number of ping responses.
func TestPeersThatDoNotReadCauseNoBacklog(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "own", "v", 0)
	p, q := w.admitted(t, 8, 1, wire.Chord), w.admitted(t, 9, 1, wire.Chord)
	w.slowSends = true // from here on, the peers read nothing
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(frame(infoOver(o, 1, 9), claim(o, 0, 1)))
	queued := func(p *peer) int {
		changes, _ := w.nodes[1].core.Queued(p.link())
		return changes
	}
	for range 1000 {
		for _, peer := range []*peer{p, q} {
			peer.send(frame(claim(o, 0, 1), advert(o, 1)))
			w.steps = 0
		}
	}
	if a, b := queued(p), queued(q); a > 2 || b > 2 {
		t.Errorf("%d and %d grafts and prunes of one origin are queued, want 2 each at most", a, b)
	}
	for range 1000 {
		q.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1}))
	}
	if _, pings := w.nodes[1].core.Queued(q.link()); pings > 16 {
		t.Errorf("%d responses wait to be sent, want at most 16", pings)
	}
	if n := w.countEvents(1, core.PeerRefused); n != 0 || !p.up() {
		t.Errorf("%d peers are refused, and the other one's link is up: %t; want 0, and the link up", n, p.up())
	}
	// Once the link is free, only a few grafts and prunes are sent.
	p.drop()
	w.run(100 * ms)
	var grafts, prunes int
	for f := p.recv(); f != nil; f = p.recv() {
		grafts, prunes = grafts+len(f.Grafts), prunes+len(f.Prunes)
	}
	if grafts+prunes == 0 || grafts > 2 || prunes > 3 {
		t.Errorf("%d grafts and %d prunes are sent, want few", grafts, prunes)
	}
}

// One frame prunes many origins that have pushes queued. The node must cancel exactly those pushes, and send the
// others in their original order.
func TestManyPrunesStopPushes(t *testing.T) {
	const n = 500
	w, q, prunes, _ := queuedPushes(t, n, func(i int) bool { return i%3 != 0 })
	q.send(prunes)
	var want []string
	for i := 0; i < n; i += 3 {
		want = append(want, fmt.Sprint("k", i, "=v"))
	}
	if got := w.nodes[1].core.Backlog(q.link()); got < len(want) {
		t.Errorf("%d origins wait, want %d at least", got, len(want))
	}
	w.slowSends = false
	w.do(1, core.Input{Kind: core.InSent, Link: q.link()})
	w.run(100 * ms)
	if got := q.recvAll().infos; !slices.Equal(got, want) {
		t.Errorf("the peer gets %d entries, first %q, want %d in order", len(got), got[:min(len(got), 3)], len(want))
	}
	q.send(graft(core.Origin{Node: 101, Incarnation: 100}, 0)(nil))
	w.run(100 * ms)
	if got, want := q.recvAll().infos, []string{"k1=v"}; !slices.Equal(got, want) {
		t.Errorf("after another graft the peer gets %q, want %q", got, want)
	}
	w.wantValid(t)
}

// The high-water mark advances over out-of-order records, some of which have been replaced. The digest must stay
// correct, and the recheck queue must stay short.
func TestDigestTracksOutOfOrderRecords(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	const keys, rounds = 10, 60
	seq := uint64(5)
	for range rounds {
		for k := range keys {
			seq++
			p.send(frame(info(o, seq, fmt.Sprint("k", k), "v", int64(seq), 0)))
		}
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != keys || queued > 3*keys+64 {
		t.Errorf("%d entries are out of order and %d are queued for a recheck, want %d and not many more", strays, queued, keys)
	}
	right := func(what string) {
		t.Helper()
		if got, want := w.nodes[1].core.Digest(), w.nodes[1].core.RecomputeDigest(); got != want {
			t.Errorf("%s: the digest is %x, want %x", what, got, want)
		}
	}
	right("before any claim")
	p.send(frame(info(other, 1, "k3", "newer", int64(seq)+1, 0)))                                 // replaces an out-of-order record
	p.send(frame(superseded(o, seq+50, "k4"), info(o, seq-500, "k5", "older", int64(seq)+99, 0))) // sequence numbers and timestamps in an order that no real node produces
	right("after other records replace some")
	for to := uint64(7); to <= seq+60; to += 7 {
		p.send(frame(claim(o, to-7, to)))
		right(fmt.Sprint("after a claim up to ", to))
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != 0 || queued != 0 {
		t.Errorf("with all ranges complete, %d entries are out of order and %d are queued for a recheck, want none", strays, queued)
	}
}

func TestReplacedOutOfOrderRecordsAreDropped(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o, other := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	for seq := uint64(5); seq < 10; seq++ {
		p.send(frame(info(o, seq, fmt.Sprint("k", seq), "v", 1, 0)))
	}
	for seq := uint64(5); seq < 10; seq++ {
		p.send(frame(info(other, seq, fmt.Sprint("k", seq), "newer", 2, 0)))
	}
	if strays, queued := w.nodes[1].core.OutOfOrder(o); strays != 0 || queued != 0 {
		t.Errorf("%d entries are out of order and %d are queued for a recheck, want none", strays, queued)
	}
}

// Requests that are waiting for new data must not slow down steps, even if 40,000 origins have written the same key
// as the caller.
func TestWaitingRequestsCostNothing(t *testing.T) {
	const most = 2 * time.Millisecond
	w := newWorld(1, nil)
	w.start(1)
	c := w.client(t, 50)
	c.call(1)
	parts := []part{info(c.origin(), 1, "k", "v", second, 0)}
	for _, o := range manyOrigins(40_000) {
		parts = append(parts, superseded(o, 1, "k"))
	}
	p := c.ask(1, parts...)
	for range 5 {
		c.ask(1)
	}
	least := time.Duration(math.MaxInt64) // take the minimum, because other processes may delay any step
	for range 100 {
		start := time.Now()
		w.command(1, core.Command{Op: core.OpSync})
		least = min(least, time.Since(start))
	}
	if least > most {
		t.Errorf("a step takes %v, want %v at most", least, most)
	}
	w.run(300 * ms)
	if f := c.take(p); len(f.Infos) != 0 || len(f.Standins) != 40_000 {
		t.Errorf("the caller gets %d entries and %d other writers, want 0 and 40,000", len(f.Infos), len(f.Standins))
	}
}

// A peer responds to a dial after an hour. The node must not use that as its latency estimate.
func TestLateHelloDoesNotInflateLatency(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(10)}
	w.start(1)
	d := w.nodes[1].dials[0]
	w.run(hour)
	p := w.answer(t, 1, d, 10)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	if got, most := w.nodes[1].core.Latency(), 100*config(1).Timers.Graft; !p.admitted() || got > most {
		t.Errorf("the peer is admitted: %t, and the latency estimate is %d ms, want %d at most", p.admitted(), got/ms, most/ms)
	}
}

// BenchmarkHostilePrunes measures a frame that prunes many origins with queued pushes.
func BenchmarkHostilePrunes(b *testing.B) {
	for _, n := range []int{1000, 5000, 20_000} {
		b.Run(fmt.Sprintf("prunes=%d", n), func(b *testing.B) {
			w, q, prunes, grafts := queuedPushes(b, n, func(int) bool { return true })
			c, now := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}
			stop, err := decode(prunes)
			if err != nil {
				b.Fatal(err)
			}
			again, err := decode(grafts)
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				b.StopTimer()
				c.Step(now, core.Input{Kind: core.InFrame, Link: q.link(), Frame: again})
				b.StartTimer()
				c.Step(now, core.Input{Kind: core.InFrame, Link: q.link(), Frame: stop})
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/prune")
		})
	}
}

// BenchmarkHostileStrays measures a frame that advances the high-water mark by one for an origin with many
// out-of-order entries.
func BenchmarkHostileStrays(b *testing.B) {
	for _, n := range []int{100, 10_000, 100_000} {
		b.Run(fmt.Sprintf("strays=%d", n), func(b *testing.B) {
			w, p := nodeWithPeer(b, nil)
			o := core.Origin{Node: 20, Incarnation: 100}
			for at := 0; at < n; {
				var parts []part
				for range min(n-at, 10_000) {
					parts = append(parts, info(o, 1<<40+uint64(at), fmt.Sprint("k", at), "v", 1, 0))
					at++
				}
				p.send(frame(parts...))
			}
			c, now, to := w.nodes[1].core, core.Now{Mono: w.now, Wall: epoch + w.now}, uint64(0)
			for b.Loop() {
				f := &wire.Frame{Ranges: []wire.Range{{NodeID: o.Node, Incarnation: o.Incarnation, From: to, To: to + 1}}}
				c.Step(now, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
				to++
			}
		})
	}
}
