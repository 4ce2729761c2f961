package core_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// suspicions returns the keys of the suspicions of one node (of) that another node (at) has stored.
func suspicions(w *world, at, of int) (keys []string) {
	for _, k := range w.nodes[at].core.Keys() {
		if strings.HasPrefix(k, fmt.Sprint("suspect:", of, ":")) {
			keys = append(keys, k)
		}
	}
	return keys
}

func TestCrashedNeighborIsSuspected(t *testing.T) {
	w := linkedTriple(t)
	rec := w.nodes[1].core.Record("node:3")
	w.crash(3)
	w.run(second)
	want := fmt.Sprint("suspect:3:", rec.Stamp().Wall)
	for i := 1; i <= 2; i++ {
		got := suspicions(w, i, 3)
		if len(got) != 1 || got[0] != want {
			t.Fatalf("node %d holds suspicions %q, want %q", i, got, want)
		}
		r := w.nodes[i].core.Record(want)
		if r.Value() != fmt.Sprint(5*second) {
			t.Errorf("the suspicion is %q, want the %d ns that node 3 has to answer", r.Value(), 5*second)
		}
		if r.Expires() < rec.Expires() || r.Expires() > rec.Expires()+6*second {
			t.Errorf("the suspicion expires at %d, want a little after the descriptor, at %d", r.Expires(), rec.Expires())
		}
	}
	if n := countEventsOf(w, 1, core.Suspecting, 3) + countEventsOf(w, 2, core.Suspecting, 3); n < 1 || n > 2 {
		t.Errorf("%d events of a suspicion, want 1 or 2", n)
	}
	w.run(20 * second)
	if got := suspicions(w, 1, 3); len(got) != 1 {
		t.Errorf("later, node 1 holds suspicions %q, want one", got)
	}
	w.wantValid(t)
}

// A node crashes while its peers are at their entry limit. They must still publish a suspicion, using the capacity
// reserved for system entries.
func TestSuspicionUsesReservedCapacity(t *testing.T) {
	w := newWorld(3, func(cfg *core.Config) { cfg.Limits.Infos, cfg.Limits.Spare = 20, 5 })
	w.assemble(3, second)
	for i := 0; w.add(1, fmt.Sprint("k", i), "v", 0) != core.LimitReached; i++ {
	}
	w.run(second)
	w.crash(3)
	w.run(20 * second)
	if got := suspicions(w, 1, 3); len(got) != 1 {
		t.Errorf("node 1 holds the suspicions %q, want one", got)
	}
	w.wantValid(t)
}

// A silent peer's descriptor expires at nearly the maximum time. The suspicion has to outlive it, so it must get no
// TTL instead of overflowing.
func TestSuspicionOfDescriptorWithMaxTTL(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, math.MaxInt64-w.now-ms), claim(o, 0, 1)))
	w.run(5 * second)
	keys := suspicions(w, 1, 7)
	if len(keys) != 1 {
		t.Fatalf("suspicions %q, want one", keys)
	}
	if r := w.nodes[1].core.Record(keys[0]); r.TTL() != 0 {
		t.Errorf("the suspicion has a TTL of %d ns, want 0 (no expiry)", r.TTL())
	}
}

// A peer that falls silent must be suspected even if the dial that probes it never completes.
func TestSilentNeighborIsSuspected(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	w.manualDials = true
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	w.run(3*second - ms)
	if !p.up() || len(suspicions(w, 1, 7)) != 0 {
		t.Fatal("the link has closed, or node 7 is suspected, before three pings")
	}
	w.run(600 * ms)
	if p.up() || dialsTo(w, 1, 7) != 1 || len(suspicions(w, 1, 7)) != 0 {
		t.Fatalf("the link is up: %t, with %d dials and suspicions %q; want it closed, one dial and no suspicion yet", p.up(), dialsTo(w, 1, 7), suspicions(w, 1, 7))
	}
	w.run(second)
	if got, want := suspicions(w, 1, 7), fmt.Sprint("suspect:7:", epoch+1); len(got) != 1 || got[0] != want {
		t.Errorf("suspicions %q, want %q", got, want)
	}
}

