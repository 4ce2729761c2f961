package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Another node, or an earlier incarnation, has overwritten this node's descriptor with a later timestamp. The node
// must publish its own again, at most once per ping interval.
func TestOwnDescriptorReplacesOthers(t *testing.T) {
	earlier := func(p *peer) core.Origin { return core.Origin{Node: 1, Incarnation: 100} }
	other := func(p *peer) core.Origin { return core.Origin{Node: 7, Incarnation: p.inc} }
	tests := []struct {
		name    string
		origin  func(*peer) core.Origin
		deleted bool
	}{
		{name: "an earlier incarnation", origin: earlier},
		{name: "another node", origin: other},
		{name: "another node deletes it", origin: other, deleted: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			w.describe(1)
			p := w.admitted(t, 7, 1, wire.Chord)
			o := tt.origin(p)
			own := func() *core.Record { return w.nodes[1].core.Record("node:1") }
			write := func(seq uint64) int64 {
				stamp := hour + int64(seq)*second
				if tt.deleted {
					p.send(frame(tombstone(o, seq, "node:1", stamp, hour), claim(o, seq-1, seq)))
				} else {
					p.send(frame(info(o, seq, "node:1", descriptor(1), stamp, hour), claim(o, seq-1, seq)))
				}
				return epoch + stamp
			}
			for seq := range uint64(3) {
				w.idle(p, 2*second)
				stamp := write(seq + 1)
				if r := own(); r.Node != 1 || r.Incarnation != w.nodes[1].core.Incarnation() || r.State != wire.Live || r.Stamp().Wall <= stamp {
					t.Fatalf("the node holds %s of incarnation %d, want its own, timestamped later", show(r), r.Incarnation)
				}
			}
			// A suspicion of the overwritten descriptor is obsolete, and needs no refutation.
			p.send(frame(info(other(p), 10, fmt.Sprint("suspect:1:", epoch+hour+3*second), fmt.Sprint(5*second), 2*second, hour)))
			if n := countEventsOf(w, 1, core.Refuting, 7); n != 0 {
				t.Errorf("%d refutations, want none", n)
			}
			written := w.nodes[1].core.Marks()[w.origin(1)]
			for seq := range uint64(20) {
				w.idle(p, 100*ms)
				write(seq + 5)
			}
			if n := w.nodes[1].core.Marks()[w.origin(1)] - written; n < 1 || n > 3 {
				t.Errorf("the node wrote its descriptor %d times within two seconds, want 1 to 3", n)
			}
			w.idle(p, 2*second)
			if r := own(); r.Node != 1 || r.Incarnation != w.nodes[1].core.Incarnation() {
				t.Errorf("in the end the node holds %s, want its own descriptor", show(r))
			}
		})
	}
}

// A node acquires an ID whose earlier incarnation is still a member. It must not dial that member's address.
func TestNodeWithLateIDDoesNotDialItself(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Node = 0 })
	w.manualDials = true
	w.start(1)
	p := w.admitted(t, 7, 1, wire.Chord)
	o := core.Origin{Node: 7, Incarnation: p.inc}
	old := core.Origin{Node: 5, Incarnation: 100}
	p.send(frame(
		info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1),
		info(old, 1, "node:5", descriptor(5), 1, hour), claim(old, 0, 1)))
	w.command(1, core.Command{Op: core.OpDescriptor, Node: 5, Key: "node:5", Value: descriptor(5)})
	w.idle(p, 20*second)
	if n := dialsTo(w, 1, 5); n != 0 {
		t.Errorf("%d dials to where its earlier incarnation was, want none", n)
	}
}

// A node must refresh its descriptor every hour, with a TTL of two hours. Above 7,200 nodes the interval grows, so
// that the cluster makes at most two refreshes per second.
func TestD20DescriptorIsRefreshed(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.describe(1)
	for i := range uint64(3) {
		r := w.nodes[1].core.Record("node:1")
		if r.Born != w.now || r.TTL() != 2*hour {
			t.Errorf("after %d h the node holds %s with ttl %d s, want a new write with a TTL of 2 h", i, show(r), r.TTL()/second)
		}
		w.now += hour
		w.do(1, core.Input{Kind: core.InDeadline})
	}
	for n, want := range map[int]int64{1: hour, 7200: hour, 7202: 3601 * second, 72_000: 10 * hour} {
		if got := core.DescriptorPeriod(n); got != want {
			t.Errorf("of %d nodes each writes its own all %d s, want %d", n, got/second, want/second)
		}
	}
}

