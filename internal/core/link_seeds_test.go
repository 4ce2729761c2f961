package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// answerProbe responds to a dial as node id, and fails the test unless the dial is a probe.
func (w *world) answerProbe(t *testing.T, from int, d core.Dial, id uint64) {
	t.Helper()
	p := w.answer(t, from, d, id)
	if f := p.recv(); f == nil || f.Hello == nil || f.Hello.Reason != wire.Probe {
		t.Fatalf("node %d dials %s with %+v, want a probe", from, d.Addr.Address, f)
	}
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Probe, Verdict: wire.Refused, Refusal: wire.Busy})
	p.close()
}

// behindBalancer returns a node whose only seed is a load balancer, the peer (node 20) that it has joined through
// the balancer, and the balancer's address.
func behindBalancer(t *testing.T, set func(*core.Config)) (w *world, p *peer, one wire.Addr) {
	t.Helper()
	one = wire.Addr{Network: "test", Address: "balancer"}
	w = newWorld(1, set)
	w.manualDials = true
	n := &w.nodes[1]
	n.seeds = []wire.Addr{one}
	w.start(1)
	w.describe(1)
	p = w.answer(t, 1, n.dials[0], 20)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	o := core.Origin{Node: 20, Incarnation: p.inc}
	p.send(firstDescriptor(o))
	n.dials = nil
	return w, p, one
}

// When a member moves away from a seed address, the node must resume dialing that address.
func TestSeedOfMovedMemberIsProbed(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	n := &w.nodes[1]
	n.seeds = []wire.Addr{addrOf(10)}
	w.start(1)
	w.describe(1)
	p := w.answer(t, 1, n.dials[0], 10)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	n.dials, n.seeds = nil, []wire.Addr{addrOf(10), addrOf(20)} // the node has joined, so further dials to seeds are probes
	w.command(1, core.Command{Op: core.OpResolvers, Resolvers: 1})
	o := core.Origin{Node: 20, Incarnation: 100}
	moved := func(seq uint64, addr string) {
		d := gossippb.NodeDescriptor{NodeId: 20, Address: &gossippb.UnresolvedAddr{Network: "test", Address: addr}}
		b, err := d.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		p.send(claim(o, seq-1, seq)(info(o, seq, "node:20", string(b), int64(seq), 0)(nil)))
	}
	dials := func() (at20 int) { // fails all dials, and counts those to the seed
		for range 20 {
			w.run(second)
			p.send(frame(wire.AppendMarksEnd))
			for _, d := range n.dials {
				if d.Addr == addrOf(20) {
					at20++
				}
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			}
			n.dials = nil
		}
		return at20
	}
	moved(1, "n20")
	if dials() == 0 {
		t.Error("the member is not dialed")
	}
	moved(2, "elsewhere")
	if dials() == 0 {
		t.Error("the seed where a member was is not probed")
	}
	if !p.up() {
		t.Error("the only link has closed")
	}
}

// While the resolver returns no addresses, the node must keep polling it, even if a unary caller is connected.
func TestResolverIsPolledUntilItReturnsSeeds(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Resolvers = 1 })
	w.start(1)
	w.describe(1)
	caller := w.client(t, 50)
	caller.call(1)
	before := w.nodes[1].resolves
	for end := w.now + 10*second; w.now < end; {
		p := caller.ask(1) // keep one request pending at all times
		for p.bytes() == nil {
			w.run(10 * ms)
		}
		p.close()
	}
	if got := w.nodes[1].resolves - before; got < 7 || got > 14 {
		t.Errorf("the resolver is queried %d times within ten seconds, want 7 to 14", got)
	}
}

