package core_test

import (
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// links returns the number of admitted links from node a to node b, and whether node a dialed the last of them.
func (w *world) links(a, b int) (n int, dialed bool) {
	for _, l := range w.nodes[a].core.Links() {
		if c, s := w.find(a, l.Link); l.Admitted && c != nil && c.ends[1-s].node == b {
			n++
			dialed = l.Dialed
		}
	}
	return n, dialed
}

// Two nodes dial each other simultaneously, and their frames arrive in random order. Both must keep only the link
// that the lower ID dialed, without negotiating.
func TestD15CrossingDialsLeaveOneLink(t *testing.T) {
	for seed := range shortrun.Size[uint64](300, 10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(2, nil)
		w.manualDials = true
		w.nodes[1].seeds, w.nodes[2].seeds = []wire.Addr{addrOf(2)}, []wire.Addr{addrOf(1)}
		w.start(1, 2)
		dials := []func(){
			func() { w.connect(1, w.nodes[1].dials[0]) },
			func() { w.connect(2, w.nodes[2].dials[0]) },
		}
		for busy := true; busy || len(dials) > 0; {
			if len(dials) > 0 && (rng.IntN(3) == 0 || !busy) {
				i := rng.IntN(len(dials))
				dials[i]()
				w.drain()
				dials = append(dials[:i], dials[i+1:]...)
			}
			busy = false
			for _, k := range rng.Perm(len(w.conns)) {
				busy = w.deliver(k, rng.IntN(2)) || busy
				if rng.IntN(2) == 0 {
					break
				}
			}
			busy = busy || w.inFlight()
		}
		w.run(100 * ms)
		n, dialed := w.links(1, 2)
		m, _ := w.links(2, 1)
		if n != 1 || m != 1 {
			t.Errorf("seed %d: nodes have %d and %d links with each other, want 1", seed, n, m)
		}
		if crossed := len(w.conns) == 2 && w.countEvents(1, core.LinkUp)+w.countEvents(2, core.LinkUp) > 2; crossed && !dialed {
			t.Errorf("seed %d: the link left is the one that the higher ID dialed", seed)
		}
		for _, err := range w.check() {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// A peer connects while the node is dialing it. If the node has the lower ID, it must refuse the link, unless the
// peer has a newer incarnation or the node's own dial has been pending for too long.
func TestLowerIDRefusesCrossingDial(t *testing.T) {
	tests := []struct {
		name string
		id   uint64
		inc  uint64
		wait int64 // how long the node's own dial has been pending
		want wire.Verdict
	}{
		{"by the higher ID", 9, 100, 0, wire.Refused},
		{"by the higher ID, which nobody can dial", 9, 100, second, wire.Admitted},
		{"by the higher ID, in a newer incarnation than it dials", 9, 101, 0, wire.Admitted},
		{"by the lower ID", 3, 100, 0, wire.Admitted},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			for _, answered := range []bool{false, true} { // whether the dial has connected; the Hello is unanswered either way
				w := newWorld(1, func(c *core.Config) { c.Node = 5 })
				w.manualDials = true
				w.start(1)
				w.command(1, core.Command{Op: core.OpDescriptor, Node: 5, Key: "node:5", Value: descriptor(5)})
				p, o := w.admitted(t, 20, 1, wire.Join), core.Origin{Node: tt.id, Incarnation: 100}
				p.send(firstDescriptor(o))
				w.run(100 * ms)
				if n := len(w.nodes[1].dials); n != 1 {
					t.Fatalf("%d dials, want 1", n)
				}
				if answered {
					w.answer(t, 1, w.nodes[1].dials[0], tt.id)
				}
				w.idle(p, tt.wait)
				q := w.dialIn(t, tt.id, 1)
				q.hello(wire.Hello{ClusterID: "test", Reason: wire.Ring, Incarnation: tt.inc})
				if h := q.recv().Hello; h.Verdict != tt.want || tt.want == wire.Refused && h.Refusal != wire.DuplicateLink {
					t.Errorf("answered %t: %+v, want verdict %d", answered, h, tt.want)
				}
			}
		})
	}
}

func TestSecondLinkOfPair(t *testing.T) {
	tests := []struct {
		name  string
		id    uint64 // the peer's ID; the node has ID 5
		first string // which side dialed the first link
		want  wire.Verdict
	}{
		{"the lower ID dials again", 3, "peer", wire.Admitted},
		{"the higher ID dials again", 9, "peer", wire.Admitted}, // the peer evidently considers the first link dead
		{"the lower ID dials after the higher", 3, "node", wire.Admitted},
		{"the higher ID dials after the lower", 9, "node", wire.Refused},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.Node = 5 })
			w.manualDials = true
			w.nodes[1].seeds = []wire.Addr{addrOf(tt.id)}
			w.start(1)
			var p *peer
			if tt.first == "peer" {
				p = w.admitted(t, tt.id, 1, wire.Join)
			} else {
				p = w.answer(t, 1, w.nodes[1].dials[0], tt.id)
				p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
			}
			q := w.dialIn(t, tt.id, 1)
			q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
			h := q.recv().Hello
			if h.Verdict != tt.want || tt.want == wire.Refused && h.Refusal != wire.DuplicateLink {
				t.Errorf("the second is answered %+v, want verdict %d", h, tt.want)
			}
			if p.up() == (tt.want == wire.Admitted) {
				t.Errorf("the first link is up: %t, want the opposite", p.up())
			}
		})
	}
}