// A node without an ID joins, receives and forwards entries, but must not publish anything or dial members. Once it
// has an ID, it must tell its peers and become a regular member.
func TestD23NodeWithoutIDPublishesNothing(t *testing.T) {
	w := newWorld(3, func(c *core.Config) {
		if c.Node == 2 {
			c.Node = 0
			c.OwnInfos = []core.OwnInfo{{Key: "kept", Value: "by 2", TTL: hour}}
		}
	})
	w.manualDials = true
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.nodes[3].seeds = []wire.Addr{addrOf(2)}
	w.nodes[2].cfg.Addr, w.nodes[3].cfg.Addr = addrOf(2), addrOf(3)
	w.start(1, 2)
	w.describe(1)
	w.connect(2, w.nodes[2].dials[0])
	w.drain()
	if f, err := decode(w.wire(2, 1).out[0]); err != nil || f.NodeID != 0 || !f.Hello.Leaf {
		t.Errorf("sends the Hello %+v, want a leaf without an ID", f)
	}
	w.settle()
	w.start(3)
	w.connect(3, w.nodes[3].dials[0])
	w.drain()
	w.settle()
	w.add(1, "k", "v", 0)
	w.run(second)
	for i := 2; i <= 3; i++ {
		if live(w.nodes[i].core.Record("k")) == nil || live(w.nodes[i].core.Record("node:1")) == nil {
			t.Errorf("node %d is missing the entries of node 1", i)
		}
	}
	if err := w.add(2, "mine", "v", 0); err != core.NoNodeID {
		t.Errorf("a write without an ID returns %d, want %d", err, core.NoNodeID)
	}
	if r := w.nodes[2].core.Record("kept"); r != nil {
		t.Errorf("the node without an ID wrote %s, want nothing", show(r))
	}
	p, member := w.admitted(t, 10, 1, wire.Chord), core.Origin{Node: 30, Incarnation: 100}
	p.send(firstDescriptor(member))
	w.run(5 * second)
	if live(w.nodes[2].core.Record("node:30")) == nil {
		t.Error("the node without an ID does not get the descriptor of node 30")
	}
	if n := len(w.nodes[2].dials); n != 1 {
		t.Errorf("the node without an ID dials %+v, want only its seed", w.nodes[2].dials)
	}
	w.describe(2)
	var declared []wire.Origin
	for _, b := range w.wire(2, 1).out {
		f, err := decode(b)
		if err != nil {
			t.Fatal(err)
		}
		declared = append(declared, f.Origins...)
	}
	if len(declared) == 0 || declared[0].NodeID != 2 || declared[0].Sponsor != 1 {
		t.Errorf("once it has its ID, the node declares %+v, want node 2 with contact node 1", declared)
	}
	w.settle()
	for _, l := range w.nodes[1].core.Links()[:1] {
		if l.Node != 2 || l.Incarnation != w.nodes[2].core.Incarnation() || !l.Admitted {
			t.Errorf("node 1 lists the link as %+v, want one to node 2", l)
		}
	}
	w.run(second)
	for i := 1; i <= 3; i++ {
		if live(w.nodes[i].core.Record("node:2")) == nil || live(w.nodes[i].core.Record("kept")) == nil {
			t.Errorf("node %d is missing the descriptor of node 2 or its configured own entry", i)
		}
	}
	if err := w.command(2, core.Command{Op: core.OpDescriptor, Node: 7, Key: "node:7"}); err != core.NodeIDSet {
		t.Errorf("a second ID is answered %d, want %d", err, core.NodeIDSet)
	}
	w.wantValid(t)
}