func TestLostLinkAloneIsNotFailure(t *testing.T) {
	tests := []struct {
		name string
		lose func(*world) // disconnects or stops node 3
	}{
		{name: "the link breaks", lose: func(w *world) { w.sever(1, 3) }},
		{name: "all its links break", lose: func(w *world) { w.sever(1, 3); w.sever(2, 3) }},
		{name: "it leaves", lose: func(w *world) {
			w.command(3, core.Command{Op: core.OpLeave})
			w.run(second)
			w.crash(3)
		}},
		{name: "it starts again", lose: func(w *world) {
			stored := w.nodes[3].stored
			w.crash(3)
			w.nodes[3].stored = stored
			w.start(3)
			w.describe(3)
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := linkedTriple(t)
			tt.lose(w)
			w.run(10 * second)
			for i := 1; i <= 2; i++ {
				if got := suspicions(w, i, 3); len(got) != 0 {
					t.Errorf("node %d holds suspicions %q, want none", i, got)
				}
			}
		})
	}
}

// A node with no free slot for a liveness dial has no evidence of a failure, and must not suspect its lost peer until
// a sweep, which needs no slot, has dialed the peer.
func TestNodeWithoutFreeSlotDialsBeforeItSuspects(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 1 })
	w.nodes[1].seeds = []wire.Addr{addrOf(8)}
	w.manualDials = true
	w.start(1)
	w.describe(1)
	seed := w.answer(t, 1, w.nodes[1].dials[0], 8)
	seed.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	p.close()
	for range 20 {
		w.run(500 * ms)
		seed.send(wire.AppendPing(nil, wire.Ping{ID: 1}))
		if got := suspicions(w, 1, 7); len(got) > 0 && dialsTo(w, 1, 7) == 0 {
			t.Fatalf("suspicions %q before any dial, want none", got)
		}
	}
	if n, got := dialsTo(w, 1, 7), suspicions(w, 1, 7); n != 1 || len(got) != 1 {
		t.Errorf("%d dials, suspicions %q, want one of each", n, got)
	}
}

// A node must refute a suspicion of its current descriptor by publishing the descriptor again, and ignore all other
// suspicions.
func TestNodeRefutesSuspicionOfItsDescriptor(t *testing.T) {
	tests := []struct {
		name   string
		node   string
		stamp  int64 // timestamp of the suspected descriptor, relative to the node's current one
		text   string
		left   bool
		answer bool
	}{
		{name: "its descriptor", node: "1", answer: true},
		{name: "one that it never had", node: "1", stamp: 5},
		{name: "one that no answer is newer than", node: "1", stamp: math.MaxInt64 - epoch - 10*second},
		{name: "an older one", node: "1", stamp: -1},
		{name: "another node", node: "11"},
		{name: "no number", node: "1", text: "suspect:1:now"},
		{name: "nothing", node: "1", text: "suspect:1"},
		{name: "has left", node: "1", left: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			w.describe(1)
			p := w.admitted(t, 7, 1, wire.Chord)
			before := w.nodes[1].core.Record("node:1")
			if tt.left {
				w.command(1, core.Command{Op: core.OpLeave})
				before = w.nodes[1].core.Record("node:1")
			}
			w.now += 10 * ms
			key := fmt.Sprint("suspect:", tt.node, ":", before.Stamp().Wall+tt.stamp)
			if tt.text != "" {
				key = tt.text
			}
			o := core.Origin{Node: 7, Incarnation: p.inc}
			p.send(frame(info(o, 1, key, "5", 2*second, hour), claim(o, 0, 1)))
			rec := w.nodes[1].core.Record("node:1")
			if answered := compare(rec, before) > 0; answered != tt.answer {
				t.Errorf("a newer descriptor is written: %t, want %t", answered, tt.answer)
			}
			if tt.answer && (rec.Value() != before.Value() || rec.Stamp().Wall <= before.Stamp().Wall+tt.stamp) {
				t.Errorf("%s is written, want the same, timestamped later than %d", show(rec), before.Stamp().Wall+tt.stamp-epoch)
			}
			if got := countEventsOf(w, 1, core.Refuting, 7) == 1; got != tt.answer {
				t.Errorf("a Refuting event is reported: %t, want %t", got, tt.answer)
			}
		})
	}
}

