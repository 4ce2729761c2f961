package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// member7 is the origin of the member that nodeThatLostMember has lost.
var member7 = core.Origin{Node: 7, Incarnation: uint64(epoch) + 7}

// refuseAsLeaving advances time by d. The process that h describes refuses each dial to node 7's address because it is leaving.
// The peer "other" keeps its link open, unless it is nil.
func refuseAsLeaving(t *testing.T, w *world, other *peer, d int64, h wire.Hello) {
	t.Helper()
	h.Verdict, h.Refusal = wire.Refused, wire.Leaving
	for end := w.now + d; w.now < end; w.run(100 * ms) {
		for _, dial := range w.takeDials(1) {
			if dial.Addr == addrOf(7) {
				w.answer(t, 1, dial, 7).hello(h)
			}
		}
		if other != nil {
			other.ping()
		}
	}
}

// A member has left without delivering its tombstone, and keeps answering dials.
func TestMemberThatRefusesAsLeavingIsSuspected(t *testing.T) {
	tests := []struct {
		name          string
		isAlone       bool                            // the node has no other peer
		before, after func(*testing.T, *world, *peer) // what happens before the first refusal, and a second later
		want          int                             // expected number of suspicions
	}{
		{name: "after a lost link", want: 1},
		{name: "by its only peer", isAlone: true, want: 1},
		{name: "after its search has ended the probe", isAlone: true, want: 1, before: func(t *testing.T, w *world, _ *peer) {
			w.dialIn(t, 7, 1).hello(wire.Hello{ClusterID: "test", Reason: wire.Probe})
		}},
		{name: "despite a delayed Hello", want: 1, after: func(t *testing.T, w *world, _ *peer) {
			w.dialIn(t, 7, 1).hello(wire.Hello{ClusterID: "test", Reason: wire.Probe})
		}},
		{name: "unless its tombstone arrives", after: func(_ *testing.T, _ *world, q *peer) {
			q.send(frame(tombstone(member7, 2, "node:7", 2, hour), claim(member7, 1, 2)))
		}},
		{name: "unless it has restarted elsewhere", after: func(_ *testing.T, _ *world, q *peer) {
			o := core.Origin{Node: 7, Incarnation: member7.Incarnation + 1}
			q.send(frame(info(o, 1, "node:7", descriptor(7), 2, hour), claim(o, 0, 1)))
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, q := nodeThatLostMember(t)
			if tt.isAlone {
				q.close()
				q = nil
			}
			if tt.before != nil {
				tt.before(t, w, q)
			}
			refuseAsLeaving(t, w, q, second, wire.Hello{ClusterID: "test"})
			if tt.after != nil {
				tt.after(t, w, q)
			}
			refuseAsLeaving(t, w, q, 2*second, wire.Hello{ClusterID: "test"})
			if got := suspicions(w, 1, 7); len(got) != 0 {
				t.Errorf("suspicions %q while the member may be handing over, want none", got)
			}
			refuseAsLeaving(t, w, q, 3*second, wire.Hello{ClusterID: "test"})
			if got := suspicions(w, 1, 7); len(got) != tt.want {
				t.Errorf("suspicions %q, want %d", got, tt.want)
			}
		})
	}
}

// A member that stops in order to restart refuses dials while it waits for relayed calls. It can refute no suspicion in that time.
func TestStoppingMemberIsNotSuspectedEarly(t *testing.T) {
	d := gossippb.NodeDescriptor{NodeId: 7, Address: &gossippb.UnresolvedAddr{Network: "test", Address: "n7"}, Draining: true}
	draining, err := d.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		then func(*testing.T, *world, *peer)
		want int // expected number of suspicions
	}{
		{name: "it keeps running", want: 1, then: func(t *testing.T, w *world, q *peer) {
			refuseAsLeaving(t, w, q, 3*second, wire.Hello{ClusterID: "test"})
		}},
		{name: "it restarts", then: func(t *testing.T, w *world, q *peer) {
			w.dialIn(t, 7, 1).hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Incarnation: member7.Incarnation + 1})
			w.idle(q, 2900*ms)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, q := nodeThatLostMember(t)
			q.send(frame(info(member7, 2, "node:7", string(draining), 2, hour), claim(member7, 1, 2)))
			refuseAsLeaving(t, w, q, 29*second, wire.Hello{ClusterID: "test"})
			if got := suspicions(w, 1, 7); len(got) != 0 {
				t.Errorf("suspicions %q after 29 s, want none", got)
			}
			tt.then(t, w, q)
			if got := suspicions(w, 1, 7); len(got) != tt.want {
				t.Errorf("suspicions %q after 32 s, want %d", got, tt.want)
			}
		})
	}
}
