package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node whose links go farther than they need replaces them. It asks members at random how far
// they are, by round trip, and links to near ones in the place of far ones.

// probeDistance asks a member how far it is, if there are far links to replace.
func (o *Overlay) probeDistance() {
	isFarToSome := func() bool { return slices.ContainsFunc(o.peers, func(p *Peer) bool { return p.Up && p.SaysFar }) }
	if o.scale.multiZone && o.tooFar() == nil || !o.scale.multiZone && !isFarToSome() {
		return
	}
	if o.now < o.probeAt || !o.IsSettled() || o.isPending(wire.Probe) || o.isPending(wire.Near) {
		return
	}
	o.failedProbes++
	o.probeAt = o.now + tick<<min(o.failedProbes/8, 6)
	for tries := 32; tries > 0; tries-- {
		m := o.members.at(o.rng.IntN(o.members.n))
		if h := o.history[m.Addr]; (h == nil || h.latency == 0) && o.mayDialChord(m) {
			o.Dial(m.dial(wire.Probe))
			return
		}
	}
	o.dialNear(1) // all are known
}

// distanceProbed dials a member that was asked how far it is, if it is near.
func (o *Overlay) distanceProbed(d *Dial, node uint64) {
	latency, s := o.historyOf(d.Addr).latency, &o.scale
	isNear := s.multiZone && !isMuchFarther(latency, s.near) || !s.multiZone && isMuchFarther(s.minLatency, latency)
	if isNear && node == d.Node {
		o.Dial(Dial{Addr: d.Addr, Node: d.Node, Incarnation: d.Incarnation, Reason: wire.Near})
	}
}

// dialNear dials up to so many members that are known to be near, and returns how many it has
// found.
func (o *Overlay) dialNear(n int) int {
	if !o.scale.multiZone || len(o.dialed) == 0 {
		return 0
	}
	found := 0
	for i, at := 0, o.rng.IntN(len(o.dialed)); i < len(o.dialed) && found < n; i++ {
		h := o.history[o.dialed[(at+i)%len(o.dialed)]]
		if h == nil || h.latency == 0 || isMuchFarther(h.latency, o.scale.near) {
			continue
		}
		if m := o.members.member(h.node); m != nil && o.history[m.Addr] == h && o.mayDialChord(m) {
			if !o.Dial(m.dial(wire.Near)) {
				break
			}
			found++
		}
	}
	return found
}
