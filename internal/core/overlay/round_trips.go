package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// In a cluster that spans several zones, a node replaces most of its links to far peers with links to near ones. It
// finds near members by probing members at random and measuring the round-trip time.

// probeDistance probes a random member to measure its latency, if this node has links to far peers that should be
// replaced. Probes become less frequent the longer they fail to find a near member.
func (o *Overlay) probeDistance() {
	if o.linksWithinZone() { // the labels already say which members are near
		if o.tooFar() != nil && o.IsStable() && !o.isPending(wire.Near) && !o.isSaturated() {
			o.dialMates(1, wire.Near)
		}
		return
	}
	isFarToSome := func() bool { return slices.ContainsFunc(o.peers, func(p *Peer) bool { return p.Up && p.SaysFar }) }
	if o.scale.multiZone && o.tooFar() == nil || !o.scale.multiZone && !isFarToSome() {
		return
	}
	if o.now < o.probeAt || !o.IsStable() || o.isPending(wire.Probe) || o.isPending(wire.Near) {
		return
	}
	o.failedProbes++
	o.probeAt = o.now + backoff.New[int64](tick, 64*tick).At(o.failedProbes/8)
	for tries := 32; tries > 0; tries-- {
		m := o.members.at(o.rng.IntN(o.members.n))
		if h := o.history[m.Addr]; (h == nil || h.latency == 0) && o.mayDialChord(m) {
			o.Dial(m.dial(wire.Probe))
			return
		}
	}
	o.dialNear(1) // no member is left to probe, so dial one that is known to be near
}

// distanceProbed handles the response to a latency probe. If the member turned out to be near, it dials a link to
// it. Responses to the probes of a sweep also arrive here, and are passed on to sweepAnswered.
func (o *Overlay) distanceProbed(d *Dial, node uint64) {
	if d.IsSweep {
		o.sweepAnswered(d, node)
		return
	}
	latency, s := o.historyOf(d.Addr).latency, &o.scale
	isNear := s.multiZone && !isMuchFarther(latency, s.near) || !s.multiZone && isMuchFarther(s.minLatency, latency)
	if isNear && !o.linksWithinZone() && node == d.Node && !o.IsStalled(d.Addr) {
		o.Dial(Dial{Addr: d.Addr, Node: d.Node, Incarnation: d.Incarnation, Reason: wire.Near})
	}
}

// dialNear dials up to n members that are known to be near, and returns the number of dials that it started.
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
