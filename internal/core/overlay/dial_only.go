package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A dial-only node accepts no links. It stays outside the ring and keeps links to two members, its hubs.
//
// On a hub, dial-only peers are held apart from all other peers, and dial-only members are not in the member list.
// The rest of this package therefore never counts, evicts or dials them.
//
// A dial-only node ranks the members by rendezvous hashing, and prefers the first two. That spreads such nodes evenly
// without any knowledge of the hubs' load, and a hub that fails or returns moves only its own share of them. If the
// preferred members cannot be reached, the node falls back to its seeds, and then to random members.

// MaxRejoinTime is how long a node without links may take to dial a seed that has come back, in nanoseconds, not counting
// Config.Resolve. It is the longest backoff with its jitter, plus a tick.
const MaxRejoinTime = maxBackoff*5/4 + tick

// SetDialOnly records that p, which has dialed this node, is a dial-only node. It must be called before the link is
// established.
func (o *Overlay) SetDialOnly(p *Peer) {
	o.Drop(p)
	p.IsDialOnly = true
	o.dialOnlyPeers = append(o.dialOnlyPeers, p)
}

// DialOnlyPeers returns the number of established links from dial-only nodes.
func (o *Overlay) DialOnlyPeers() (n int) {
	for _, p := range o.dialOnlyPeers {
		if p.Up {
			n++
		}
	}
	return n
}

// HasPeers reports whether the node has a link to any node other than a leaf node. Unlike [Overlay.Degree], it takes
// dial-only peers into account.
func (o *Overlay) HasPeers() bool {
	return o.Degree() > 0 || slices.ContainsFunc(o.dialOnlyPeers, func(p *Peer) bool { return p.Up && !p.IsLeaf })
}

// admitDialOnly is [Overlay.DecideAdmission] for a link of which either end is a dial-only node.
func (o *Overlay) admitDialOnly(p *Peer, why wire.Reason) (wire.Verdict, wire.Refusal) {
	switch {
	// A dial-only node may be reachable after all, and be listed as a seed.
	case o.cfg.DialOnly && why == wire.Join && len(o.alternatesFor(p.Node)) > 0:
		return wire.Redirected, 0
	case o.cfg.DialOnly:
		return wire.Refused, wire.Busy
	case o.DialOnlyPeers() >= o.cfg.MaxDialOnlyPeers:
		return wire.Refused, wire.HubFull
	}
	return wire.Admitted, 0
}

// IsFirstHubAfter reports whether this node comes before every other live member, going around
// the ring from the position of the given node.
func (o *Overlay) IsFirstHubAfter(node uint64) bool {
	start := position(node)
	for m := range o.members.from(o.members.after(node)) {
		if !m.IsLost {
			return position(o.self)-start < m.pos-start
		}
	}
	return true
}

// maintainHubs is the periodic maintenance of a dial-only node. If the node has surplus links, it returns their peers.
func (o *Overlay) maintainHubs() (spare []*Peer) {
	o.maintainIn(o.idleInterval())
	// Dial one hub at a time, but do not wait for the dial timeout if a firewall or a dead host drops the packets.
	patience := max(seedTimeout, 8*o.Latency())
	for _, d := range o.dials {
		if left := d.At + patience - o.now; left > 0 && d.Reason != wire.Probe {
			o.maintainIn(left)
			return nil
		}
	}
	has := o.Degree()
	if has == 0 {
		if o.isPending(wire.Join) {
			o.maintainIn(patience) // so that Due dials another seed in time; see waitsForSeed
		}
		return nil
	}
	o.joined = true // every link leads to a hub, whatever it was dialed for
	o.probeSeeds()
	if has > Hubs {
		return o.surplusHubs()
	}
	if d, ok := o.nextHub(has < Hubs); ok && o.Dial(d) {
		o.maintainIn(patience)
	}
	return nil
}

// nextHub returns the dial that a dial-only node should start next, if there is one. isShort is true if the node has
// too few links. Otherwise the node only moves to preferred hubs, and not before they have had time to catch up.
func (o *Overlay) nextHub(isShort bool) (d Dial, ok bool) {
	for _, m := range o.preferredHubs() {
		if o.mayDialHub(m) && (isShort || o.now-max(m.since, m.lostChangedAt) >= settleTime) {
			return m.dial(wire.Chord), true
		}
	}
	if !isShort {
		return d, false
	}
	// Seeds come next, because they may be the only members, or the only addresses, that are open to this node.
	for i := range o.seeds {
		a := o.seeds[(i+int(position(o.self)%uint64(len(o.seeds))))%len(o.seeds)]
		h := o.historyOf(a)
		if h.node != o.self && h.noChordUntil <= o.now && o.mayDial(a) && !o.isLinked(a) && !o.IsDialing(a) {
			return Dial{Addr: a, Reason: wire.Chord}, true
		}
	}
	if m := o.randomMember(o.mayDialHub); m != nil && len(o.dials) < Hubs {
		return m.dial(wire.Chord), true
	}
	return d, false
}

// mayDialHub reports whether a dial-only node may dial m now. The backoff is longer than between other nodes, because
// a member that this node cannot reach usually stays that way.
func (o *Overlay) mayDialHub(m *member) bool {
	if h := o.history[m.Addr]; h != nil && h.fails+h.busy > 1 &&
		o.now < max(h.backoffUntil, h.noChordUntil)+backoff.New[int64](tick, maxHubPause).At(h.fails+h.busy-2) {
		return false
	}
	return o.mayDialChord(m)
}

// preferredHubs returns the live members that this node would choose as its hubs, best first.
func (o *Overlay) preferredHubs() []*member {
	best := make([]*member, 0, Hubs+1)
	for m := range o.members.all() {
		if !m.IsLost {
			i, _ := slices.BinarySearchFunc(best, m, o.compareHubs)
			best = slices.Insert(best, i, m)
			best = best[:min(len(best), Hubs)]
		}
	}
	return best
}

// compareHubs orders members from the best hub for this node to the worst. Suspected members come last.
// Members of this node's zone come before others.
func (o *Overlay) compareHubs(a, b *member) int {
	class := func(m *member) int {
		switch {
		case m.IsLost:
			return 2
		case o.zone != "" && !o.isMate(m):
			return 1
		}
		return 0
	}
	return cmp.Or(class(a)-class(b), cmp.Compare(wire.Hash(o.self, a.Node), wire.Hash(o.self, b.Node)))
}

// surplusHubs returns all of the node's hubs except the best ones, worst first, once the newest link has had time to take over.
func (o *Overlay) surplusHubs() []*Peer {
	var hubs []*Peer
	for _, p := range o.peers {
		if !p.Up {
			continue
		}
		if left := p.UpAt + settleTime - o.now; left > 0 {
			o.maintainIn(left)
			return nil
		}
		hubs = append(hubs, p)
	}
	memberOf := func(p *Peer) *member { return cmp.Or(o.members.member(p.Node), &member{IsLost: true}) }
	slices.SortStableFunc(hubs, func(a, b *Peer) int { return o.compareHubs(memberOf(b), memberOf(a)) })
	return hubs[:max(0, len(hubs)-Hubs)]
}