// A member was reached through a seed address that differs from its advertised one. Once the member is lost, the
// node must dial the seed, because a replacement there may not know any other node.
func TestSeedOfLostMemberIsProbed(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	n, seed := &w.nodes[1], wire.Addr{Network: "test", Address: "seed"}
	n.seeds = []wire.Addr{seed}
	w.start(1)
	w.describe(1)
	p := w.answer(t, 1, n.dials[0], 20)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	o := core.Origin{Node: p.id, Incarnation: p.inc}
	p.send(firstDescriptor(o))
	q := w.admitted(t, 10, 1, wire.Join)
	w.idle(q, second)
	late := core.Origin{Node: q.id, Incarnation: q.inc} // makes the cluster stable, so that the node does not rejoin
	q.send(firstDescriptor(late))
	n.dials = n.dials[1:]
	atSeed := func() (dials int) { // fails all dials, and counts those to the seed
		for range 20 {
			w.idle(q, second)
			if p.up() {
				p.send(frame(wire.AppendMarksEnd))
			}
			for _, d := range n.dials {
				if d.Addr == seed {
					dials++
				}
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			}
			n.dials = nil
		}
		return dials
	}
	before := atSeed()
	p.close()
	atSeed()
	if _, lost := n.core.Member(20); !lost {
		t.Error("the member is not lost")
	}
	if got := atSeed(); before > 6 || got == 0 {
		t.Errorf("%d dials to the seed while the member runs, and %d when it is lost; want 6 at most, and some", before, got)
	}
}

// The node is linked to a seed that has no ID and advertises a different address. While that link is open, the node
// must only probe the seed, and not link to it again.
func TestLinkedSeedIsOnlyProbed(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	n, seed := &w.nodes[1], wire.Addr{Network: "test", Address: "seed"}
	n.seeds = []wire.Addr{seed}
	w.start(1)
	w.describe(1)
	p := w.answer(t, 1, n.dials[0], 0)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	o := core.Origin{Node: 30, Incarnation: 100}
	p.send(firstDescriptor(o))
	n.dials = nil
	probes := 0
	for range 20 {
		w.idle(p, second)
		for _, d := range n.dials {
			if d.Addr == seed {
				probes++
				w.answerProbe(t, 1, d, 0)
			} else {
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			}
		}
		n.dials = nil
	}
	if probes == 0 || probes > 6 || !p.up() {
		t.Errorf("%d probes in 20 s, and the link is up: %t; want 1 to 6, and the link up", probes, p.up())
	}
}

// A seed address that led to a member must still be probed. If an unknown node responds there, this node must link
// to it to heal the partition.
func TestUnknownNodeBehindSeedIsLinked(t *testing.T) {
	w, p, one := behindBalancer(t, nil)
	n := &w.nodes[1]
	for range 3 {
		for len(n.dials) == 0 {
			w.idle(p, 100*ms)
		}
		if d := n.dials[0]; len(n.dials) > 1 || d.Addr != one {
			t.Fatalf("the node dials %v, want one of the seed", n.dials)
		}
		w.answerProbe(t, 1, n.dials[0], 20)
		n.dials = nil
	}
	for len(n.dials) == 0 {
		w.idle(p, 100*ms)
	}
	w.answerProbe(t, 1, n.dials[0], 30)
	if len(n.dials) != 2 || n.dials[1].Addr != addrOf(30) {
		t.Fatalf("the node dials %v, want the seed and then the address that node 30 advertises", n.dials)
	}
	q := w.answer(t, 1, n.dials[1], 30)
	if f := q.recv(); f.Hello.Reason != wire.Heal {
		t.Errorf("node 30 is dialed for reason %v, want %v", f.Hello.Reason, wire.Heal)
	}
}

// An unknown node advertises an unreachable address. This node must fall back to the seed address at which it found
// it.
func TestUnknownNodeIsDialedThroughSeed(t *testing.T) {
	w, p, one := behindBalancer(t, nil)
	n := &w.nodes[1]
	for range 30 {
		w.idle(p, 100*ms)
		for len(n.dials) > 0 {
			d := n.dials[0]
			n.dials = n.dials[1:]
			if d.Addr != one {
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
				continue
			}
			q := w.answer(t, 1, d, 30)
			if q.recv().Hello.Reason == wire.Heal {
				return
			}
			q.hello(wire.Hello{ClusterID: "test", Reason: wire.Probe, Verdict: wire.Refused, Refusal: wire.Busy})
			q.close()
		}
	}
	t.Error("the seed is not dialed to heal within 3 s")
}

