package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestHandshakeLinksTwoNodes(t *testing.T) {
	w := newWorld(2, nil)
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1, 2)
	for side, want := range []struct {
		from, to int
		verdict  wire.Verdict
	}{{2, 1, wire.Asked}, {1, 2, wire.Admitted}} {
		if n := len(w.wire(want.from, want.to).out); n != 1 {
			t.Fatalf("node %d sends %d frames, want 1", want.from, n)
		}
		f, err := decode(w.wire(want.from, want.to).out[0])
		if err != nil {
			t.Fatal(err)
		}
		n := &w.nodes[want.from]
		if f.NodeID != uint64(want.from) || f.Addr != n.cfg.Addr || f.Hello == nil {
			t.Fatalf("node %d sends %+v, want a Hello with its ID and address", want.from, f)
		}
		h := f.Hello
		if h.Verdict != want.verdict || h.Reason != wire.Join || h.ClusterID != "test" || h.Incarnation != n.core.Incarnation() ||
			h.Instance == 0 || h.MinVersion != 1 || h.MaxVersion != 2 || h.Leaf {
			t.Errorf("node %d sends the Hello %+v", want.from, h)
		}
		if linked := w.linkOf(want.to, want.from) != 0; linked {
			t.Errorf("frame %d: node %d is linked before it received a Hello", side, want.to)
		}
		w.pass(want.from, want.to)
		if w.linkOf(want.to, want.from) == 0 || w.countEvents(want.to, core.LinkUp) != 1 {
			t.Errorf("frame %d: node %d is not linked", side, want.to)
		}
	}
}

func TestAcceptingNodeRespondsToHello(t *testing.T) {
	tests := []struct {
		name  string
		id    uint64
		hello wire.Hello
		want  wire.Refusal
	}{
		{"another cluster", 10, wire.Hello{ClusterID: "other"}, wire.OtherCluster},
		{"no cluster yet", 10, wire.Hello{}, 0},
		{"a newer protocol", 10, wire.Hello{MinVersion: 3, MaxVersion: 4, ClusterID: "test"}, wire.Version},
		{"a newer protocol that is also this one", 10, wire.Hello{MinVersion: 1, MaxVersion: 3, ClusterID: "test"}, 0},
		{"itself", 1, wire.Hello{ClusterID: "test", Instance: 2001}, wire.Self},
		{"a later process with its ID", 1, wire.Hello{ClusterID: "test", Rank: 1<<63 - 1}, wire.DuplicateNode},
		{"no reason", 10, wire.Hello{ClusterID: "test", Reason: -1}, wire.Misbehaved},
		{"a reason nobody knows", 10, wire.Hello{ClusterID: "test", Reason: wire.Near + 1}, wire.Misbehaved},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			p := w.dialIn(t, tt.id, 1)
			switch tt.hello.Reason {
			case 0:
				tt.hello.Reason = wire.Join
			case -1:
				tt.hello.Reason = 0
			}
			p.hello(tt.hello)
			f := p.recv()
			if f == nil || f.Hello == nil {
				t.Fatalf("the response is %+v, want a Hello", f)
			}
			verdict := wire.Admitted
			if tt.want != 0 {
				verdict = wire.Refused
			}
			if f.Hello.Verdict != verdict || f.Hello.Refusal != tt.want {
				t.Errorf("verdict %d, refusal %d; want %d, %d", f.Hello.Verdict, f.Hello.Refusal, verdict, tt.want)
			}
			if links := w.nodes[1].core.Links(); len(links) != 1 || links[0].Admitted != (tt.want == 0) {
				t.Errorf("links %+v", links)
			}
			if got := w.countEvents(1, core.PeerRefused); (got == 1) != (tt.want != 0) {
				t.Errorf("%d events of a refusal", got)
			}
			if tt.want == 0 {
				return
			}
			p.send(frame(info(core.Origin{Node: 10, Incarnation: 5}, 1, "k", "v", 1, 0)))
			if r := w.nodes[1].core.Record("k"); r != nil {
				t.Errorf("the node holds %s from a peer that it refused", show(r))
			}
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
			if w.countEvents(1, core.LinkUp) != 0 {
				t.Error("a second Hello overrides the refusal")
			}
			if !p.up() || w.countEvents(1, core.PeerRefused) != 1 {
				t.Errorf("after the refusal the link is up: %t, and events are %+v; want it up until the peer closes it", p.up(), w.nodes[1].events)
			}
			w.run(second + ms)
			if p.up() {
				t.Error("a second after the refusal the link is still up")
			}
		})
	}
	t.Run("a protocol before the first", func(t *testing.T) {
		w := newWorld(1, nil)
		w.start(1)
		p := w.dialIn(t, 10, 1)
		p.send(wire.AppendHello(nil, 10, addrOf(10), &wire.Hello{ClusterID: "test", Instance: 7, Incarnation: 7, Reason: wire.Join}, false))
		if f := p.recv(); f.Hello.Refusal != wire.Version {
			t.Errorf("refusal %d, want %d", f.Hello.Refusal, wire.Version)
		}
	})
}

