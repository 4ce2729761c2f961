package sim

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Place starts all nodes as an already established cluster, skipping the join phase. Every node holds every
// descriptor. The links form the topology that the protocol aims for, as far as [Options.MaxPeers] allows: a ring
// ordered by hashed node ID, plus random links. There is no other history; in particular, no broadcast trees exist
// yet. From then on the protocol runs normally, and a node that crashes restarts empty. Place panics if any node
// has already been started. Dial-only nodes start without links, and dial their hubs immediately.
//
// Even a large placed cluster needs little memory, because the nodes share the initial descriptors. These
// descriptors do not count as writes, and none is refreshed before a quarter of [Options.DescriptorTTL] has passed.
//
// Observers (see [Swarm.Observe]) see steps in which each node writes its descriptor and then receives all the
// others.
func (s *Swarm) Place() {
	for i := range s.nodes {
		if s.net.Boots(i) > 0 {
			panic(fmt.Sprintf("sim: Place: n%d has already been started", i))
		}
	}
	base := s.placedBase(0)
	var held []*core.Record
	for _, r := range base.Live() {
		s.writeLog.key(r.Key()) // the i-th key gets index i
		held = append(held, r)
	}
	sum := uint64(0)
	for _, r := range held {
		sum += tracehash.Identity(r)
	}
	s.observeWritten(held)
	for i := range s.nodes {
		n := &s.nodes[i]
		cfg := s.opts.config(i, 1)
		cfg.Base = base
		// The nodes normally share one read-only set of initial records, the base. A node with a skewed clock needs
		// its own, or it would mistake the skew for time that has elapsed since the base was created.
		if ahead := s.Clock(i); ahead != 0 {
			cfg.Base = s.placedBase(ahead)
		}
		s.net.Boot(i)
		n.core = s.newCore(cfg)
		n.inspected, _ = n.core.(inspector)
		n.placed, n.liveCount, n.liveSum = held, len(held), sum
		n.stored = s.placedIncarnation()
		s.logUpDown(n, NodeUp, "")
		s.step(n, core.Input{Kind: core.InResume, Incarnation: n.stored})
		s.observeHeld(n, held)
	}
	ring := base.Members()
	degree := min(core.Degree(len(ring)), 2*s.opts.MaxPeers) // each node dials half of its links and accepts the rest
	for _, l := range placedLinks(s.opts.Seed, len(ring), degree) {
		from, to := int(ring[l.from]-1), int(ring[l.to]-1)
		reason := wire.Chord
		if l.ring {
			reason = wire.Ring
		}
		dialed, accepted := s.net.Link(from, to)
		s.establishLink(from, dialed, to, wire.Admitted, reason, base)
		s.establishLink(to, accepted, from, wire.Asked, reason, base)
	}
}

// placedIncarnation returns the incarnation number of all nodes that Place starts. Incarnation numbers are wall
// times in Unix nanoseconds. The initial descriptors are backdated by up to a quarter of their TTL, so this number
// is backdated by a full quarter to precede them all.
func (s *Swarm) placedIncarnation() uint64 {
	return uint64(epoch + int64(s.Now()) - int64(s.opts.DescriptorTTL)/4)
}

// placedBase returns the records with which Place starts a node: one descriptor for every node. wallOffset is the
// offset of the node's wall clock from the Swarm's time.
func (s *Swarm) placedBase(wallOffset time.Duration) *core.Base {
	now := core.Now{Mono: int64(s.Now()), Wall: epoch + int64(s.Now())}
	records := make([]*core.Record, len(s.nodes))
	for i := range records {
		ttl := int64(s.opts.DescriptorTTL)
		// Give the descriptors random ages so that they are not all refreshed at the same time.
		age := simnet.Below(simnet.Hash(s.opts.Seed, saltPlace, uint64(i)), ttl/4)
		body := wire.Body{Node: uint64(i) + 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall - age}, TTL: ttl}
		r := core.NewRecord(body.With(descriptorKey(i), s.descriptor(i)))
		r.Incarnation, r.Hops, r.Born, r.Taken = s.placedIncarnation(), 1, now.Mono-age, now.Mono
		records[i] = r
	}
	now.Wall += int64(wallOffset)
	return core.NewBase(now, records)
}

