package overlay_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// joinedNode returns a node that has links to all other members, which are nodes 2 and 3, and has the given seeds.
func joinedNode(seeds ...uint64) *node {
	n := newNode(2, 3)
	n.Joined(n.link(2, wire.Join, true))
	n.link(3, wire.Ring, true)
	n.Resolved(addrs(seeds...))
	return n
}

// untilQuery advances the time until the node queries its resolvers, and returns how long that took.
func (n *node) untilQuery() time.Duration {
	began, before := n.now, n.queries
	for end := n.now + 2*time.Minute; n.queries == before && n.now < end; {
		n.step(end)
	}
	return n.now - began
}

// Rule O13.
func TestQueriesBackOff(t *testing.T) {
	n := joinedNode(2)
	for _, seconds := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		if got, want := n.untilQuery(), seconds*time.Second; !isAbout(got, want) {
			t.Errorf("the next query comes after %v, want about %v", got, want)
		}
		n.Resolved(addrs(2))
	}
	n.LookUpSoon()
	soon := n.untilQuery()
	n.Resolved(addrs(2))
	if next := n.untilQuery(); soon < 500*ms || soon > time.Second || !isAbout(next, 2*time.Second) {
		t.Errorf("after LookUpSoon, queries come after %v and %v, want 0.5 to 1 s and about 2 s", soon, next)
	}
	n.LookUpSoon()
	if got := n.untilQuery(); got < time.Minute {
		t.Errorf("a query comes after %v, although the previous one has not returned", got)
	}
}

func TestTimeOfNextQuery(t *testing.T) {
	// backedOff returns a node that is a minute from its next query.
	backedOff := func() *node {
		n := joinedNode(2)
		for range 8 {
			n.Resolved(addrs(2))
		}
		return n
	}
	for _, tt := range []struct {
		name     string
		node     func() *node
		event    func(*node)
		low, top time.Duration
	}{
		{name: "start", node: func() *node { return newNode() }, event: func(n *node) { n.Start() }, top: ms},
		{name: "start with seeds", node: backedOff, event: func(n *node) { n.Start() }, low: 45 * time.Second, top: 75 * time.Second},
		{name: "new resolvers", node: backedOff, event: func(n *node) { n.SetResolvers(2) }, top: ms},
		{name: "no seeds and no links", node: func() *node { return newNode() }, event: func(n *node) { n.Resolved(nil) }, low: 750 * ms, top: 1250 * ms},
		{name: "no seeds, but links", node: backedOff, event: func(n *node) { n.Resolved(nil) }, low: 45 * time.Second, top: 75 * time.Second},
		{name: "loss of one link", node: backedOff, event: func(n *node) { n.unlink(n.Linked(3)) }, low: 45 * time.Second, top: 75 * time.Second},
		{name: "loss of all links", node: backedOff, low: 500 * ms, top: time.Second, event: func(n *node) {
			n.unlink(n.Linked(2))
			n.unlink(n.Linked(3))
		}},
		{name: "no seed left to dial", node: func() *node { return newNode() }, low: 750 * ms, top: 1251 * ms, event: func(n *node) {
			n.Block(addr(2), 0)
			n.Resolved(addrs(2))
		}},
		{name: "long Config.Resolve", low: 90 * time.Second, top: 113 * time.Second, event: func(n *node) { n.Resolved(addrs(2)) }, node: func() *node {
			return newNodeWith(func(c *overlay.Config) { c.Resolve = int64(90 * time.Second) })
		}},
	} {
		n := tt.node()
		tt.event(n)
		if got := n.untilQuery(); got < tt.low || got > tt.top {
			t.Errorf("%s: the next query comes after %v, want %v to %v", tt.name, got, tt.low, tt.top)
		}
	}
}

// The lack of seeds is reported once for each series of such results.
func TestSeedsAreOtherNodesAddresses(t *testing.T) {
	n := newNode()
	for i, tt := range []struct {
		result, want []wire.Addr
		wantReport   bool
	}{
		{result: addrs(1), wantReport: true},
		{result: nil},
		{result: append(addrs(2, 1, 3, 2), wire.Addr{}), want: addrs(2, 3)},
		{result: addrs(4), want: addrs(4)},
		{result: nil, wantReport: true},
	} {
		report := n.Resolved(tt.result)
		if report != tt.wantReport || !slices.Equal(n.Seeds(), tt.want) || n.HasSeeds() != (tt.want != nil) {
			t.Errorf("result %d: Resolved = %t, Seeds = %v, HasSeeds = %t; want %t and %v", i, report, n.Seeds(), n.HasSeeds(), tt.wantReport, tt.want)
		}
	}
	n.Resolved(addrs(2))
	had := n.HasResolvers()
	n.SetResolvers(0)
	if !had || n.HasResolvers() || n.HasSeeds() {
		t.Errorf("HasResolvers = %t, and after SetResolvers(0), %t with the seeds %v", had, n.HasResolvers(), n.Seeds())
	}
}

