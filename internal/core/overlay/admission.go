package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// joinDegree returns a threshold for a node that aims for d links. While the node has fewer links than the
// threshold, it admits joining nodes without evicting or redirecting.
func joinDegree(d int) int { return max(6, d+3) }

// DecideAdmission decides whether to admit, redirect or refuse an incoming link from the peer p. The parameter why
// is the peer's reason for dialing. If spare is not empty, the new link is admitted in place of another, and the
// caller must close the link to one of the peers in spare.
func (o *Overlay) DecideAdmission(p *Peer, why wire.Reason) (verdict wire.Verdict, refusal wire.Refusal, spare []*Peer) {
	if o.cfg.DialOnly || p.IsDialOnly {
		verdict, refusal = o.admitDialOnly(p, why)
		return verdict, refusal, nil
	}
	degree, d := o.Degree(), degreeOf(o.Size())
	hasRoom := o.Incoming() < o.cfg.MaxPeers
	switch why {
	case wire.Join:
		counted := degree
		if !o.IsStable() {
			// Count leaf nodes (clients without an ID) too, because in a new cluster they are likely to get an ID
			// soon.
			counted += o.leaves()
		}
		// Admit a seed even above the target degree. Every other node joins through the seeds, so they should be
		// few hops apart.
		if hasRoom && (counted < joinDegree(d) || slices.Contains(o.seeds, p.Addr)) {
			return wire.Admitted, 0, nil
		}
		// In a stable cluster, admit a joining node immediately, because each redirect would cost it a round trip.
		// Evict another link if possible, so that the degree stays the same. Otherwise exceed the target degree, up
		// to MaxPeers. A peer that joins repeatedly can displace random links, which are simply dialed again, but
		// not ring links or links that this node dialed.
		if o.IsStable() {
			if spare, ok := o.makeRoom(p); ok || hasRoom || o.evictCaller() {
				return wire.Admitted, 0, spare
			}
		}
		if len(o.alternatesFor(p.Node)) > 0 {
			return wire.Redirected, 0, nil
		}
		if o.evictCaller() { // there is no peer to redirect to
			return wire.Admitted, 0, nil
		}
	case wire.Ring, wire.Heal:
		if hasRoom {
			return wire.Admitted, 0, nil
		}
		if spare, ok := o.makeRoom(p); ok {
			return wire.Admitted, 0, spare
		}
	case wire.Chord, wire.Near:
		_, hopeful := o.countDials()
		most := d + 2
		if o.IsStable() {
			most = min(most, maxKeptDegree(d)) // a link beyond this limit would only be closed again
		}
		if o.Incoming() < o.cfg.MaxPeers-o.cfg.MaxPeers/chordReserve && degree+hopeful < most {
			return wire.Admitted, 0, nil
		}
		if far := o.tooFar(); why == wire.Near && far != nil && !(far.IsDialed && o.Incoming() >= o.cfg.MaxPeers) {
			return wire.Admitted, 0, []*Peer{far}
		}
	default:
		return wire.Refused, wire.Misbehaved, nil
	}
	return wire.Refused, wire.Busy, nil
}

// makeRoom tries to free a connection slot for p, and reports whether that is possible. If all slots are taken, it
// first evicts a request/response client, which loses no data as a result. Otherwise it returns candidates for
// eviction, and the caller must close the link to one of them. No link is ever evicted for a leaf node.
func (o *Overlay) makeRoom(p *Peer) (spare []*Peer, ok bool) {
	if o.Incoming() >= o.cfg.MaxPeers && o.evictCaller() {
		return nil, true
	}
	if !p.IsLeaf {
		spare = o.replaceableFor(nil)
	}
	return spare, len(spare) > 0
}

// LeafGotID must be called when the leaf node p has acquired an ID. From then on, its link counts toward the degree as
// if p had just joined. If the degree is now too high, LeafGotID returns candidates for eviction, and the caller must
// close the link to one of them.
func (o *Overlay) LeafGotID(p *Peer) (spare []*Peer) {
	p.NodeAt = o.now
	if !p.IsDialOnly && o.IsStable() && o.Degree() > joinDegree(degreeOf(o.Size())) {
		return o.replaceableFor(p)
	}
	return nil
}

// alternatesFor returns the peers to which the given node could be redirected.
func (o *Overlay) alternatesFor(node uint64) (all []*Peer) {
	for _, p := range o.peers {
		if p.Up && p.Node != node && p.Node != 0 && p.Addr.Address != "" {
			all = append(all, p)
		}
	}
	return all
}

// Alternates returns the peers that a node should try instead when this node cannot admit it. To spread the load,
// the peers are sorted by how often they have headed such a list, least often first. While the cluster is
// bootstrapping, peers that joined through this node come before all others, because the node through which this
// node itself joined is probably full too. Peers in other zones come last.
func (o *Overlay) Alternates(node uint64) []wire.Member {
	all := o.alternatesFor(node)
	if len(all) == 0 {
		return nil
	}
	rank := func(p *Peer) int {
		if o.isOtherZone(p) {
			return 2
		}
		if o.bootstrapping && !(p.Joined && !p.IsDialed) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b *Peer) int { return cmp.Or(rank(a)-rank(b), a.redirectCount-b.redirectCount) })
	var ms []wire.Member
	for _, p := range all[:min(len(all), maxAlternates)] {
		ms = append(ms, wire.Member{NodeID: p.Node, Addr: p.Addr})
	}
	all[0].redirectCount++
	return ms
}