// A node must not publish a suspicion that another node has already published.
func TestSuspicionIsNotRepeated(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	q := w.admitted(t, 8, 1, wire.Chord)
	o, other := core.Origin{Node: 7, Incarnation: p.inc}, core.Origin{Node: 8, Incarnation: q.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	p.close()
	q.send(frame(info(other, 1, fmt.Sprint("suspect:7:", epoch+1), "5", 2, hour), claim(other, 0, 1)))
	w.run(2 * second)
	if n := countEventsOf(w, 1, core.Suspecting, 7); n != 0 {
		t.Errorf("%d events of a suspicion, want none", n)
	}
	if r := w.nodes[1].core.Record(fmt.Sprint("suspect:7:", epoch+1)); r == nil || r.Node != 8 {
		t.Errorf("the suspicion is %s, want node 8's", show(r))
	}
}

// The node has lost its link to a peer and is probing it. Any evidence that the peer is running, even a refusal,
// must prevent a suspicion.
func TestAnyResponseEndsProbe(t *testing.T) {
	tests := []struct {
		name string
		sign func(*testing.T, *world, *peer) // provides the evidence about node 7
		want int                             // expected number of suspicions
	}{
		{name: "none", sign: func(*testing.T, *world, *peer) {}, want: 1},
		{name: "its answer", sign: func(t *testing.T, w *world, _ *peer) {
			w.run(600 * ms)
			p := w.answer(t, 1, w.nodes[1].dials[len(w.nodes[1].dials)-1], 7)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Verdict: wire.Refused, Refusal: wire.Busy})
			p.close()
		}},
		{name: "another's answer", sign: func(t *testing.T, w *world, _ *peer) {
			w.run(600 * ms)
			p := w.answer(t, 1, w.nodes[1].dials[len(w.nodes[1].dials)-1], 9)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Verdict: wire.Refused, Refusal: wire.Busy})
			p.close()
		}, want: 1},
		{name: "its Hello", sign: func(t *testing.T, w *world, _ *peer) {
			w.run(600 * ms)
			p := w.dialIn(t, 7, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, MinVersion: 9, MaxVersion: 9})
			p.close()
		}},
		{name: "its advert", sign: func(t *testing.T, w *world, _ *peer) {
			p := w.dialIn(t, 0, 1) // the peer does not have its ID yet
			p.inc = uint64(epoch) + 7
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Leaf: true, Instance: 77_007})
			w.run(600 * ms)
			p.id = 7
			p.hello(wire.Hello{ClusterID: "test", Instance: 77_007})
			w.idle(p, 2*second)
		}},
		{name: "a newer descriptor", sign: func(t *testing.T, w *world, q *peer) {
			w.run(600 * ms)
			o := core.Origin{Node: 7, Incarnation: uint64(epoch) + 7}
			q.send(frame(info(o, 2, "node:7", descriptor(7), 2, hour), claim(o, 1, 2)))
		}},
		{name: "it has left", sign: func(t *testing.T, w *world, q *peer) {
			o := core.Origin{Node: 7, Incarnation: uint64(epoch) + 7}
			q.send(frame(tombstone(o, 2, "node:7", 2, hour), claim(o, 1, 2)))
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, q := nodeThatLostMember(t)
			tt.sign(t, w, q)
			w.run(2 * second)
			if got := suspicions(w, 1, 7); len(got) != tt.want {
				t.Errorf("suspicions %q, want %d", got, tt.want)
			}
		})
	}
}

// nodeThatLostMember returns a node whose link to member 7 has just closed, and its remaining peer, node 8. The
// test must answer the node's dials.
func nodeThatLostMember(t *testing.T) (w *world, other *peer) {
	t.Helper()
	w = newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p, other := w.admitted(t, 7, 1, wire.Chord), w.admitted(t, 8, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	p.close()
	return w, other
}

func TestSuspicionsRespectEntryLimit(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Limits.Infos = 2 })
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	p.close()
	w.run(5 * second)
	if keys := w.nodes[1].core.Keys(); len(keys) != 2 || countEventsOf(w, 1, core.LimitHit, 7) != 1 {
		t.Errorf("keys %q, %d events of the limit, want 2 keys and one event", keys, countEventsOf(w, 1, core.LimitHit, 7))
	}
}

// A node whose driver is running late must wait longer before it suspects a peer.
func TestLateDriverDelaysSuspicion(t *testing.T) {
	for _, tt := range []struct{ waited, least, most int64 }{{0, 0, 3 * second}, {500 * ms, 10 * second, 15 * second}} {
		w := linkedPair(nil)
		w.crash(2)
		w.settle()
		begin := w.now
		for w.countEvents(1, core.Suspecting) == 0 && w.now < begin+60*second {
			w.now += 10 * ms
			w.steps = 0
			w.do(1, core.Input{Kind: core.InDeadline, Waited: tt.waited})
		}
		if took := w.now - begin; took < tt.least || took > tt.most {
			t.Errorf("inputs wait for %d ms: a node that has crashed is suspected after %d ms, want %d to %d", tt.waited/ms, took/ms, tt.least/ms, tt.most/ms)
		}
	}
}