func (s *Swarm) descriptor(i int) string {
	var addr *gossippb.UnresolvedAddr
	a := address(i)
	if !s.opts.dialOnly(i) {
		addr = &gossippb.UnresolvedAddr{Network: a.Network, Address: a.Address}
	}
	var locality *gossippb.Locality
	if zone := s.opts.zone(i); zone != "" {
		locality = &gossippb.Locality{Tiers: []*gossippb.Tier{{Key: syskeys.ZoneTier, Value: zone}}}
	}
	b, err := (&gossippb.NodeDescriptor{
		Locality: locality,
		NodeId:   uint64(i) + 1,
		Address:  addr,
		DialOnly: s.opts.dialOnly(i),
		Forgets:  true, Capabilities: uint64(wire.AllCaps), MaxBytes: uint64(s.opts.bytes(i)),
	}).MarshalVT()
	if err != nil {
		s.fail(fmt.Errorf("descriptor of n%d: %w", i, err))
	}
	return string(b)
}

// establishLink tells the node's core that link l to the peer "other" is already established. It does so by passing
// the core the handshake message (Hello) that the peer would have sent, with the given admission verdict.
func (s *Swarm) establishLink(node int, l simnet.ID, other int, verdict wire.Verdict, reason wire.Reason, base *core.Base) {
	n, peer := &s.nodes[node], &s.nodes[other]
	cfg := s.opts.config(other, s.net.Boots(other))
	hello := wire.Hello{
		MinVersion: 1, MaxVersion: 1, ClusterID: cfg.ClusterID, Incarnation: peer.stored, Instance: cfg.Instance, Rank: peer.stored,
		Reason: reason, Verdict: verdict, Digest: base.Digest(),
		Wall: s.clock(peer).Wall / int64(time.Millisecond), Caps: wire.AllCaps, PingInterval: cfg.Timers.Ping,
	}
	raw := wire.AppendHello(nil, cfg.Node, cfg.Addr, &hello, verdict != wire.Asked)
	f, err := wire.Decode(raw, limits())
	if err != nil {
		s.fail(fmt.Errorf("hello of n%d: %w", peer.id, err))
		return
	}
	s.stepRaw(n, core.Input{Kind: core.InLinked, Link: core.LinkID(l), Frame: f}, raw)
}

// placedLink is a link between two nodes, which are identified by their positions in the ring.
type placedLink struct {
	from, to int
	ring     bool
}

// placedLinks returns a ring of n nodes plus enough random links to give each node the given degree. The random
// links form additional rings in random order, so that each node dials as many links as it accepts. If degree is
// odd, the nodes are also linked in random pairs; if n is odd too, one node gets one link fewer.
func placedLinks(seed uint64, n, degree int) []placedLink {
	var links []placedLink
	there := map[[2]int]bool{}
	free := func(a, b int) bool { return a != b && !there[[2]int{min(a, b), max(a, b)}] }
	add := func(a, b int, ring bool) {
		if free(a, b) {
			there[[2]int{min(a, b), max(a, b)}] = true
			links = append(links, placedLink{a, b, ring})
		}
	}
	for i := range n {
		add(i, (i+1)%n, true)
	}
	if degree >= n-1 {
		for d := 2; d <= n/2; d++ {
			for i := range n {
				add(i, (i+d)%n, false)
			}
		}
		return links
	}
	for k := range (degree - 2) / 2 {
		order := chordOrder(simnet.Hash(seed, saltChords, uint64(k)), n, func(int) bool { return true }, free)
		for i := range order {
			add(order[i], order[(i+1)%n], false)
		}
	}
	if degree%2 != 0 {
		order := chordOrder(simnet.Hash(seed, saltChords, uint64(degree)), n, func(i int) bool { return i%2 == 0 && i+1 < n }, free)
		for i := 0; i+1 < len(order); i += 2 {
			add(order[i], order[i+1], false)
		}
	}
	return links
}

// chordOrder returns a random permutation of n nodes from which placedLinks creates random links (chords). willLink
// reports whether the nodes at positions i and (i+1)%n are going to be linked. The permutation is chosen so that no
// such pair has a link yet, according to isUnlinked.
func chordOrder(seed uint64, n int, willLink func(i int) bool, isUnlinked func(a, b int) bool) []int {
	const tries = 1000 // in a tiny cluster all tries may fail, and the cluster then gets fewer links
	var order []int
	for try := range uint64(tries) {
		order = order[:0]
		for i := range n {
			j := int(simnet.Below(simnet.Hash(seed, try, uint64(i)), int64(i)+1))
			order = append(order, i)
			order[i], order[j] = order[j], i
		}
		ok := true
		for i := 0; i < n && ok; i++ {
			for draw := uint64(0); willLink(i) && ok && !isUnlinked(order[i], order[(i+1)%n]); draw++ {
				rest := int64(n - i - 2)
				if ok = rest > 0 && draw < tries; ok {
					j := i + 2 + int(simnet.Below(simnet.Hash(seed, try, uint64(i), draw), rest))
					order[i+1], order[j] = order[j], order[i+1]
				}
			}
		}
		if ok {
			break
		}
	}
	return order
}
