package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node asks its resolvers for as long as it runs, and probes seeds where no live member is known
// to be. A probe asks which node answers there. It takes no place, and is refused in any case. A
// node that is no live member here, and holds other infos, belongs to another part of the network. A
// link to it makes the two parts one. An address may lead to another node with each dial, as behind a
// load balancer, so no answer settles a seed for good.

const (
	// longestLookUp is the longest pause between two questions to the resolvers, before chance adds
	// up to a quarter.
	maxLookupInterval = 60e9

	// probesAtOnce is how many seeds a node probes in one tick, at most.
	maxProbesPerTick = 3

	// missingPause and leastMissing say how often a node probes a seed where nobody answers: in the
	// end each after missingPause times the number of such seeds, but of leastMissing at least. So
	// a node sends about ten probes a minute, however many seeds are dead.
	deadSeedInterval = 6e9
	minDeadSeeds     = 12

	// aliasPause and longestAlias say how often seeds are probed that lead to live members by
	// another address than they advertise: all nodes together send one probe in aliasPause, but
	// each node one in longestAlias.
	aliasInterval    = 90e9
	maxAliasInterval = 600e9

	// settledProbes is the number of probes of a seed that a live member advertises: probeSeeds
	// looks at it again after a minute, or once that has changed.
	settledProbes = 20
)

// HasSeeds reports whether the resolvers name anybody but this node.
func (o *Overlay) HasSeeds() bool { return len(o.seeds) > 0 }

// LeadsOnlyHere reports whether there are seeds, and this node itself has answered at each.
func (o *Overlay) LeadsOnlyHere() bool {
	isHere := func(a wire.Addr) bool { h := o.history[a]; return o.self != 0 && h != nil && h.node == o.self }
	return len(o.seeds) > 0 && !slices.ContainsFunc(o.seeds, func(a wire.Addr) bool { return !isHere(a) })
}

// HasTriedSeeds reports whether each seed is the address of a live member or a linked peer, or has
// not answered the last dial. Where another address leads to a member, as that of a load balancer, the
// next dial may lead elsewhere: so that one counts as not tried.
func (o *Overlay) HasTriedSeeds() bool {
	advertised := o.advertised()
	return !slices.ContainsFunc(o.seeds, func(a wire.Addr) bool { return !advertised[a] && !o.isUnreachable(a, 1) })
}

// AreSeedsMute reports whether no seed has answered its last two dials.
func (o *Overlay) AreSeedsMute() bool {
	return !slices.ContainsFunc(o.seeds, func(a wire.Addr) bool { return !o.isUnreachable(a, 2) })
}

// isMute reports whether an address has not answered its last dials, at least so many.
func (o *Overlay) isUnreachable(addr wire.Addr, dials int) bool {
	return !o.IsDialing(addr) && o.historyOf(addr).fails >= dials
}

// HasResolvers reports whether the node has resolvers.
func (o *Overlay) HasResolvers() bool { return o.resolvers > 0 }

// SetResolvers says how many resolvers there are now, which are asked at once.
func (o *Overlay) SetResolvers(n int) {
	o.resolvers, o.seeds, o.resolveAt = n, nil, max(o.now, 1)
}

// Resolved notes the answer of the resolvers, and asks them again later. It reports whether the
// owner is to be told, for the first time since there were some, that there are no seeds.
func (o *Overlay) Resolved(addrs []wire.Addr) (noSeeds bool) {
	o.resolving = false
	was := make(map[wire.Addr]bool, len(o.seeds))
	for _, a := range o.seeds {
		was[a] = true
	}
	is := make(map[wire.Addr]bool, len(addrs))
	o.seeds = o.seeds[:0]
	for _, a := range addrs {
		if a == o.cfg.Addr || a.Address == "" || is[a] {
			continue
		}
		is[a] = true
		o.seeds = append(o.seeds, a)
		if h := o.historyOf(a); !was[a] {
			h.isSeed, h.probedAt, h.probes = true, 0, 0
		}
	}
	o.lookUps++
	if o.resolvers > 0 {
		if pause := doubled(o.cfg.Resolve, o.lookUps, maxLookupInterval); pause > o.cfg.Resolve {
			o.resolveAt = o.now + pause*3/4 + o.rng.Int64N(pause/2+1)
		} else { // nobody wants them asked more often
			o.resolveAt = o.now + o.cfg.Resolve + o.rng.Int64N(o.cfg.Resolve/4+1)
		}
	}
	wasTold := o.noSeeds
	if o.noSeeds = len(o.seeds) == 0; !o.noSeeds {
		o.joinAt = max(o.now, 1)
	} else if o.Degree() == 0 {
		o.resolveAt = o.now + o.retry()
	}
	return o.noSeeds && !wasTold
}

