package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A respondingPeer responds to the pings of a leaving node, and records what the node sends.
type respondingPeer struct {
	*peer
	isStopping bool
	deleted    []string // the keys of the tombstones that it has received
	hasBye     bool
}

// respondFor advances time by d, while the peers respond.
func (w *world) respondFor(d int64, peers ...*respondingPeer) {
	for range d / ms {
		w.run(ms)
		for _, p := range peers {
			for f := p.recv(); f != nil; f = p.recv() {
				for _, in := range f.Infos {
					if in.State == wire.Tombstone {
						p.deleted = append(p.deleted, in.Key())
					}
				}
				p.hasBye = p.hasBye || f.Bye != nil
				if f.Ping != nil && f.Ping.Ask {
					p.send(wire.AppendPing(nil, wire.Ping{ID: f.Ping.ID, Stopping: p.isStopping}))
				}
			}
		}
	}
}

// departureOf returns the frame with which a member that addMembers has added leaves.
func departureOf(w *world, id uint64) []byte {
	o := core.Origin{Node: id, Incarnation: 1}
	return frame(tombstone(o, 2, fmt.Sprint("node:", id), w.now, hour), claim(o, 1, 2))
}

// beginToLeave makes node 1 leave after it has drained, which spares it the wait for other departures.
func beginToLeave(t *testing.T, w *world) {
	t.Helper()
	(&stoppingCluster{world: w}).publishDescriptor(t, 1, true)
	w.nodes[1].replies = nil
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave}})
}

// wantHandover fails the test unless the handover of node 1 has ended with the given result.
func wantHandover(t *testing.T, w *world, unconfirmed bool) {
	t.Helper()
	if got := w.nodes[1].replies; len(got) != 1 || got[0].Unconfirmed != unconfirmed {
		t.Errorf("the replies to OpLeave are %+v, want one with Unconfirmed = %t", got, unconfirmed)
	}
}

// A node that has found a successor may be the last link of a stopping peer that has not.
func TestStoppingPeerIsToldOfDepartures(t *testing.T) {
	w, p := nodeWithManualDials(t)
	successor, stopping := &respondingPeer{peer: p}, &respondingPeer{peer: w.admitted(t, 11, 1, wire.Chord), isStopping: true}
	addMembers(w, p, 2)
	for id := uint64(1001); id <= 1002; id++ {
		stopping.send(wire.AppendPrune(nil, wire.Prune{NodeID: id, Incarnation: 1, Mode: wire.Lazy}))
	}
	stopping.send(wire.AppendPing(nil, wire.Ping{Stopping: true}))
	successor.send(departureOf(w, 1001))
	beginToLeave(t, w)
	w.respondFor(100*ms, successor)
	if successor.hasBye {
		t.Error("the node has closed its source of departures before the stopping peer has confirmed")
	}
	successor.send(departureOf(w, 1002))
	w.respondFor(100*ms, successor, stopping)
	if !slices.Contains(stopping.deleted, "node:1001") || !slices.Contains(stopping.deleted, "node:1002") {
		t.Errorf("the stopping peer has received the deletions of %v, want those of both members", stopping.deleted)
	}
	if !successor.hasBye || !stopping.hasBye {
		t.Errorf("the peers have received a Bye: %t, %t; want both", successor.hasBye, stopping.hasBye)
	}
	wantHandover(t, w, false)
}

// Other nodes of a scale-down may be waiting for the connection slot that this node's search has taken.
func TestDialedSuccessorIsReleasedFirst(t *testing.T) {
	w, p := nodeWithManualDials(t)
	addMembers(w, p, 1)
	for _, d := range w.takeDials(1) {
		w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
	}
	p.send(wire.AppendPing(nil, wire.Ping{Stopping: true}))
	beginToLeave(t, w)
	dials := w.takeDials(1)
	if len(dials) != 1 {
		t.Fatalf("the node has made %d dials, want 1", len(dials))
	}
	successor := &respondingPeer{peer: w.answer(t, 1, dials[0], 1001)}
	successor.hello(wire.Hello{ClusterID: "test", Reason: wire.Heal, Verdict: wire.Admitted, Incarnation: 1})
	w.respondFor(100*ms, successor)
	if !successor.hasBye || len(w.nodes[1].replies) > 0 {
		t.Errorf("the successor has received a Bye: %t, and the replies are %+v; want a Bye while the node waits for its stopping peer",
			successor.hasBye, w.nodes[1].replies)
	}
}