// Rule O14. The figures are for one hour, after the backoff has reached its limit.
func TestRateOfProbes(t *testing.T) {
	for _, tt := range []struct {
		name      string
		seeds     []uint64
		responder uint64 // the node that responds at every seed, or 0
		low, top  int
	}{
		{name: "live members", seeds: []uint64{2, 3}},
		{name: "one dead seed, every 72 s", seeds: []uint64{50}, low: 35, top: 65},
		{name: "many dead seeds, ten per minute", seeds: span(50, 79), low: 500, top: 700},
		{name: "balancer, every 90 s for three nodes", seeds: []uint64{50}, responder: 2, low: 7, top: 22},
		{name: "balancer that leads to this node", seeds: []uint64{50}, responder: 1, low: 7, top: 22},
	} {
		n := joinedNode(tt.seeds...)
		respond := func(d *overlay.Dial) {
			if tt.responder == 0 {
				n.fail(d)
			} else {
				n.refuse(d, peer(tt.responder), wire.Busy)
			}
		}
		n.serve(10*time.Minute, respond)
		dials := n.serve(time.Hour, respond)
		if got := len(dialed(dials, wire.Probe)); got < tt.low || got > tt.top || got != len(dials) {
			t.Errorf("%s: %d probes among %d dials, want only %d to %d probes", tt.name, got, len(dials), tt.low, tt.top)
		}
	}
}

// Rule O14. Only three seeds are probed at a time, and none of them twice.
func TestProbesAreSpread(t *testing.T) {
	n := joinedNode(span(50, 54)...)
	first, second, third := n.nextDials(time.Minute), n.nextDials(time.Minute), n.nextDials(time.Minute)
	if len(first) != 3 || len(second) != 2 || third != nil {
		t.Errorf("the rounds have %d, %d and %d probes, want 3, 2 and 0", len(first), len(second), len(third))
	}
}

// Rule O14. Another node may be at a seed now, so the backoff of its probes starts over.
func TestSeedIsProbedSoonAfterChange(t *testing.T) {
	for name, tt := range map[string]struct {
		seed  uint64 // node 4 responds at both
		event func(*node)
	}{
		"its member leaves":           {seed: 4, event: func(n *node) { n.Remove(4) }},
		"its member is suspected":     {seed: 4, event: func(n *node) { n.suspect(4) }},
		"its member moves":            {seed: 4, event: func(n *node) { n.SetMember(overlay.Member{Node: 4, Addr: addr(60), Incarnation: 2}) }},
		"the member behind it leaves": {seed: 50, event: func(n *node) { n.Remove(4) }},
		"the resolvers return it again": {seed: 50, event: func(n *node) {
			n.Resolved(addrs(2))
			n.Resolved(addrs(50))
		}},
	} {
		n := joinedNode(tt.seed)
		n.add(4)
		respond := func(d *overlay.Dial) {
			if d.Reason == wire.Probe {
				n.refuse(d, peer(4), wire.Busy)
			} else {
				n.fail(d)
			}
		}
		n.serve(10*time.Minute, respond)
		tt.event(n)
		probes := 0
		n.serve(30*time.Second, func(d *overlay.Dial) {
			n.End(d)
			if d.Reason == wire.Probe && d.Node == 0 {
				probes++
			}
		})
		if probes < 3 {
			t.Errorf("%s: %d probes of the seed in 30 s, want at least 3", name, probes)
		}
	}
}

// Rule O14. The seed has the address 50.
func TestResponseToProbe(t *testing.T) {
	for _, tt := range []struct {
		name      string
		responder uint64
		setUp     func(*node, *overlay.Dial, *overlay.Peer)
		want      []wire.Addr
	}{
		{name: "unknown node", responder: 60, want: addrs(60)},
		{name: "this node", responder: 1},
		{name: "live member", responder: 60, setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) { n.add(60) }},
		{name: "peer that is no member yet", responder: 60, setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) { n.link(60, wire.Join, false) }},
		{name: "node with the same entries", responder: 60, setUp: func(_ *node, d *overlay.Dial, _ *overlay.Peer) { d.IsSame = true }},
		{name: "node at a limit on origins", responder: 60, setUp: func(_ *node, d *overlay.Dial, _ *overlay.Peer) { d.LacksOrigins = true }},
		{name: "node that is being dialed", responder: 60, setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) { n.dial(60, wire.Heal) }},
		{name: "suspected member", responder: 60, want: addrs(60), setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) {
			n.add(60)
			n.suspect(60)
		}},
		{name: "node without an address", responder: 60, want: addrs(50), setUp: func(_ *node, _ *overlay.Dial, p *overlay.Peer) { p.Addr = wire.Addr{} }},
		{name: "address that has failed recently", responder: 60, want: addrs(50), setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) {
			n.fail(n.dial(60, wire.Heal))
			n.skip(55 * time.Second)
		}},
		{name: "address that failed long ago", responder: 60, want: addrs(60), setUp: func(n *node, _ *overlay.Dial, _ *overlay.Peer) {
			n.fail(n.dial(60, wire.Heal))
			n.skip(65 * time.Second)
		}},
	} {
		n := joinedNode(50)
		probe, p := n.nextDials(time.Second)[0], peer(tt.responder)
		if tt.setUp != nil {
			tt.setUp(n, probe, p)
		}
		n.refuse(probe, p, wire.Busy)
		if got := dialedAddrs(n.started(), wire.Heal); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the node dials %v to merge, want %v", tt.name, got, tt.want)
		}
	}
}

