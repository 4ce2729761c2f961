package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A movedNode is a fixture in which node 7 changes its address. Node 1 starts out with the descriptor of the
// earlier incarnation, at address n7, which it received from the scripted peer p.
type movedNode struct {
	*world
	t              *testing.T
	p              *peer
	earlier, later core.Origin
	stamp          int64 // timestamp of the latest descriptor
}

func newMovedNode(t *testing.T) *movedNode {
	w, p := nodeWithManualDials(t)
	m := &movedNode{w, t, p, core.Origin{Node: 7, Incarnation: 5}, core.Origin{Node: 7, Incarnation: 9}, 0}
	m.describe(m.earlier, 1, 7)
	w.run(500 * ms)
	return m
}

// describe makes the peer send a descriptor for node 7 that advertises addrOf(at).
func (m *movedNode) describe(o core.Origin, seq, at uint64) {
	m.t.Helper()
	m.stamp++
	value := descriptorAt(m.t, 7, addrOf(at))
	m.p.send(frame(info(o, seq, "node:7", value, m.stamp, hour), claim(o, seq-1, seq)))
}

// suspect makes the peer send a suspicion of the latest descriptor.
func (m *movedNode) suspect() {
	o := core.Origin{Node: 10, Incarnation: m.p.inc}
	key := fmt.Sprint("suspect:7:", epoch+m.stamp)
	m.p.send(frame(info(o, 1, key, fmt.Sprint(5*second), 1, hour), claim(o, 0, 1)))
}

// claimID makes the peer send the earlier incarnation's ID claim.
func (m *movedNode) claimID() {
	m.t.Helper()
	value := fmt.Sprintf("5 5 %d test n7", m.later.Incarnation)
	m.p.send(frame(info(m.earlier, 2, "duplicate:7", value, 1, hour), claim(m.earlier, 1, 2)))
}

// wantShown fails the test unless the application sees node 7 at the address want. An empty want means that node 7
// must be absent.
func (m *movedNode) wantShown(when, want string) {
	m.t.Helper()
	got := ""
	for _, c := range m.nodes[1].changes {
		if c.Record.Key() != "node:7" || c.Kind == core.Unchanged {
			continue
		}
		d := new(gossippb.NodeDescriptor)
		if err := d.UnmarshalVT([]byte(c.Record.Value())); err != nil {
			m.t.Fatal(err)
		}
		got = d.GetAddress().GetAddress()
	}
	if got != want {
		m.t.Errorf("%s, readers see node 7 at %q, want %q", when, got, want)
	}
}

// A node restarts at another address. The change must take effect after one ping interval, however often the new
// process publishes its descriptor.
func TestNewAddressTakesEffectAfterPingInterval(t *testing.T) {
	m := newMovedNode(t)
	m.describe(m.later, 1, 70)
	m.wantShown("immediately", "n7")
	m.run(600 * ms)
	m.describe(m.later, 2, 70)
	m.run(400*ms - 1)
	m.wantShown("before a ping interval is over", "n7")
	m.run(1)
	m.wantShown("after a ping interval", "n70")
	m.wantValid(t)
}

// The earlier process is still running, and republishes its descriptor, possibly after an ID claim. The duplicate's
// address must never be reported or dialed.
func TestAddressOfDuplicateNeverTakesEffect(t *testing.T) {
	for _, claims := range []bool{false, true} {
		m := newMovedNode(t)
		m.describe(m.later, 1, 70)
		m.run(900 * ms)
		if claims {
			m.claimID()
			m.run(900 * ms)
		}
		before := len(m.nodes[1].changes)
		m.describe(m.earlier, 3, 7)
		if c := m.nodes[1].changes[before:]; len(c) != 1 || c[0].Kind != core.Refreshed {
			t.Errorf("claims %t: the changes are %+v, want a refreshed descriptor", claims, c)
		}
		m.run(2 * second)
		for _, c := range m.nodes[1].changes {
			if c.Kind == core.Updated {
				t.Errorf("claims %t: readers see %s", claims, show(c.Record))
			}
		}
		if dialsTo(m.world, 1, 70) > 0 {
			t.Errorf("claims %t: node 1 has dialed the refused process", claims)
		}
	}
}

// The earlier process publishes an ID claim and then falls silent. The new address must be delayed by only one more
// ping interval.
func TestClaimDelaysNewAddressOnce(t *testing.T) {
	m := newMovedNode(t)
	m.describe(m.later, 1, 70)
	m.run(900 * ms)
	m.claimID()
	m.run(1000 * ms)
	m.wantShown("after a claim", "n7")
	m.run(100 * ms)
	m.wantShown("a ping interval later", "n70")
}

// A delayed descriptor arrives again over fewer hops. That must not make it visible early.
func TestShorterPathDoesNotRevealNewAddress(t *testing.T) {
	m := newMovedNode(t)
	value := descriptorAt(t, 7, addrOf(70))
	for _, hops := range []uint32{3, 1} {
		in := infoForKey(m.later, 1, value, 9, hour, 0)
		in.Hops = hops
		m.p.send(frame(anyInfo("node:7", in), claim(m.later, 0, 1)))
		m.wantShown(fmt.Sprint("over ", hops, " hops"), "n7")
	}
}