// A member that has exited refuses connections before its departure has arrived.
func TestSearchOutlastsRefusedDials(t *testing.T) {
	for _, hasLeft := range []bool{true, false} {
		w, p := nodeWithManualDials(t)
		stopping := &respondingPeer{peer: p, isStopping: true}
		addMembers(w, p, 1)
		beginToLeave(t, w)
		for range 20 {
			for _, d := range w.takeDials(1) {
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			}
			w.respondFor(10*ms, stopping)
		}
		if hasLeft {
			p.send(departureOf(w, 1001))
		}
		w.respondFor(second, stopping)
		wantHandover(t, w, !hasLeft)
	}
}

// The last hub cannot dial a dial-only member whose hubs have left, but that member is about to dial it.
func TestLastHubWaitsForDialOnlyMember(t *testing.T) {
	for _, dialsIn := range []bool{true, false} {
		w, p := nodeWithPeer(t, func(c *core.Config) { c.MaxDialOnlyPeers = 1 })
		w.describe(1)
		value, err := (&gossippb.NodeDescriptor{NodeId: 20, DialOnly: true}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		o := core.Origin{Node: 20, Incarnation: 1}
		p.send(frame(info(o, 1, "node:20", string(value), 1, 0), claim(o, 0, 1)))
		p.send(wire.AppendPing(nil, wire.Ping{Stopping: true}))
		p.close()
		beginToLeave(t, w)
		w.run(200 * ms)
		if dialsIn {
			member := &respondingPeer{peer: w.dialIn(t, 20, 1)}
			member.hello(wire.Hello{ClusterID: "test", Reason: wire.Heal, DialOnly: true, Incarnation: 1})
			w.respondFor(100*ms, member)
			if !slices.Contains(member.deleted, "node:1") {
				t.Errorf("the member has received the deletions of %v, want that of the hub", member.deleted)
			}
		}
		w.run(second)
		wantHandover(t, w, !dialsIn)
	}
}

// The nodes that leave after this one compete with it for the connection slots of a successor.
func TestDepartureProlongsTheSearch(t *testing.T) {
	w, p := nodeWithManualDials(t)
	stopping := &respondingPeer{peer: p, isStopping: true}
	addMembers(w, p, 2)
	beginToLeave(t, w)
	w.respondFor(600*ms, stopping)
	p.send(departureOf(w, 1001))
	w.respondFor(900*ms, stopping)
	if len(w.nodes[1].replies) > 0 {
		t.Error("the node has given up less than a ping interval after the last departure")
	}
	w.respondFor(200*ms, stopping)
	wantHandover(t, w, true)
}

// A departure prolongs only the search. Once the successor has confirmed, a peer that hangs has half a ping interval (rule H2).
func TestDepartureDoesNotProlongWaitForOtherPeers(t *testing.T) {
	w, p := nodeWithManualDials(t)
	successor, hanging := &respondingPeer{peer: p}, w.admitted(t, 11, 1, wire.Chord)
	addMembers(w, p, 1)
	beginToLeave(t, w)
	w.respondFor(400*ms, successor)
	if len(w.nodes[1].replies) > 0 {
		t.Fatal("the node has waited less than half a ping interval for its other peer")
	}
	hanging.send(departureOf(w, 1001))
	w.respondFor(200*ms, successor)
	wantHandover(t, w, false)
}

// A node that does not leave says no Bye, so it occupies the connection slot of its successor until it exits.
func TestStayingNodeDoesNotHoldDialedSuccessor(t *testing.T) {
	w, p := nodeWithManualDials(t)
	q := w.admitted(t, 11, 1, wire.Chord)
	addMembers(w, p, 2)
	for _, d := range w.takeDials(1) {
		w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
	}
	q.send(wire.AppendPrune(nil, wire.Prune{NodeID: 1002, Incarnation: 1, Mode: wire.Lazy}))
	source, uninformed := &respondingPeer{peer: p, isStopping: true}, &respondingPeer{peer: q, isStopping: true}
	w.nodes[1].replies = nil
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave, Stays: true}})
	w.respondFor(20*ms, source, uninformed)
	p.send(departureOf(w, 1002))
	for _, d := range w.takeDials(1) {
		if d.Addr == addrOf(1001) {
			successor := &respondingPeer{peer: w.answer(t, 1, d, 1001)}
			successor.hello(wire.Hello{ClusterID: "test", Reason: wire.Heal, Verdict: wire.Admitted, Incarnation: 1})
			w.respondFor(100*ms, successor)
		}
	}
	wantHandover(t, w, false)
}
