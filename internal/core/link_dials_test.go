package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// amongBusyPeers returns a node whose only link is to p. For 20 seconds, two other members have been refusing its
// random links because they are at capacity.
func amongBusyPeers(t *testing.T) (w *world, p *peer) {
	w, p = nodeWithManualDials(t)
	for id := uint64(20); id < 22; id++ {
		o := core.Origin{Node: id, Incarnation: 100}
		p.send(firstDescriptor(o))
	}
	for end := w.now + 20*second; w.now < end; w.idle(p, 10*ms) {
		for _, d := range w.takeDials(1) {
			w.answer(t, 1, d, 0).hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
		}
	}
	return w, p
}

// A peer admits the node but closes each link immediately, so the node must back off. After a long-lived link, it
// must redial without delay.
func TestShortLivedLinksBackOff(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(9)}
	w.start(1)
	w.describe(1)
	dialed := func() int { return dialsTo(w, 1, 9) }
	meet := func() *peer {
		t.Helper()
		p := w.answer(t, 1, w.nodes[1].dials[dialed()-1], 9)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
		if links := w.nodes[1].core.Links(); len(links) != 1 || !links[0].Admitted {
			t.Fatalf("links %+v, want one", links)
		}
		return p
	}
	// The backoff starts at Timers.Resolve (one second) and doubles up to eight seconds.
	for i, want := range []int64{1, 2, 4, 8, 8} {
		p := meet()
		w.run(10 * ms)
		p.close()
		before, since := dialed(), w.now
		for dialed() == before && w.now < since+20*second {
			w.run(50 * ms)
		}
		// Allow 25% jitter, plus up to two seconds until the next maintenance tick.
		if pause := w.now - since; dialed() == before || pause < want*second*3/4 || pause > want*second*5/4+2*second {
			t.Fatalf("after %d short links, dialed again after %d ms, want about %d s", i+1, pause/ms, want)
		}
	}
	p := meet()
	w.idle(p, 2*second)
	before := dialed()
	p.close()
	w.run(100 * ms)
	if dialed() == before {
		t.Error("after a link that lasted, not dialed again within 100 ms")
	}
	p = meet()
	w.run(10 * ms)
	p.close()
	before = dialed()
	w.run(1250*ms + 2*second)
	if dialed() == before {
		t.Error("after a link that lasted, earlier short ones still delay the next dial")
	}
}

// The backoff between dials to a peer at capacity must grow to eight seconds.
func TestDialsToBusyPeersBackOff(t *testing.T) {
	w, p := nodeWithManualDials(t)
	who := map[wire.Addr]uint64{}
	for id := uint64(20); id < 24; id++ {
		who[addrOf(id)] = id
		o := core.Origin{Node: id, Incarnation: 100}
		p.send(firstDescriptor(o))
	}
	dials := func(d int64) int {
		before := len(w.nodes[1].dials)
		for end, done := w.now+d, before; w.now < end; w.idle(p, 10*ms) {
			for ; done < len(w.nodes[1].dials); done++ {
				d := w.nodes[1].dials[done]
				w.answer(t, 1, d, who[d.Addr]).hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
			}
		}
		return len(w.nodes[1].dials) - before
	}
	dials(20 * second)
	if got := dials(24 * second); got < 4*2 || got > 4*4 {
		t.Errorf("%d dials to four peers within 24 s, want 2 to 4 each", got)
	}
}

// A node that has lost its last link must immediately try to join through peers that refused its random links,
// ignoring their backoff.
func TestIsolatedNodeDialsBusyPeersImmediately(t *testing.T) {
	w, p := amongBusyPeers(t)
	p.close()
	w.run(100 * ms)
	if len(w.takeDials(1)) == 0 {
		t.Error("no dial within 100 ms of losing the last link")
	}
}

// After a failed dial, a peer must get the normal initial backoff, however often it was at capacity before.
func TestFailedDialResetsBusyBackoff(t *testing.T) {
	w, p := amongBusyPeers(t)
	p.close()
	for end, failed := w.now+4*second, 0; w.now < end; w.run(10 * ms) {
		for _, d := range w.takeDials(1) {
			failed++
			if failed > 2 {
				return
			}
			w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
		}
	}
	t.Error("after a dial to each of two peers that failed, none is dialed again within 4 s")
}

