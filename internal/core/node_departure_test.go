package core_test

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A leaving node must delete its descriptor, wait for each peer to acknowledge the deletion or disconnect, send a
// Bye, and report how many peers acknowledged.
func TestLeavingNodeWaitsForPeers(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	p, q, r := w.admitted(t, 10, 1, wire.Chord), w.admitted(t, 11, 1, wire.Chord), w.admitted(t, 12, 1, wire.Chord)
	w.run(second)
	for _, x := range []*peer{p, q, r} {
		x.drop()
	}
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 5, Op: core.OpLeave}})
	n := &w.nodes[1]
	answer := func(x *peer) {
		for f := x.recv(); f != nil; f = x.recv() {
			for _, in := range f.Infos {
				if in.Key() == "node:1" && in.State == wire.Tombstone && f.Ping != nil && f.Ping.Ask {
					x.send(wire.AppendPing(nil, wire.Ping{ID: f.Ping.ID}))
					return
				}
			}
		}
		t.Errorf("peer %d gets no tombstone with a ping request", x.id)
	}
	replied := func() *core.Reply {
		for i := range n.replies {
			if n.replies[i].N == 5 {
				return &n.replies[i]
			}
		}
		return nil
	}
	answer(p)
	w.run(10 * ms)
	confirmAgain(t, p) // the first peer is the successor
	w.run(10 * ms)
	if f := p.recv(); f == nil || f.Bye == nil || f.Bye.Reason != wire.Leaving {
		t.Errorf("the peer that has answered gets %+v, want a Bye", f)
	}
	answer(q)
	if got := replied(); got != nil {
		t.Errorf("done, with %+v, before the last peer has answered", got)
	}
	r.close()
	if got := replied(); got == nil || got.Peers != 2 || got.Err != core.OK {
		t.Errorf("the command returns %+v, want 2 peers", got)
	}
	if err := w.add(1, "k", "v", 0); err != core.Left {
		t.Errorf("a write after that returns %d, want %d", err, core.Left)
	}
	s := w.dialIn(t, 13, 1)
	s.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	if h := s.recv().Hello; h.Refusal != wire.Leaving {
		t.Errorf("a peer that dials is answered %+v", h)
	}
	w.run(5 * second)
	if len(n.dials) != 0 || p.up() || q.up() {
		t.Errorf("after it has left, the node dials %+v, and its links are up: %t, %t; want none", n.dials, p.up(), q.up())
	}
	w = newWorld(1, nil)
	w.start(1)
	w.describe(1)
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 6, Op: core.OpLeave}})
	if rs := w.nodes[1].replies; rs[len(rs)-1].N != 6 || rs[len(rs)-1].Peers != 0 {
		t.Errorf("a node without peers leaves with replies %+v, want 0 peers", rs)
	}
}

// The address of a peer that has left is not probed as if the peer had failed. It is dialed again only as a seed, with
// backoff, because a successor may listen there.
func TestPeerThatLeftIsDialedWithBackoff(t *testing.T) {
	w := linkedPair(nil)
	w.do(2, core.Input{Kind: core.InCommand, Command: &core.Command{N: 5, Op: core.OpLeave}})
	w.settle()
	if rs := w.nodes[2].replies; rs[len(rs)-1].N != 5 || rs[len(rs)-1].Peers != 1 {
		t.Errorf("node 2 leaves with replies %+v, want 1 peer", rs)
	}
	if live(w.nodes[1].core.Record("node:2")) != nil {
		t.Error("node 1 still holds the descriptor of node 2")
	}
	n := len(w.nodes[1].dials)
	w.run(300 * ms)
	if got := len(w.nodes[1].dials) - n; got != 0 {
		t.Errorf("node 1 dials %d times within 300 ms of the Bye, want 0", got)
	}
	w.run(7 * second)
	if got := len(w.nodes[1].dials) - n; got < 1 || got > 4 {
		t.Errorf("node 1 dials %d times within 7 s of the Bye, want 1 to 4", got)
	}
}