// Rule O14. A round-robin balancer may send the dial that follows a probe back to this node's own partition.
func TestDialThroughBalancerIsRepeatedOnce(t *testing.T) {
	for responder, want := range map[uint64]int{2: 2, 60: 1} {
		n := joinedNode(50)
		n.refuse(n.nextDials(time.Second)[0], &overlay.Peer{Node: 60, Instance: 60}, wire.Busy)
		got := 0
		for dials := n.started(); dials != nil && got < 10; dials = n.started() {
			got++
			n.refuse(dials[0], peer(responder), wire.DuplicateLink)
		}
		if got != want {
			t.Errorf("if node %d responds, the node dials the balancer %d times, want %d", responder, got, want)
		}
	}
}

// These answers tell a starting node whether it may conclude that it is alone. The seeds are 2 and 50.
func TestOutcomesOfSeeds(t *testing.T) {
	fail := func(n *node, times int, ids ...uint64) {
		for _, id := range slices.Repeat(ids, times) {
			n.fail(n.dial(id, wire.Join))
		}
	}
	respond := func(n *node, responder uint64, ids ...uint64) {
		for _, id := range ids {
			n.refuse(n.dial(id, wire.Join), peer(responder), wire.Busy)
		}
	}
	for _, tt := range []struct {
		name                     string
		setUp                    func(*node)
		tried, unreachable, self bool
	}{
		{name: "one has failed", setUp: func(n *node) { fail(n, 2, 50) }},
		{name: "both have failed", setUp: func(n *node) { fail(n, 1, 2, 50) }, tried: true},
		{name: "both have failed twice", setUp: func(n *node) { fail(n, 2, 2, 50) }, tried: true, unreachable: true},
		{name: "one is being dialed again", setUp: func(n *node) {
			fail(n, 2, 2, 50)
			n.dial(2, wire.Join)
		}},
		{name: "a member and a failure", tried: true, setUp: func(n *node) {
			n.add(2)
			fail(n, 1, 50)
		}},
		{name: "a peer and a failure", tried: true, setUp: func(n *node) {
			n.link(2, wire.Join, false)
			fail(n, 1, 50)
		}},
		{name: "a suspected member and a failure", setUp: func(n *node) {
			n.add(2)
			n.suspect(2)
			fail(n, 1, 50)
		}},
		{name: "a member and a balancer", setUp: func(n *node) {
			n.add(2)
			respond(n, 2, 2, 50)
		}},
		{name: "no seeds", setUp: func(n *node) { n.Resolved(nil) }, tried: true, unreachable: true},
		{name: "none dialed by a node without an ID", setUp: func(n *node) { n.SetSelf(0) }},
		{name: "one leads to this node", setUp: func(n *node) { respond(n, 1, 50) }},
		{name: "both lead to this node", setUp: func(n *node) { respond(n, 1, 2, 50) }, self: true},
	} {
		n := newNode()
		n.Resolved(addrs(2, 50))
		tt.setUp(n)
		if tried, unreachable, self := n.HasTriedSeeds(), n.AreSeedsUnreachable(), n.SeedsLeadToSelf(); tried != tt.tried || unreachable != tt.unreachable || self != tt.self {
			t.Errorf("%s: HasTriedSeeds = %t, AreSeedsUnreachable = %t, SeedsLeadToSelf = %t; want %t, %t, %t",
				tt.name, tried, unreachable, self, tt.tried, tt.unreachable, tt.self)
		}
	}
}