// In the steady state, the hourly number of seed dials and resolver queries must be bounded, however many seeds
// there are.
func TestSeedProbesAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 90 minutes, three times")
	}
	for _, tt := range []struct {
		name     string
		dead     uint64 // number of unreachable seeds, in addition to the load balancer
		low, top int    // bounds on the number of dials per hour
	}{
		{"one name for all", 0, 15, 40},
		{"ten dead", 10, 15 + 400, 40 + 700},
		{"three hundred dead", 300, 15 + 400, 40 + 700},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p, one := behindBalancer(t, func(c *core.Config) { c.Resolvers = 1 })
			n := &w.nodes[1]
			for id := range tt.dead {
				n.seeds = append(n.seeds, addrOf(1000+id))
			}
			dials := func(minutes int) (count int) {
				for range 60 * minutes {
					w.idle(p, second)
					p.drop()
					count += len(n.dials)
					for _, d := range n.dials {
						if d.Addr == one {
							w.answerProbe(t, 1, d, 20)
						} else {
							w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
						}
					}
					n.dials = nil
				}
				return count
			}
			dials(30)
			asked := n.resolves
			if got := dials(60); got < tt.low || got > tt.top {
				t.Errorf("%d dials in an hour, want %d to %d", got, tt.low, tt.top)
			}
			if got := n.resolves - asked; got < 50 || got > 75 {
				t.Errorf("the resolvers are queried %d times in an hour, want 50 to 75", got)
			}
		})
	}
}

// A node that reaches itself through a load balancer must retry after about half a second, and then back off.
func TestNodeThatReachesItselfRetries(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.Resolvers = 1 })
	w.manualDials = true
	n := &w.nodes[1]
	n.seeds = []wire.Addr{{Network: "test", Address: "balancer"}}
	w.start(1)
	w.describe(1)
	var at []int64
	for w.now < 61*second {
		for _, d := range n.dials {
			at = append(at, w.now)
			p := w.answer(t, 1, d, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Refused, Refusal: wire.Self, Instance: p.recv().Hello.Instance})
			p.close()
		}
		n.dials = nil
		w.run(10 * ms)
	}
	if first := at[1] - at[0]; first > 1500*ms {
		t.Errorf("the second dial comes %d ms after the first, want 1500 at most", first/ms)
	}
	if len(at) < 7 || len(at) > 16 {
		t.Errorf("%d dials in a minute, want 7 to 16", len(at))
	}
}

// A lost member must be redialed for at most an hour. It must not be redialed at all if the resolvers used to
// return its address and now return only others.
func TestLostMemberIsDialedForAnHour(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates two hours, three times")
	}
	for _, tt := range []struct {
		named, empty bool // whether the resolvers return the member at first, and whether they return nothing later
		dialed       bool
	}{{dialed: true}, {named: true}, {named: true, empty: true, dialed: true}} {
		w, p, one := behindBalancer(t, func(c *core.Config) { c.Resolvers = 1 })
		n := &w.nodes[1]
		if tt.named {
			n.seeds = []wire.Addr{one, addrOf(30)}
		}
		x := core.Origin{Node: 30, Incarnation: 100}
		p.send(frame(info(x, 1, "node:30", descriptor(30), 2, 0), claim(x, 0, 1)))
		dials := func(d int64) (at30 int) {
			for end := w.now + d; w.now < end; {
				w.idle(p, second)
				p.drop()
				for _, d := range n.dials {
					if d.Addr == addrOf(30) {
						at30++
					}
					w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
				}
				n.dials = nil
			}
			return at30
		}
		dials(120 * second)
		if _, lost := n.core.Member(30); !lost {
			t.Fatal("the member is not lost")
		}
		n.seeds = []wire.Addr{one}
		if tt.empty {
			n.seeds = nil
		}
		dials(90 * second)
		soon := dials(60 * second)
		dials(hour)
		if late := dials(hour); late != 0 || (soon > 0) != tt.dialed {
			t.Errorf("%+v: %d dials in a minute, and %d in the second hour after the member was lost, want 0 then", tt, soon, late)
		}
	}
}
