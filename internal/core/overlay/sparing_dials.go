package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// After an outage, all nodes may dial through one narrow link or broker. Their handshakes then queue behind each other and
// time out, and the nodes dial again, so the queue never drains. A node cannot tell such a queue from the outage itself. It
// therefore dials sparingly in both cases, until it has a link again (rule O19).

// beginSparingDials takes effect if the node has lost all its links, and a dial that began after that has had no answer for
// sparingAfter. A dial that fails quickly has not waited in a queue. No timer is set, because maintenance runs about as often.
//
// A dial-only node never dials sparingly. It makes few dials anyway, and must find a hub in time for the hubs not to suspect it.
func (o *Overlay) beginSparingDials() {
	isWaiting := func(d *Dial) bool { return d.At >= o.aloneAt && o.now-d.At >= sparingAfter }
	if o.aloneAt != 0 && !o.cfg.DialOnly && slices.ContainsFunc(o.dials, isWaiting) && !o.HasPeers() {
		o.dialsSparingly = true
	}
}

// sparingJoins returns the addresses among which a node that dials sparingly chooses its next join, given the seeds that it may dial.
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

// endSparingDials reports whether the node dialed sparingly and now has a peer.
func (o *Overlay) endSparingDials() bool {
	if !o.dialsSparingly || !o.HasPeers() {
		return false
	}
	o.dialsSparingly = false
	return true
}