func TestMovedMemberIsDialedAtNewAddress(t *testing.T) {
	moved := wire.Addr{Network: "test", Address: "elsewhere"}
	value, err := (&gossippb.NodeDescriptor{
		NodeId: 2, Address: &gossippb.UnresolvedAddr{Network: moved.Network, Address: moved.Address},
	}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	w := linkedPair(nil)
	w.run(5 * second)
	w.manualDials = true
	w.nodes[1].seeds = nil
	w.command(1, core.Command{Op: core.OpResolvers})
	w.command(2, core.Command{Op: core.OpDescriptor, Node: 2, Key: "node:2", Value: string(value)})
	w.run(second)
	before := len(w.nodes[1].dials)
	w.sever(1, 2)
	w.run(5 * second)
	dialed := w.nodes[1].dials[before:]
	if len(dialed) == 0 || slices.ContainsFunc(dialed, func(d core.Dial) bool { return d.Addr != moved }) {
		t.Errorf("node 1 dials %+v, want only the new address of node 2", dialed)
	}
}

// A new node starts at the address of another member. The other nodes must not keep reconnecting to that address in
// search of the old member.
func TestReusedAddressDoesNotChurnLinks(t *testing.T) {
	for _, tt := range []struct {
		name  string
		nodes int
		lost  bool // whether the old member has crashed before the new node starts
	}{{"of 2, under a new ID", 2, true}, {"of 6, under a new ID", 6, true}, {"both alive", 11, false}} {
		t.Run(tt.name, func(t *testing.T) {
			last := tt.nodes + 1
			w := newWorld(last, func(c *core.Config) {
				if c.Node == uint64(last) {
					c.Addr = addrOf(2)
				}
			})
			start := func(i int) {
				w.nodes[i].seeds = []wire.Addr{addrOf(1)}
				w.start(i)
				value := descriptorAt(t, uint64(i), w.nodes[i].cfg.Addr)
				w.command(i, core.Command{Op: core.OpDescriptor, Node: uint64(i), Key: "node:" + strconv.Itoa(i), Value: value})
			}
			for i := 1; i <= tt.nodes; i++ {
				start(i)
			}
			w.run(5 * second)
			if tt.lost {
				w.crash(2)
				w.run(5 * second)
			}
			start(last)
			w.run(10 * second)
			links := func() (n int) {
				for i := 1; i <= last; i++ {
					n += w.countEvents(i, core.LinkUp)
				}
				return n
			}
			before := links()
			w.run(3 * second)
			if links() > before+4 { // allow for two new random links, counted at both ends
				t.Errorf("%d links come up within three seconds, as counted at both ends, want 4 at most", links()-before)
			}
			if len(w.nodes[last].core.Links()) == 0 {
				t.Error("the new node has no link")
			}
		})
	}
}

// Two members that are adjacent on the ring are lost, and the first one's address now belongs to another node. The
// second must still be redialed at the usual rate.
func TestLostMemberAfterReplacedMemberIsRedialed(t *testing.T) {
	w, p := nodeWithManualDials(t)
	var ids []uint64 // sorted by ring position
	for id := uint64(20); id < 80; id++ {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(core.RingPos(a), core.RingPos(b)) })
	replaced, lost := ids[30], ids[31]
	seq := uint64(0)
	say := func(key, value string) {
		o := core.Origin{Node: p.id, Incarnation: p.inc}
		seq++
		p.send(frame(info(o, seq, key, value, 1, 0), claim(o, seq-1, seq)))
	}
	say("node:10", descriptorAt(t, p.id, addrOf(replaced)))
	for _, id := range ids {
		o := core.Origin{Node: id, Incarnation: 100}
		p.send(firstDescriptor(o))
	}
	say(fmt.Sprintf("suspect:%d:%d", replaced, epoch+1), "1")
	say(fmt.Sprintf("suspect:%d:%d", lost, epoch+1), "1")
	greeted := 0
	for end := w.now + 100*second; w.now < end; w.idle(p, 100*ms) {
		dials := w.nodes[1].dials
		w.nodes[1].dials = nil
		for _, d := range dials {
			if d.Addr == addrOf(lost) {
				greeted++
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			} else { // every other member is at capacity
				w.answer(t, 1, d, 0).hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
			}
		}
	}
	if greeted < 15 { // about one dial every five seconds
		t.Errorf("the lost member is dialed %d times within 100 s, want 15 at least", greeted)
	}
}

// Thousands of nodes have restarted under new IDs at their old addresses. Choosing a lost member to redial must not
// take much longer than if the addresses had changed too.
func TestManyReplacedMembersCostLittle(t *testing.T) {
	nodes := shortrun.Size[uint64](2000, 500)
	cost := func(moved uint64) time.Duration {
		w, p := nodeWithManualDials(t)
		var parts []part
		add := func(node uint64, key, value string) {
			o := core.Origin{Node: node, Incarnation: 100}
			parts = append(parts, info(o, 1, key, value, 1, 0), claim(o, 0, 1))
		}
		for id := uint64(1e4); id < 1e4+nodes; id++ {
			add(id, fmt.Sprint("node:", id), descriptor(id))
			add(id+1e4, fmt.Sprint("node:", id+1e4), descriptorAt(t, id+1e4, addrOf(id+moved)))
			add(id+2e4, fmt.Sprintf("suspect:%d:%d", id, epoch+1), "1")
		}
		p.send(frame(parts...))
		start := time.Now()
		w.idle(p, 50*second)
		return time.Since(start)
	}
	atMostTenfold(t, "50 s with reused addresses", func() time.Duration { return cost(0) },
		"with new ones", func() time.Duration { return cost(1e4) })
}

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
func TestIDClaimDelaysNewAddressOnce(t *testing.T) {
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