// Each dial to a lost peer fails after two seconds. If the node was running late, its own overload may be the
// cause, so it must dial again. A node that is always late must still suspect the peer eventually.
func TestFailedDialsOfLateNodeAreRetried(t *testing.T) {
	for _, tt := range []struct{ waited, least, most int64 }{{0, 0, 3 * second}, {200 * ms, 30 * second, 60 * second}} {
		w, q := nodeThatLostMember(t)
		w.settle()
		ends := map[core.DialID]int64{} // when each pending dial will fail
		begin, seen := w.now, 0
		for w.countEvents(1, core.Suspecting) == 0 && w.now < begin+100*second {
			w.now += 10 * ms
			w.steps = 0
			w.do(1, core.Input{Kind: core.InDeadline, Waited: tt.waited})
			for ; seen < len(w.nodes[1].dials); seen++ {
				ends[w.nodes[1].dials[seen].ID] = w.now + 2*second
			}
			for id, at := range ends {
				if w.now >= at {
					delete(ends, id)
					w.do(1, core.Input{Kind: core.InDialFailed, Dial: id, Waited: tt.waited})
				}
			}
			if (w.now-begin)%second == 0 {
				q.ping()
			}
		}
		if took := w.now - begin; took < tt.least || took > tt.most {
			t.Errorf("inputs wait for %d ms: the peer is suspected after %d ms, want %d to %d",
				tt.waited/ms, took/ms, tt.least/ms, tt.most/ms)
		}
	}
}

// A member responds to a dial, but this node refuses it because its certificate does not name a member. The peer is
// running, so it must not be suspected.
func TestRefusedPeerIsNotSuspected(t *testing.T) {
	w, p := nodeWithManualDials(t)
	self, other := core.Origin{Node: 10, Incarnation: p.inc}, core.Origin{Node: 8, Incarnation: 100}
	p.send(frame(
		info(self, 1, "node:10", descriptor(10), 1, hour), claim(self, 0, 1),
		info(other, 1, "node:8", descriptor(8), 1, hour), claim(other, 0, 1)))
	refused := 0
	for range 100 {
		w.idle(p, 100*ms)
		for _, d := range w.takeDials(1) {
			q := w.answer(t, 1, d, 8)
			q.drop()
			h := wire.Hello{ClusterID: "test", MinVersion: 1, MaxVersion: 1, Incarnation: 100, Instance: 8, Verdict: wire.Admitted}
			f, err := decode(wire.AppendHello(nil, 8, addrOf(8), &h, true))
			if err != nil {
				t.Fatal(err)
			}
			w.do(1, core.Input{Kind: core.InFrame, Link: q.link(), Frame: f, Reason: wire.NotMember})
			refused++
		}
	}
	if got := suspicions(w, 1, 8); refused == 0 || len(got) > 0 {
		t.Errorf("after %d refusals, the node has published the suspicions %q, want none", refused, got)
	}
}

func TestFullNodeDeletesUnknownKey(t *testing.T) {
	w := newWorld(1, func(cfg *core.Config) { cfg.Limits.Infos, cfg.Limits.Spare = 10, 5 })
	w.start(1)
	w.describe(1)
	for i := 0; w.add(1, fmt.Sprint("k", i), "v", 0) != core.LimitReached; i++ {
	}
	if got := w.command(1, core.Command{Op: core.OpDelete, Key: "elsewhere", Unseen: true}); got != core.OK {
		t.Errorf("a full node deletes a key that it does not hold: %v, want %v", got, core.OK)
	}
}