func TestDialingNodeHandlesHelloResponse(t *testing.T) {
	tests := []struct {
		name  string
		id    uint64
		hello wire.Hello
		event core.EventKind
		why   wire.Refusal
		again int64 // minimum backoff before the seed is redialed, or 0 if the link is established
	}{
		{"admitted", 10, wire.Hello{Verdict: wire.Admitted, ClusterID: "test"}, core.LinkUp, 0, 0},
		{"no verdict", 10, wire.Hello{ClusterID: "test"}, core.PeerRefused, wire.Misbehaved, 8 * second},
		{"admitted by another cluster", 10, wire.Hello{Verdict: wire.Admitted, ClusterID: "other"}, core.PeerRefused, wire.OtherCluster, 8 * second},
		{"admitted by itself", 0, wire.Hello{Verdict: wire.Admitted, ClusterID: "test", Instance: 2001}, core.PeerRefused, wire.Self, 8 * second},
		{"admitted by its own ID", 1, wire.Hello{Verdict: wire.Admitted, ClusterID: "test", Instance: 5}, core.PeerRefused, wire.DuplicateNode, 8 * second},
		{"other cluster", 10, wire.Hello{Verdict: wire.Refused, Refusal: wire.OtherCluster, ClusterID: "other"}, core.PeerRefusedUs, wire.OtherCluster, 8 * second},
		{"busy", 10, wire.Hello{Verdict: wire.Refused, Refusal: wire.Busy, ClusterID: "test"}, core.PeerRefusedUs, wire.Busy, 75 * ms},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joiningNode(t, 10, nil)
			p.recv()
			p.id = tt.id
			p.hello(tt.hello)
			events := w.nodes[1].events
			if len(events) != 1 || events[0].Kind != tt.event || events[0].Refusal != tt.why {
				t.Errorf("events %+v, want one of kind %d for reason %d", events, tt.event, tt.why)
			}
			up := tt.again == 0
			if p.up() != up || (len(w.nodes[1].core.Links()) > 0) != up {
				t.Errorf("link is up: %t, want %t", p.up(), up)
			}
			if up {
				return
			}
			for w.now < second+tt.again {
				w.run(min(tt.again, 5*ms))
				if n := len(w.nodes[1].dials); n > 1 && w.now < second+tt.again {
					t.Fatalf("dials again after %d ms", (w.now-second)/ms)
				}
			}
			w.run(5 * second)
			if len(w.nodes[1].dials) < 2 {
				t.Error("the node never dials again")
			}
		})
	}
}

// A link must be closed if its first frame is missing, late, or not a Hello.
func TestLinkBeginsWithHello(t *testing.T) {
	t.Run("something else", func(t *testing.T) {
		w := newWorld(1, nil)
		w.start(1)
		p := w.dialIn(t, 10, 1)
		p.ping()
		if p.up() || w.nodes[1].closes[0].Reason != wire.Misbehaved {
			t.Errorf("the link is up: %t; closes %+v", p.up(), w.nodes[1].closes)
		}
	})
	t.Run("an answer that nobody asked for", func(t *testing.T) {
		w := newWorld(1, nil)
		w.start(1)
		p := w.dialIn(t, 10, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
		if p.up() || w.nodes[1].closes[0].Reason != wire.Misbehaved {
			t.Errorf("the link is up: %t; closes %+v", p.up(), w.nodes[1].closes)
		}
	})
	t.Run("nothing", func(t *testing.T) {
		w := newWorld(1, nil)
		w.start(1)
		p := w.dialIn(t, 10, 1)
		w.run(3*second - 1)
		if !p.up() {
			t.Error("the link closed in less than three seconds")
		}
		w.run(1)
		if p.up() {
			t.Error("the link is still up after three seconds")
		}
	})
	t.Run("no answer", func(t *testing.T) {
		w, p := joiningNode(t, 10, nil)
		w.run(3 * second)
		if p.up() || w.countEvents(1, core.DialFailed) != 0 {
			t.Errorf("up: %t after three seconds, events %+v", p.up(), w.nodes[1].events)
		}
	})
	t.Run("an undecodable frame", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		w.do(1, core.Input{Kind: core.InBadFrame, Link: p.link(), Reason: wire.Corrupt})
		if p.up() || w.nodes[1].closes[0].Reason != wire.Corrupt {
			t.Errorf("the link is up: %t; closes %+v", p.up(), w.nodes[1].closes)
		}
	})
}