// A node drains while its peer is due only an advert of an entry. The node must push the entry, and finish
// only when the peer responds to the ping that follows it.
func TestDrainSendsAdvertisedEntry(t *testing.T) {
	w, p := nodeWithManualDials(t)
	w.run(second)
	self := core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation()}
	p.send(wire.AppendPrune(nil, wire.Prune{NodeID: 1, Incarnation: self.Incarnation, Mode: wire.Lazy}))
	p.drop()
	w.command(1, core.Command{Op: core.OpAdd, Key: "k", Value: "v"})
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 77, Op: core.OpDrain}})
	w.run(20 * ms)
	sent, ping := false, uint64(0)
	for f := p.recv(); f != nil; f = p.recv() {
		for _, in := range f.Infos {
			sent = sent || in.Key() == "k"
		}
		if f.Ping != nil && f.Ping.Ask {
			ping = f.Ping.ID
			if !sent {
				t.Error("the ping is sent before the entry")
			}
		}
	}
	if !sent || ping == 0 {
		t.Fatalf("entry sent: %t, ID of the ping request: %d; want both", sent, ping)
	}
	ended := func() bool {
		for _, r := range w.nodes[1].replies {
			if r.N == 77 {
				return true
			}
		}
		return false
	}
	if ended() {
		t.Error("the drain finished before the peer responded")
	}
	p.send(wire.AppendPing(nil, wire.Ping{ID: ping}))
	if !ended() {
		t.Error("the drain did not finish after the peer responded")
	}
}

// confirmAgain responds to the next ping request that p gets.
func confirmAgain(t *testing.T, p *peer) {
	t.Helper()
	for f := p.recv(); f != nil; f = p.recv() {
		if f.Ping != nil && f.Ping.Ask {
			p.send(wire.AppendPing(nil, wire.Ping{ID: f.Ping.ID}))
			return
		}
	}
	t.Fatalf("peer %d gets no ping request", p.id)
}

// A node leaves just after a peer that sent its last write only to this node. The remaining peer must receive that
// write before the node asks for its acknowledgment.
func TestLeavingNodeForwardsOthersWrites(t *testing.T) {
	w, p := nodeWithManualDials(t)
	q := w.admitted(t, 11, 1, wire.Chord)
	o := core.Origin{Node: 11, Incarnation: q.inc}
	q.send(frame(agedInfo(o, 1, "before", 0, 0), claim(o, 0, 1)))
	p.send(wire.AppendPrune(nil, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: wire.Lazy}))
	w.run(second)
	q.send(frame(agedInfo(o, 2, "k", 0, 0), claim(o, 1, 2)))
	q.close()
	p.drop()
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 5, Op: core.OpLeave}})
	w.run(20 * ms)
	confirmAgain(t, p) // the node first asks what the peer has
	w.run(20 * ms)
	for {
		f := p.recv()
		if f == nil {
			t.Fatal("the peer gets no ping request")
		}
		for _, in := range f.Infos {
			if in.Key() == "k" {
				return
			}
		}
		if f.Ping != nil && f.Ping.Ask {
			t.Fatal("the peer gets the ping request before it gets the last entry of the other node")
		}
	}
}

// If the node is sending the fragments of its last frame when it begins to drain, it must ask for confirmation after
// them, and not with its next heartbeat.
func TestDrainBeginsDuringFragments(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	p.close()
	q := w.dialIn(t, 11, 1)
	q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: wire.AllCaps})
	w.add(1, "first", "v", 0)
	q.send(frame(graft(core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation()}, 0)))
	w.run(500 * ms)
	q.drop()
	w.slowSends = true
	w.add(1, "large", strings.Repeat("v", 20_000), 0)
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 77, Op: core.OpDrain}})
	sent := false
	for range 10 {
		w.run(10 * ms)
		switch f := q.recv(); {
		case f == nil:
		case f.Reassembled:
			sent = true
		case f.Ping != nil && f.Ping.Ask && sent:
			return
		}
	}
	t.Errorf("entry sent: %t; want it, followed by a request for confirmation", sent)
}