// dialsToLost runs a node for a minute in a cluster with gone lost members and alive reachable ones. It returns the
// number of dials to lost members in each ten-second period, and the final number of links.
func dialsToLost(t *testing.T, gone, alive uint64) (lost map[int]int, links int) {
	t.Helper()
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	for id := uint64(100); id < 100+gone+alive; id++ {
		x := core.Origin{Node: id, Incarnation: 100}
		parts := []part{info(x, 1, fmt.Sprint("node:", id), descriptor(id), 2, hour), claim(x, 0, 1)}
		if id >= 100+alive {
			parts = append(parts, info(x, 2, fmt.Sprint("suspect:", id, ":", epoch+2), fmt.Sprint(5*second), 3, hour), claim(x, 1, 2))
		}
		p.send(frame(parts...))
	}
	lost = map[int]int{}
	peers := []*peer{p}
	for range 600 {
		had := len(w.nodes[1].dials)
		w.run(100 * ms)
		for _, p := range peers {
			p.ping()
		}
		for _, d := range w.nodes[1].dials[had:] {
			var id uint64
			fmt.Sscanf(d.Addr.Address, "n%d", &id)
			if id >= 100+alive {
				lost[int(w.now/second)/10]++
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
				continue
			}
			q := w.answer(t, 1, d, id)
			q.hello(wire.Hello{ClusterID: "test", Reason: q.recv().Hello.Reason, Verdict: wire.Admitted})
			peers = append(peers, q)
		}
		if w.now >= 10*second && links == 0 {
			links = len(peers)
		}
		if w.now >= 10*second && len(peers) != links {
			t.Fatalf("after %d s, %d links, want %d", w.now/second, len(peers), links)
		}
	}
	return lost, links
}

// A member must be suspected when dials to it fail, even if none of its own peers is left to notice. An unreachable
// member that refutes the suspicion must not be suspected again in the same incarnation.
func TestUnreachableMemberIsSuspectedOnce(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o, other := core.Origin{Node: 7, Incarnation: p.inc}, core.Origin{Node: 8, Incarnation: 100}
	p.send(frame(
		info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1),
		info(other, 1, "node:8", descriptor(8), 1, hour), claim(other, 0, 1)))
	fail := func(d int64) {
		for end := w.now + d; w.now < end; {
			had := len(w.nodes[1].dials)
			w.idle(p, 100*ms)
			for _, d := range w.nodes[1].dials[had:] {
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			}
		}
	}
	fail(5 * second)
	if len(suspicions(w, 1, 8)) != 1 || countEventsOf(w, 1, core.Suspecting, 8) != 1 {
		t.Fatalf("suspicions of node 8 are %q, want one", suspicions(w, 1, 8))
	}
	p.send(frame(info(other, 2, "node:8", descriptor(8), 20*second, hour), claim(other, 1, 2)))
	fail(30 * second)
	if countEventsOf(w, 1, core.Suspecting, 8) != 1 || dialsTo(w, 1, 8) < 4 {
		t.Errorf("after its answer and %d dials, suspected %d times, want once", dialsTo(w, 1, 8), countEventsOf(w, 1, core.Suspecting, 8))
	}
	next := core.Origin{Node: 8, Incarnation: 101}
	p.send(frame(info(next, 1, "node:8", descriptor(8), 60*second, hour), claim(next, 0, 1)))
	fail(30 * second)
	if countEventsOf(w, 1, core.Suspecting, 8) != 2 {
		t.Errorf("in its next incarnation, suspected %d times in all, want twice", countEventsOf(w, 1, core.Suspecting, 8))
	}
}

// The ring must skip any number of lost members. They do not count toward the degree, and are redialed occasionally
// in case they have recovered.
func TestRingSkipsLostMembers(t *testing.T) {
	const alive = 3
	lost, links := dialsToLost(t, 200, alive)
	if links != 1+alive {
		t.Errorf("%d links, want %d", links, 1+alive)
	}
	for ten, n := range lost {
		if n > 15 {
			t.Errorf("in the %dth ten seconds there are %d dials to lost members, want 15 at most", ten, n)
		}
	}
	if len(lost) < 5 {
		t.Errorf("dials to lost members by ten seconds: %v, want some", lost)
	}
}

// A cluster of 100 nodes makes 12 dials to lost members per tick in total, and up to 96 if many members are lost.
func TestManyLostMembersAreDialedMoreOften(t *testing.T) {
	for _, tt := range []struct {
		gone      uint64
		low, high int
	}{{1, 1, 12}, {12, 1, 12}, {200, 36, 58}} { // a minute is about 48 ticks, so this node's expected share is 6, 6 and 46 dials
		lost, _ := dialsToLost(t, tt.gone, 98)
		n := 0
		for _, dials := range lost {
			n += dials
		}
		if n < tt.low || n > tt.high {
			t.Errorf("with %d lost, %d dials to them in a minute, want %d to %d", tt.gone, n, tt.low, tt.high)
		}
	}
}