// A member that has been refusing random links becomes the ring successor. The node must dial it without waiting
// for the backoff.
func TestBusyPeerIsDialedForRingImmediately(t *testing.T) {
	w, other := nodeWithManualDials(t)
	next := w.admitted(t, 12, 1, wire.Join)
	for _, id := range []uint64{12, 20, 10} { // sorted by ring position
		o := core.Origin{Node: id, Incarnation: next.inc}
		other.send(firstDescriptor(o))
	}
	busy := func(d core.Dial) wire.Reason {
		p := w.answer(t, 1, d, 20)
		asked := p.recv().Hello.Reason
		p.hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
		return asked
	}
	for end := w.now + 20*second; w.now < end; w.idle(next, 10*ms) {
		other.ping()
		for _, d := range w.takeDials(1) {
			if reason := busy(d); reason != wire.Chord {
				t.Fatalf("the node dials %v for %v, want a random link", d.Addr, reason)
			}
		}
	}
	next.close()
	o := core.Origin{Node: 30, Incarnation: 100}
	other.send(frame(info(o, 1, fmt.Sprintf("suspect:12:%d", epoch+1), "1", 1, 0), claim(o, 0, 1)))
	w.run(500 * ms)
	for _, d := range w.takeDials(1) {
		if d.Addr == addrOf(20) && busy(d) == wire.Ring {
			return
		}
	}
	t.Error("no ring dial to node 20 within 500 ms")
}

// Two peers at capacity redirect to each other. The joining node must back off instead of looping.
func TestMutualRedirectsBackOff(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(20), addrOf(21)}
	w.start(1)
	other := map[wire.Addr]uint64{addrOf(20): 21, addrOf(21): 20}
	dials := func(d int64) (n int) {
		for end := w.now + d; w.now < end; w.run(10 * ms) {
			for _, d := range w.takeDials(1) {
				n++
				id := other[d.Addr]
				elsewhere := []wire.Member{{NodeID: id, Addr: addrOf(id)}}
				w.answer(t, 1, d, 41-id).hello(wire.Hello{ClusterID: "test", Verdict: wire.Redirected, Alternates: elsewhere})
			}
		}
		return n
	}
	dials(20 * second)
	if got := dials(24 * second); got < 2 || got > 8 {
		t.Errorf("the node dials %d times within 24 s, want 2 to 8 times", got)
	}
}

// One of two nodes has too low an entry limit to store the other's data. Whichever node dials, they must not
// reconnect in a tight loop.
func TestLinksBackOffWhenLimitIsExceeded(t *testing.T) {
	for _, dialer := range []int{1, 2} {
		t.Run(fmt.Sprintf("node %d joins", dialer), func(t *testing.T) {
			w := newWorld(2, func(c *core.Config) {
				if c.Node == 2 {
					c.Limits.Infos = 8
				}
			})
			w.nodes[dialer].seeds = []wire.Addr{addrOf(uint64(3 - dialer))}
			w.start(1, 2)
			w.describe(1)
			w.describe(2)
			w.run(second)
			for i := range 20 {
				w.add(1, fmt.Sprint("k", i), "v", 0)
			}
			w.run(10 * second)
			before := w.countEvents(1, core.LinkUp) + w.countEvents(2, core.LinkUp)
			w.run(60 * second)
			// Each side dials at most about once in eight seconds, and both sides count each link.
			if got := w.countEvents(1, core.LinkUp) + w.countEvents(2, core.LinkUp) - before; got > 40 {
				t.Errorf("%d links within a minute, as counted at both ends, want at most 40", got)
			}
		})
	}
}

// A peer connects only to measure latency. The node must refuse it without reporting an event or disturbing an
// existing link.
func TestProbeIsRefusedWithoutEffect(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	linked := w.admitted(t, 10, 1, wire.Chord)
	events := len(w.nodes[1].events)
	for _, id := range []uint64{10, 11} {
		p := w.dialIn(t, id, 1)
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Probe})
		if f := p.recv(); f == nil || f.Hello == nil || f.Hello.Verdict != wire.Refused || f.Hello.Refusal != wire.Busy {
			t.Errorf("node %d is answered %+v, want a refusal because it is busy", id, f)
		}
		p.close()
	}
	if got := w.nodes[1].events[events:]; len(got) > 0 {
		t.Errorf("events %+v, want none", got)
	}
	if !linked.up() || w.countEvents(1, core.LinkUp) != 1 {
		t.Errorf("the earlier link is up: %t, and %d links came up; want only that one", linked.up(), w.countEvents(1, core.LinkUp))
	}
}

// A peer closes an unneeded link with a Bye. The node must neither report a refusal nor suspect the peer.
func TestPeerThatClosesLinkIsNotSuspected(t *testing.T) {
	w := linkedTriple(t)
	dials := dialsTo(w, 1, 3)
	k := w.wire(3, 1)
	k.out = append(k.out, wire.AppendBye(nil, wire.Bye{}))
	w.settle()
	if w.linkOf(1, 3) != 0 {
		t.Fatal("the link is still up after a Bye")
	}
	if n := w.countEvents(1, core.PeerRefusedUs); n > 0 {
		t.Errorf("%d events of a refusal, want none", n)
	}
	w.run(5 * second)
	if n := dialsTo(w, 1, 3) + dialsTo(w, 3, 1) - dials; w.linkOf(1, 3) == 0 || n == 0 {
		t.Errorf("after %d dials, the nodes have no link, which both need", n)
	}
	for i := 1; i <= 3; i++ {
		if got := suspicions(w, i, 3); len(got) > 0 {
			t.Errorf("node %d holds suspicions %q", i, got)
		}
	}
}