// A seed is missing unless it is known to be an address of this node or of a live member, under whatever name.
func TestMissingSeeds(t *testing.T) {
	const self4, self6, other4, other6, third4 = "10.0.0.1:7", "[::1]:7", "10.0.0.2:7", "[::2]:7", "10.0.0.3:7"
	tcp := func(address string) wire.Addr { return wire.Addr{Network: "tcp", Address: address} }
	for _, tt := range []struct {
		name       string
		self       string // the address that this node advertises, or "" for self4
		member     string // the address that node 2 advertises
		isLost     bool
		seeds      []string
		host       string            // the name from which all seeds were resolved
		responders map[string]uint64 // the nodes that have responded at seeds
		want       []string
	}{
		{name: "advertised", member: other4, seeds: []string{self4, other4, third4}, want: []string{third4}},
		{name: "suspected", member: other4, isLost: true, seeds: []string{other4}, want: []string{other4}},
		{name: "balancer", member: other4, seeds: []string{other4, third4}, responders: map[string]uint64{third4: 2}, want: []string{third4}},

		{name: "member's name", member: "b:7", seeds: []string{other4}, host: "b"},
		{name: "member's name in a search domain", member: "b:7", seeds: []string{other4}, host: "b.example.org"},
		{name: "this node's name", self: "a:7", member: "b:7", seeds: []string{self4}, host: "a"},
		{name: "longer name", member: "b:7", seeds: []string{other4}, host: "bb", want: []string{other4}},
		{name: "name with another port", member: "b:8", seeds: []string{other4}, host: "b", want: []string{other4}},
		{name: "suspected member's name", member: "b:7", isLost: true, seeds: []string{other4}, host: "b", want: []string{other4}},

		{name: "dual-stack name", member: other4, seeds: []string{self4, self6, other4, other6}, host: "all"},
		{name: "dual-stack name and itself", member: other4, seeds: []string{self4, self6, other4, other6, "all:7"}, host: "all"},
		{name: "dual-stack name, third node on IPv4", member: other4, seeds: []string{self4, other4, third4, other6}, host: "all", want: []string{third4, other6}},
		{name: "dual-stack name, third node on IPv6", member: other4, seeds: []string{self4, other4, self6, other6, "[::3]:7"}, host: "all", want: []string{self6, other6, "[::3]:7"}},

		{name: "other family, not dialed", member: other4, seeds: []string{other4, other6}, want: []string{other6}},
		{name: "other family of a seed", member: other4, seeds: []string{other4, other6}, responders: map[string]uint64{other6: 2}},
		{name: "other family of this node", member: other4, seeds: []string{self6}, responders: map[string]uint64{self6: 1}},
		{name: "other family of a member that is no seed", member: other4, seeds: []string{other6}, responders: map[string]uint64{other6: 2}, want: []string{other6}},
		{name: "other family of an unknown node", member: other4, seeds: []string{other4, other6}, responders: map[string]uint64{other6: 9}, want: []string{other6}},
		{name: "other family and port", member: other4, seeds: []string{other4, "[::2]:8"}, responders: map[string]uint64{"[::2]:8": 2}, want: []string{"[::2]:8"}},
	} {
		n := newNodeWith(func(c *overlay.Config) { c.Addr = tcp(cmp.Or(tt.self, self4)) })
		n.SetMember(overlay.Member{Node: 2, Addr: tcp(tt.member), Incarnation: 1, IsLost: tt.isLost})
		var seeds []wire.Addr
		var hosts []string
		for _, s := range tt.seeds {
			host := tt.host
			if s == tt.host+":7" { // the name itself was not resolved
				host = ""
			}
			seeds = append(seeds, tcp(s))
			hosts = append(hosts, host)
		}
		n.Resolved(seeds)
		n.SetHosts(seeds, hosts)
		for s, id := range tt.responders {
			n.Answered(&overlay.Dial{Addr: tcp(s), Reason: wire.Probe, At: int64(n.now)}, peer(id), true)
		}
		var got []string
		for _, a := range n.MissingSeeds() {
			got = append(got, a.Address)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: MissingSeeds = %v, want %v", tt.name, got, tt.want)
		}
	}
}

// Rule O10. The peers of the previous run are probed only if nothing else leads to them, and if they have not refused this node.
func TestFormerPeersWorthProbing(t *testing.T) {
	n := joinedNode(50)
	n.add(4, 5)
	n.suspect(5)
	n.link(6, wire.Join, false)
	if got, want := n.UnknownAddrs(addrs(1, 2, 4, 5, 6, 50, 60)), addrs(5, 60); !slices.Equal(got, want) {
		t.Errorf("UnknownAddrs = %v, want %v", got, want)
	}
	n.fail(n.dial(61, wire.Probe))
	n.dial(62, wire.Probe)
	n.refuse(n.dial(63, wire.Probe), peer(63), wire.OtherCluster)
	n.refuse(n.dial(64, wire.Probe), peer(1), wire.Self)
	n.ProbeOnce(addrs(span(60, 64)...))
	n.Stop()
	n.ProbeOnce(addrs(65))
	if got, want := dialedAddrs(n.started(), wire.Probe), addrs(60, 61); !slices.Equal(got, want) {
		t.Errorf("ProbeOnce probes %v, want %v", got, want)
	}
}