// An idle link must get a heartbeat every second, and be closed after three seconds of silence.
func TestIdleLinkIsPinged(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	for i := range 2 {
		w.run(second - ms)
		if b := p.bytes(); b != nil {
			t.Errorf("the node sends %x within second %d, want nothing", b, i+1)
		}
		w.run(ms)
		if f := p.recv(); f == nil || f.Ping == nil || f.Ping.Wall != (epoch+w.now)/1e6 {
			t.Errorf("the node sends %+v at the end of second %d, want a Ping", f, i+1)
		}
		if f := p.recv(); f != nil {
			t.Errorf("the node sends %+v behind the ping, want nothing", f)
		}
	}
	w.run(second - ms)
	if !p.up() {
		t.Error("the link has closed before three seconds of silence")
	}
	w.run(ms)
	if p.up() || w.countEvents(1, core.LinkDown) != 1 {
		t.Errorf("the link is up: %t after three seconds of silence, events %+v", p.up(), w.nodes[1].events)
	}
	w, p = nodeWithPeer(t, nil)
	for range 5 {
		w.run(3*second - ms)
		p.ping()
	}
	if !p.up() {
		t.Error("the link has closed, though a frame came every 2.999 s")
	}
}

// A silent peer must lose its link after three ping intervals. The timeout is extended, up to a limit, if the node
// itself was paused or is overloaded.
func TestSilentPeerLosesLink(t *testing.T) {
	tests := []struct {
		name   string
		pause  int64 // how long the node is paused, after two seconds of silence
		waited int64 // queuing delay of each input
		least  int64 // bounds on the time until the link closes, from the start of the pause
		most   int64
	}{
		{name: "on time", least: 1 * second, most: 1*second + ms},
		{name: "a pause", pause: 60 * second, least: 61 * second, most: 64 * second},
		{name: "a short pause", pause: 2 * second, least: 3 * second, most: 5*second + 100*ms},
		{name: "busy", waited: 500 * ms, least: 9 * second, most: 11 * second},
		{name: "a little busy", waited: 50 * ms, least: 1 * second, most: 1*second + 100*ms},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			w.idle(p, second)
			w.run(2 * second)
			if !p.up() {
				t.Fatal("the link has closed after 2 s of silence")
			}
			begin := w.now
			w.now += tt.pause
			for p.up() && w.now < begin+200*second {
				w.now += 10 * ms
				w.steps = 0
				w.do(1, core.Input{Kind: core.InDeadline, Waited: tt.waited})
			}
			if took := w.now - begin; took < tt.least || took > tt.most+10*ms {
				t.Errorf("the link closes after another %d ms, want %d to %d", took/ms, tt.least/ms, tt.most/ms)
			}
		})
	}
}

// A driver that meets every deadline must never be considered late, even if a step leaves overdue work behind.
func TestPunctualDriverIsNeverLate(t *testing.T) {
	const nodes = 12
	w := newWorld(nodes, nil)
	w.latency = 10 * ms
	for i := 1; i <= nodes; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2)}
		w.start(i)
		w.describe(i)
	}
	for round := range 10 {
		w.run(2 * second)
		for i := 1; i <= nodes; i++ {
			w.add(i, "k", string(rune('a'+round)), 0)
		}
		w.crash(3 + round%3)
		w.run(3 * second)
		w.start(3 + round%3)
		w.describe(3 + round%3)
	}
	for i := 1; i <= nodes; i++ {
		if at := w.nodes[i].core.LateAt(); at != 0 {
			t.Errorf("node %d counted its driver as late at %d ms", i, at/ms)
		}
	}
}
