package core_test

import (
	"fmt"
	"strings"
	"testing"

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
		{"a claim of what the node never wrote", func(own core.Origin) []part { return []part{claim(own, 0, 2)} }, wire.Misbehaved},
		{"an announcement of what the node never wrote", func(own core.Origin) []part { return []part{advert(own, 2)} }, wire.Misbehaved},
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
	t.Run("a claim beside an entry that is refused", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(claim(good, 0, 5), info(w.origin(1), 9, "k", "v", 1, 0)))
		if got := w.nodes[1].core.Marks()[good]; got != 0 {
			t.Errorf("high-water mark is %d for an origin claimed in that frame, want 0", got)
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