// A node without a cluster ID must adopt the first one that it learns, and refuse any other afterward.
func TestFirstClusterIDIsAdopted(t *testing.T) {
	none := func(c *core.Config) { c.ClusterID = "" }
	a := core.Origin{Node: 10, Incarnation: 100}
	tests := []struct {
		name string
		play func(w *world)
	}{
		{"of a peer that dials", func(w *world) {
			w.dialIn(t, 10, 1).hello(wire.Hello{ClusterID: "first", Reason: wire.Join})
		}},
		{"of a peer that answers", func(w *world) {
			p := w.answer(t, 1, w.nodes[1].dials[0], 10)
			p.hello(wire.Hello{ClusterID: "first", Reason: wire.Join, Verdict: wire.Admitted})
		}},
		{"of an entry", func(w *world) {
			p := w.dialIn(t, 10, 1)
			p.hello(wire.Hello{Reason: wire.Join})
			p.send(frame(info(a, 1, "cluster-id", "first", 1, 0), claim(a, 0, 1)))
		}},
		{"of its application", func(w *world) { w.add(1, "cluster-id", "first", 0) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, none)
			w.manualDials = true
			w.nodes[1].seeds = []wire.Addr{addrOf(10)}
			w.start(1)
			tt.play(w)
			if !slices.ContainsFunc(w.nodes[1].events, func(e core.Event) bool { return e.Kind == core.ClusterAdopted && e.Text == "first" }) {
				t.Errorf("events are %+v, want ClusterAdopted for \"first\"", w.nodes[1].events)
			}
			q := w.dialIn(t, 11, 1)
			q.hello(wire.Hello{ClusterID: "second", Reason: wire.Join})
			if f := q.recv(); f.Hello.Refusal != wire.OtherCluster || f.Hello.ClusterID != "first" {
				t.Errorf("answers another cluster %+v", f.Hello)
			}
			r := w.dialIn(t, 12, 1)
			r.hello(wire.Hello{Reason: wire.Join})
			b := core.Origin{Node: 12, Incarnation: 100}
			r.send(frame(info(b, 1, "cluster-id", "second", 9, 0), claim(b, 0, 1)))
			if rec := w.nodes[1].core.Record("cluster-id"); rec != nil && rec.Value() == "second" || w.countEvents(1, core.InfoRefused) != 1 || !r.up() {
				t.Errorf("after an entry with another cluster's ID, the node holds %s, events are %+v, and the link is up: %t; want it refused, and the link up", show(rec), w.nodes[1].events, r.up())
			}
			if got := w.add(1, "cluster-id", "second", 0); got != core.OtherCluster {
				t.Errorf("a write of another cluster's ID returns %d, want %d", got, core.OtherCluster)
			}
		})
	}
}

// Four nodes form a chain. The outer two have different cluster IDs, and the inner two have none. A node that
// adopts an ID tells its peers, which either adopt it too or close the link. Data must not cross between the
// clusters.
func TestAdoptedClusterIDPropagates(t *testing.T) {
	for name, id := range map[string]func(uint64) uint64{
		"with IDs":    func(n uint64) uint64 { return n },
		"without IDs": func(n uint64) uint64 { return map[uint64]uint64{1: 1, 4: 4}[n] },
	} {
		for _, late := range []bool{false, true} { // if late, node 4 connects after node 1's cluster ID has spread
			w := newWorld(4, func(c *core.Config) {
				c.ClusterID = map[uint64]string{1: "a", 4: "b"}[c.Node]
				c.Node = id(c.Node)
			})
			w.manualDials = true
			w.start(1, 2, 3, 4)
			link := func(i, j int) {
				w.nodes[i].seeds = []wire.Addr{addrOf(uint64(j))}
				w.command(i, core.Command{Op: core.OpResolvers, Resolvers: 1})
				w.run(2 * second)
				w.connect(i, w.nodes[i].dials[len(w.nodes[i].dials)-1])
				w.drain()
				if late || i == 2 {
					w.run(100 * ms)
				}
			}
			link(2, 3)
			link(1, 2)
			link(4, 3)
			w.add(1, "of a", "1", 0)
			w.add(4, "of b", "1", 0)
			w.run(2 * second)
			if r := w.nodes[4].core.Record("of a"); r != nil {
				t.Errorf("%s, late %t: a node of cluster b holds %s", name, late, show(r))
			}
			if r := w.nodes[1].core.Record("of b"); r != nil {
				t.Errorf("%s, late %t: a node of cluster a holds %s", name, late, show(r))
			}
			third := "a" // the cluster that node 3 ended up in
			if w.linkOf(3, 4) != 0 {
				third = "b"
			}
			if w.linkOf(2, 1) == 0 || late && third != "a" || (w.linkOf(2, 3) != 0) != (third == "a") {
				t.Errorf("%s, late %t: links 1-2: %t, 2-3: %t, 3-4: %t", name, late, w.linkOf(1, 2) != 0, w.linkOf(2, 3) != 0, w.linkOf(3, 4) != 0)
			}
			w.wantValid(t)
		}
	}
}
