package core_test

import (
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
				t.Errorf("after the refusal the link is up: %t, and events are %+v; want it up until the peer ends it", p.up(), w.nodes[1].events)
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