// A supervisor keeps restarting a duplicate before the original process has responded. Each restart must reset the
// delay.
func TestEachNewProcessWaitsForPingInterval(t *testing.T) {
	m := newMovedNode(t)
	for range 5 {
		m.later.Incarnation++
		m.describe(m.later, 1, 70)
		m.run(900 * ms)
	}
	m.wantShown("after five starts", "n7")
	m.run(100 * ms)
	m.wantShown("a ping interval after the last one", "n70")
}

// A new address must take effect immediately if the earlier process is known to be gone.
func TestNewAddressOfLostNodeTakesEffectImmediately(t *testing.T) {
	m := newMovedNode(t)
	m.suspect()
	m.describe(m.later, 1, 70)
	m.wantShown("where the earlier process is suspected", "n70")

	m = newMovedNode(t)
	m.describe(m.later, 1, 70)
	i := slices.IndexFunc(m.nodes[1].dials, func(d core.Dial) bool { return d.Addr == addrOf(7) })
	if i < 0 {
		t.Fatalf("node 1 dials %+v, want n7", m.nodes[1].dials)
	}
	m.do(1, core.Input{Kind: core.InDialFailed, Dial: m.nodes[1].dials[i].ID})
	m.wantShown("where nobody answers at the earlier address", "n70")
	m.run(900 * ms)
	if s := suspicions(m.world, 1, 7); len(s) > 0 {
		t.Errorf("node 1 suspects the new process: %q", s)
	}

	m = newMovedNode(t)
	m.describe(m.later, 1, 70)
	m.p.send(frame(tombstone(m.later, 2, "node:7", 9, hour), claim(m.later, 1, 2)))
	m.wantShown("where the descriptor is deleted", "")
	m.run(2 * second)
	m.wantShown("after a deletion", "")
}

// A dial to the earlier process fails after the new process is known. The node must not suspect the new process
// because of it.
func TestFailedDialOfEarlierProcessIsNotSuspicion(t *testing.T) {
	for _, at := range []uint64{7, 70} {
		m := newMovedNode(t)
		m.suspect()
		m.describe(m.later, 1, at)
		i := slices.IndexFunc(m.nodes[1].dials, func(d core.Dial) bool { return d.Addr == addrOf(7) })
		m.do(1, core.Input{Kind: core.InDialFailed, Dial: m.nodes[1].dials[i].ID})
		m.run(900 * ms)
		if s := suspicions(m.world, 1, 7); len(s) != 1 {
			t.Errorf("the new process is at n%d, and node 1 holds suspicions %q, want that of the earlier one", at, s)
		}
	}
}

// The link to a restarted node breaks while its address change is pending. Node 1 must try both addresses before
// suspecting it.
func TestRestartedNodeIsProbedAtBothAddresses(t *testing.T) {
	m := newMovedNode(t)
	q := m.admitted(t, 7, 1, wire.Chord)
	m.later.Incarnation = q.inc
	m.describe(m.later, 1, 70)
	q.close()
	for _, at := range []uint64{7, 70} {
		m.run(900 * ms)
		dials := m.takeDials(1)
		if s := suspicions(m.world, 1, 7); len(dials) != 1 || dials[0].Addr != addrOf(at) || len(s) > 0 {
			t.Fatalf("node 1 dials %+v and holds suspicions %q, want a dial of n%d and no suspicion", dials, s, at)
		}
		m.do(1, core.Input{Kind: core.InDialFailed, Dial: dials[0].ID})
	}
	m.run(second)
	if s := suspicions(m.world, 1, 7); len(s) != 1 {
		t.Errorf("node 1 holds suspicions %q, want one", s)
	}
}

// A node takes over the ID of a node that is gone. Its own address must take effect immediately.
func TestOwnAddressTakesEffectImmediately(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Node = 0 })
	m := &movedNode{world: w, t: t, p: p}
	m.describe(core.Origin{Node: 7, Incarnation: 5}, 1, 7)
	own := descriptorAt(t, 7, addrOf(1))
	w.command(1, core.Command{Op: core.OpDescriptor, Node: 7, Key: "node:7", Value: own})
	m.wantShown("immediately", "n1")
}

// A peer invents many members that change their addresses. The node must delay at most 1,000 of the changes.
func TestDelayedAddressesAreLimited(t *testing.T) {
	w, p := nodeWithManualDials(t)
	const n = 1100
	for inc := range uint64(2) {
		for id := uint64(100); id < 100+n; id++ {
			o := core.Origin{Node: id, Incarnation: inc + 1}
			value := descriptorAt(t, id, addrOf(id+inc*n))
			p.send(frame(info(o, 1, fmt.Sprint("node:", id), value, int64(inc+1), hour), claim(o, 0, 1)))
		}
	}
	delayed := 0
	for _, c := range w.nodes[1].changes {
		if c.Kind == core.Unchanged {
			delayed++
		}
	}
	if delayed != 1000 {
		t.Errorf("%d addresses are delayed, want 1000", delayed)
	}
}
