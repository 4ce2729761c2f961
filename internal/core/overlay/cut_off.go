package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// After an outage, all nodes may dial through one narrow link or broker. Their handshakes then queue behind each other and
// time out, and the nodes dial again, so the queue never drains. A node cannot tell such a queue from the outage itself. It
// therefore counts as cut off in both cases, and dials sparingly until it has a link again (rule O19).

// noteCutOff makes the node cut off if it has lost all its links, and a dial that began after that has had no answer for
// cutOffAfter. A dial that fails quickly has not waited in a queue. No timer is set, because maintenance runs about as often.
//
// A dial-only node is never cut off. It makes few dials anyway, and must find a hub in time for the hubs not to suspect it.
func (o *Overlay) noteCutOff() {
	isWaiting := func(d *Dial) bool { return d.At >= o.isolatedAt && o.now-d.At >= cutOffAfter }
	if o.isolatedAt != 0 && !o.cfg.DialOnly && slices.ContainsFunc(o.dials, isWaiting) && !o.HasPeers() {
		o.isCutOff = true
	}
}

// sparingJoins returns the addresses among which a node that is cut off chooses its next join, given the seeds that it may dial.
//
// Only one join at a time goes to an address at which the node knows of a node, because that is likely to lead to a handshake.
// Other seeds are probably unused, so they cost little, and a long list of them would take minutes one at a time.
func (o *Overlay) sparingJoins(seeds []wire.Addr) []wire.Addr {
	advertised := make(map[wire.Addr]bool, o.members.n)
	for m := range o.members.all() {
		advertised[m.Addr], advertised[m.Addr.AsSeed()] = true, true
	}
	isKnown := func(a wire.Addr) bool { return advertised[a] || o.hasAnswered(a) }
	if slices.ContainsFunc(o.dials, func(d *Dial) bool { return d.Reason == wire.Join && isKnown(d.Addr) }) {
		return slices.DeleteFunc(seeds, isKnown)
	}
	// Half of the joins go to the other members, or dead seeds could keep the node from ever dialing one.
	isSeed := make(map[wire.Addr]bool, len(seeds))
	for _, a := range seeds {
		isSeed[a] = true
	}
	others := slices.DeleteFunc(o.joinableMembers(), func(a wire.Addr) bool { return isSeed[a] || isSeed[a.AsSeed()] })
	if len(others) > 0 && (len(seeds) == 0 || o.rng.IntN(2) == 0) {
		return others
	}
	return seeds
}

// endCutOff reports whether the node was cut off and now has a peer.
func (o *Overlay) endCutOff() bool {
	if !o.isCutOff || !o.HasPeers() {
		return false
	}
	o.isCutOff = false
	return true
}