// LookUpSoon has the resolvers asked within a second, and again after pauses that grow from the
// shortest.
func (o *Overlay) LookUpSoon() {
	o.lookUps = 0
	if at := o.now + tick/2 + o.rng.Int64N(tick/2); o.resolvers > 0 && (o.resolveAt == 0 || at < o.resolveAt) {
		o.resolveAt = at
	}
}

// retry returns the pause before a node without a link asks its resolvers again.
func (o *Overlay) retry() int64 {
	d := o.cfg.Resolve
	return d*3/4 + o.rng.Int64N(d/2+1)
}

// isDropped reports whether the resolvers have named an address, and name others now. If they name
// nobody, they may have failed, or wait for nodes to be ready.
func (o *Overlay) isDropped(addr wire.Addr) bool {
	h := o.history[addr]
	return h != nil && h.isSeed && len(o.seeds) > 0 && !slices.Contains(o.seeds, addr)
}

// advertised returns which of the seeds are addresses that live members or linked peers advertise.
func (o *Overlay) advertised() map[wire.Addr]bool {
	seeds := make(map[wire.Addr]bool, len(o.seeds))
	for _, a := range o.seeds {
		seeds[a] = false
	}
	found := func(a wire.Addr) {
		if _, ok := seeds[a]; ok {
			seeds[a] = true
		}
	}
	for m := range o.members.all() {
		if !m.IsLost {
			found(m.Addr)
		}
	}
	for _, p := range o.peers {
		if p.Up {
			found(p.Addr)
		}
	}
	return seeds
}

// probeSeeds probes some of the seeds that no live member advertises and whose last probe was long
// enough ago.
func (o *Overlay) probeSeeds() {
	isDue := func(h *history, pause int64) bool {
		return h.probedAt == 0 || o.now-h.probedAt >= doubled(o.cfg.Resolve, h.probes, pause)
	}
	if !slices.ContainsFunc(o.seeds, func(a wire.Addr) bool { return isDue(o.historyOf(a), deadSeedInterval*minDeadSeeds) }) {
		return
	}
	advertised := o.advertised()
	var missing, aliases []wire.Addr
	for _, a := range o.seeds {
		switch {
		case advertised[a]:
			h := o.historyOf(a)
			h.probedAt, h.probes = max(o.now, 1), settledProbes
		case o.leadsToMember(a):
			aliases = append(aliases, a)
		default:
			missing = append(missing, a)
		}
	}
	sent := 0
	probe := func(seeds []wire.Addr, pause int64) {
		for i := range seeds {
			a := seeds[(i+int(o.lastDial))%len(seeds)]
			if h := o.historyOf(a); sent < maxProbesPerTick && isDue(h, pause) && o.mayJoin(a) && !o.IsDialing(a) &&
				o.Dial(Dial{Addr: a, Reason: wire.Probe}) {
				sent++
				h.probedAt = max(o.now, 1)
				h.probes++
			}
		}
	}
	probe(missing, deadSeedInterval*int64(max(len(missing), minDeadSeeds)))
	probe(aliases, min(aliasInterval*int64(o.Size()), maxAliasInterval)*int64(len(aliases)))
}

// leadsToMember reports whether the last dial of an address led to this node, a linked peer or a
// live member.
func (o *Overlay) leadsToMember(addr wire.Addr) bool {
	h := o.history[addr]
	if h == nil || h.node == 0 {
		return slices.ContainsFunc(o.peers, func(p *Peer) bool { return p.Up && p.To == addr })
	}
	m := o.members.member(h.node)
	return h.node == o.self || m != nil && !m.IsLost || o.Linked(h.node) != nil
}

// seedAnswered dials the node that has answered the probe of a seed, unless it is linked or a live
// member, or holds the same infos, as leaves of this network do. It dials the address that the node
// advertises, since the seed may lead elsewhere next time, or the seed if nobody answers at that address.
func (o *Overlay) seedAnswered(d *Dial, p *Peer) {
	if m := o.members.member(p.Node); p.Node != 0 && p.Node == o.self || m != nil && !m.IsLost || d.IsSame ||
		slices.ContainsFunc(o.peers, func(x *Peer) bool { return x.Up && x.IsSame(p) }) {
		return
	}
	o.historyOf(d.Addr).probes = 0
	why := wire.Heal
	if o.self == 0 {
		why = wire.Join // a leaf may do nothing else
	}
	if h := o.history[p.Addr]; !o.mayJoin(p.Addr) || h != nil && h.fails > 0 {
		o.Dial(Dial{Addr: d.Addr, Reason: why})
		return
	}
	if !o.IsDialing(p.Addr) {
		o.Dial(Dial{Addr: p.Addr, Node: p.Node, Reason: why})
	}
}
