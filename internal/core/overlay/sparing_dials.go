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
//
// After a few deployments, most members may have failed long before the outage. They must not hold up the joins to the others, but
// they may also be the only ones left, so one further join at a time goes to them.
func (o *Overlay) sparingJoins(seeds []wire.Addr) []wire.Addr {
	wasAlive := make(map[wire.Addr]bool, o.members.n) // has an element for the address of every member
	for m := range o.members.all() {
		is := wasAlive[m.Addr] || o.wasRecentlyAlive(m)
		wasAlive[m.Addr], wasAlive[m.Addr.AsSeed()] = is, is
	}
	isLikely := func(a wire.Addr) bool {
		is, isAdvertised := wasAlive[a]
		return is || !isAdvertised && o.hasAnswered(a)
	}
	isSeed := make(map[wire.Addr]bool, len(o.seeds))
	for _, a := range o.seeds {
		isSeed[a] = true
	}
	isEarlierMember := func(a wire.Addr) bool { return !wasAlive[a] && !isSeed[a] && !isSeed[a.AsSeed()] }
	isJoining := func(to func(wire.Addr) bool) bool {
		return slices.ContainsFunc(o.dials, func(d *Dial) bool { return d.Reason == wire.Join && to(d.Addr) })
	}
	others := slices.DeleteFunc(o.joinableMembers(), func(a wire.Addr) bool { return isSeed[a] || isSeed[a.AsSeed()] })
	if isJoining(isLikely) {
		seeds, others = slices.DeleteFunc(seeds, isLikely), slices.DeleteFunc(others, isLikely)
	}
	if isJoining(isEarlierMember) {
		others = slices.DeleteFunc(others, isEarlierMember)
	}
	// Half of the joins go to the other members, or dead seeds could keep the node from ever dialing one.
	if len(others) == 0 || len(seeds) > 0 && o.rng.IntN(2) != 0 {
		return seeds
	}
	// The members that failed earlier get a few of those joins, because the recent ones may all refuse their dials quickly.
	recent := slices.DeleteFunc(slices.Clone(others), func(a wire.Addr) bool { return !wasAlive[a] })
	if len(recent) == 0 || len(recent) == len(others) || o.rng.IntN(anyMemberJoins) == 0 {
		return others
	}
	return recent
}

// wasRecentlyAlive reports whether this node took m to be alive until shortly before it lost its last link. A member that was
// already suspected when this node learned of it does not count.
func (o *Overlay) wasRecentlyAlive(m *member) bool {
	return !m.IsLost || m.lostChangedAt >= max(o.aloneAt-recentlyAlive, m.since+settleTime)
}

// endSparingDials reports whether the node dialed sparingly and now has a peer.
func (o *Overlay) endSparingDials() bool {
	if !o.dialsSparingly || !o.HasPeers() {
		return false
	}
	o.dialsSparingly = false
	return true
}