// A node that is far from its peers probes one member per second to find a nearby one. While it finds none, the
// interval must grow to 64 seconds. Finding one resets the interval.
func TestFruitlessLatencyProbesBackOff(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 120 members for 20 minutes")
	}
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	first := w.admitted(t, 10, 1, wire.Chord)
	peers := []*peer{first}
	members := map[wire.Addr]uint64{}
	for id := uint64(100); id < 220; id++ {
		members[addrOf(id)] = id
		x := core.Origin{Node: id, Incarnation: uint64(epoch) + id}
		first.send(firstDescriptor(x))
	}
	first.send(wire.AppendPing(nil, wire.Ping{Measure: true, Far: true}))
	var probes []int64
	dials := 0
	// run advances time by d. It admits each dial after 40 ms, and responds to each probe after trip.
	run := func(d, trip int64) {
		for end := w.now + d; w.now < end; w.run(second) {
			for ; dials < len(w.nodes[1].dials); dials++ {
				p := w.answer(t, 1, w.nodes[1].dials[dials], members[w.nodes[1].dials[dials].Addr])
				if h := p.recv().Hello; h.Reason == wire.Probe {
					probes = append(probes, w.now)
					w.run(trip)
					p.hello(wire.Hello{ClusterID: "test", Reason: h.Reason, Verdict: wire.Refused, Refusal: wire.Busy})
				} else {
					w.run(40 * ms)
					p.hello(wire.Hello{ClusterID: "test", Reason: h.Reason, Verdict: wire.Admitted})
					peers = append(peers, p)
				}
			}
			for _, p := range peers {
				p.ping()
			}
		}
	}
	gap := func(i int) int64 { return probes[i] - probes[i-1] }
	run(15*60*second, 40*ms)
	if n := len(probes); n < 50 || n > 60 {
		t.Fatalf("%d probes in a quarter of an hour, want about 55", n)
	}
	if n := len(probes) - 1; gap(3) > 3*second || gap(n) < 64*second || gap(n) > 67*second {
		t.Errorf("%d ms are between two probes in the beginning, and %d in the end, want about 1000 and 64000", gap(3)/ms, gap(n)/ms)
	}
	all := len(probes)
	first.send(wire.AppendPing(nil, wire.Ping{Measure: true}))
	run(130*second, 40*ms)
	if len(probes) > all {
		t.Errorf("%d probes once the node is not far any more, want none", len(probes)-all)
	}
	first.send(wire.AppendPing(nil, wire.Ping{Measure: true, Far: true}))
	links := len(peers)
	run(70*second, 2*ms)
	if len(peers) == links {
		t.Fatal("a member that is near is not dialed")
	}
	n := len(probes)
	run(200*second, 40*ms)
	if len(probes) < n+4 || gap(n+2) > 3*second {
		t.Errorf("after a near member was found, the probes are at %d, want them 3 s apart at most", probes[n-1:])
	}
}

func TestTemporarilySlowPeerIsNotFarForever(t *testing.T) {
	tr := newTree(t, nil)
	tr.peer.send(wire.AppendPing(nil, wire.Ping{Measure: true})) // makes the node measure latencies too
	far := false                                                 // whether the node has told tr.peer that it is far
	// answers advances time by d. The parent responds to each ping after 20 ms, and tr.peer after 20 ms plus more.
	answers := func(d, more int64) {
		for end := tr.now + d; tr.now < end; tr.run(10 * ms) {
			for _, p := range []*peer{tr.parent, tr.peer} {
				for _, ping := range p.recvAll().pings {
					tr.run(20 * ms)
					if p == tr.peer {
						far = ping.Far || far && !ping.Measure
						tr.run(more)
					}
					p.send(wire.AppendPing(nil, wire.Ping{ID: ping.ID}))
				}
			}
		}
	}
	// grafted reports whether the node grafts tr.peer after it advertises a write that it received earlier, and over
	// fewer hops, than the parent.
	grafted := func() bool {
		tr.push(tr.parent, 3)
		tr.run(10 * ms)
		tr.peer.drop()
		tr.peer.send(wire.AppendAdverts(nil, wire.Advert{NodeID: tr.writer.Node, Incarnation: tr.writer.Incarnation, To: tr.seq, Hops: 1, Held: 20e3}))
		tr.run(10 * ms)
		return len(tr.peer.recvAll().grafts) > 0
	}
	answers(6*second, 200*ms)
	if grafted() || !far {
		t.Fatalf("the slow peer was grafted, or was not marked as far (far = %t)", far)
	}
	answers(40*second, 0)
	if !grafted() || far {
		t.Errorf("40 s after it was slow, the peer still counts as far, and is told so: %t", far)
	}
}
