package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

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
	if run(130*second, 40*ms); len(probes) > all {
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
	// grafted reports whether the node grafts tr.peer after it announces a write that it received earlier, and over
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
		t.Fatalf("the slow peer is told that it is far: %t, want so; or it is grafted instead of a near one", far)
	}
	if answers(40*second, 0); !grafted() || far {
		t.Errorf("40 s after it was slow, the peer still counts as far, and is told so: %t", far)
	}
}