// A member stops counting as lost when its descriptor is deleted or replaced, and counts again if it is suspected
// again.
func TestLostMembersAreCounted(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	x, next := core.Origin{Node: 8, Incarnation: 100}, core.Origin{Node: 8, Incarnation: 200}
	suspicion := func(o core.Origin, seq uint64, stamp int64) part {
		return info(o, seq, fmt.Sprint("suspect:8:", epoch+stamp), fmt.Sprint(5*second), stamp+1, hour)
	}
	for i, tt := range []struct {
		say  []part
		lost int
	}{
		{[]part{info(x, 1, "node:8", descriptor(8), 1, hour)}, 0},
		{[]part{suspicion(x, 2, 1)}, 1},
		{[]part{tombstone(x, 3, "node:8", 5, hour)}, 0},
		{[]part{info(next, 1, "node:8", descriptor(8), 7, hour)}, 0},
		{[]part{suspicion(x, 4, 7)}, 1},
		{[]part{info(next, 2, "node:8", descriptor(8), 9, hour)}, 0},
	} {
		p.send(frame(tt.say...))
		if _, got := w.nodes[1].core.LostMembers(); got != tt.lost {
			t.Errorf("after frame %d, %d members are lost, want %d", i, got, tt.lost)
		}
		w.wantValid(t)
	}
}

// A node that has lost all links and cannot dial anyone must suspect only its former peers.
func TestIsolatedNodeSuspectsOnlyItsPeers(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	for id := uint64(7); id < 20; id++ {
		x := core.Origin{Node: id, Incarnation: p.inc}
		p.send(frame(info(x, 1, fmt.Sprint("node:", id), descriptor(id), 1, hour), claim(x, 0, 1)))
	}
	p.close()
	for range 300 {
		had := len(w.nodes[1].dials)
		w.run(100 * ms)
		for _, d := range w.nodes[1].dials[had:] {
			w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
		}
	}
	for id := 7; id < 20; id++ {
		if got := suspicions(w, 1, id); (len(got) > 0) != (id == 7) {
			t.Errorf("suspicions of node %d: %q", id, got)
		}
	}
}

// idleAmongStrangers keeps the link to p alive for the given number of seconds. A node of another cluster responds
// to each of node 1's pending dials.
func (w *world) idleAmongStrangers(t *testing.T, p *peer, seconds int) {
	for range 10 * seconds {
		for _, d := range w.takeDials(1) {
			w.answer(t, 1, d, 9).hello(wire.Hello{ClusterID: "other", Verdict: wire.Refused, Refusal: wire.OtherCluster})
		}
		w.idle(p, 100*ms)
	}
}

// A peer reconnects once, and later says that it is leaving, but its tombstone never arrives. No liveness dial follows
// a Bye, so a sweep must find that the peer is gone, although the node has heard from it before.
func TestPeerThatLeavesWithoutTombstoneIsSuspected(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	other := w.admitted(t, 8, 1, wire.Chord)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	w.idle(other, second)
	p.close()
	p = w.admitted(t, 7, 1, wire.Chord)
	w.idle(other, second)
	p.send(wire.AppendBye(nil, wire.Bye{Reason: wire.Leaving}))
	w.idle(other, second)
	if got := suspicions(w, 1, 7); len(got) != 0 {
		t.Errorf("suspicions %q while the tombstone may be on its way, want none", got)
	}
	w.idleAmongStrangers(t, other, 5)
	if got := suspicions(w, 1, 7); len(got) != 1 {
		t.Errorf("suspicions %q, want one", got)
	}
}

// A member completes a handshake but no link follows, and then it dies. Another cluster takes its address, so only
// a sweep can notice, and the handshake must not exempt the member from sweeps for good.
func TestHandshakeWithoutLinkIsForgotten(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	other := w.admitted(t, 8, 1, wire.Chord)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	p.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	p.send(wire.AppendBye(nil, wire.Bye{Reason: wire.Leaving}))
	w.idle(other, second)
	w.dialIn(t, 7, 1).hello(wire.Hello{ClusterID: "test", Reason: wire.Probe})
	w.idleAmongStrangers(t, other, 25)
	if got := suspicions(w, 1, 7); len(got) != 0 {
		t.Errorf("25 s after the handshake, suspicions %q, want none", got)
	}
	w.idleAmongStrangers(t, other, 10)
	if got := suspicions(w, 1, 7); len(got) != 1 {
		t.Errorf("35 s after the handshake, suspicions %q, want one", got)
	}
}
