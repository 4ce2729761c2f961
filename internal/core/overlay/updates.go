package overlay

import "cmp"

// Member returns the member with the given node ID. ok is false if there is no such member.
func (o *Overlay) Member(node uint64) (m Member, ok bool) {
	if m := o.members.member(node); m != nil {
		return m.Member, true
	}
	return m, false
}

// CountLowerIDs returns the number of live members whose ID is lower than node.
func (o *Overlay) CountLowerIDs(node uint64) int {
	n := 0
	for m := range o.members.all() {
		if m.Node < node && !m.IsLost {
			n++
		}
	}
	return n
}

// SetSelf sets this node's ID.
func (o *Overlay) SetSelf(node uint64) {
	o.self = node
	o.Remove(node) // an earlier incarnation of this node may be listed as a member
	o.maintainAt = max(o.now, 1)
}

// SetMember adds or updates the member x, which must not be this node.
func (o *Overlay) SetMember(x Member) {
	if m := o.members.member(x.Node); m != nil {
		if m.Zone != x.Zone {
			m = o.members.edit(m)
			m.Zone = x.Zone
			o.relabeled()
		}
		o.setLost(m, x.IsLost)
		m = o.members.member(x.Node)
		x.IsSuspected = m.IsSuspected
		if m.Member != x {
			m = o.members.edit(m)
			o.recheckSeeds(m)
			x.IsSuspected = x.IsLost
			m.Member, m.since, m.refutations = x, o.now, 0
			if h := o.history[x.Addr]; h != nil {
				*h = history{isSeed: h.isSeed, usedAt: o.now} // the member has restarted, so reset the backoff
			}
			o.maintainIn(o.quietPeriod())
		}
		return
	}
	m := &member{Member: x, pos: position(x.Node), since: o.now}
	m.IsSuspected, m.IsLost = x.IsLost, false // setLost below sets IsLost and updates the count
	o.members.insert(m)
	o.ringVersion++
	o.setLost(m, x.IsLost)
	if h := o.history[x.Addr]; h != nil && h.fails+h.busy > 0 && o.cfg.DialOnly && o.Linked(x.Node) == nil {
		*h = history{isSeed: h.isSeed} // a new process listens there, and it cannot dial this one
	}
	if !x.IsLost {
		o.endFailureBackoff(x.Addr)
	}
	o.newMember()
}

// SetSuspected records that a suspicion of the given member was published or removed. isSuspicion is true if it was
// published. isLost is true if the member's current descriptor is suspected now.
func (o *Overlay) SetSuspected(node uint64, isSuspicion, isLost bool) {
	m := o.members.member(node)
	if !m.IsSuspected && isSuspicion {
		m = o.members.edit(m)
		m.IsSuspected = true
	}
	o.setLost(m, isLost)
}

// Remove removes the member with the given node ID, if there is one.
func (o *Overlay) Remove(node uint64) {
	m := o.members.member(node)
	if m == nil {
		return
	}
	if m.IsLost {
		o.lost--
	}
	if (m.unlinkedAt != 0 || o.Linked(node) != nil) && o.isNearby(node) {
		o.peerLeftAt = o.now
	}
	o.changedAt = o.now
	o.recheckSeeds(m)
	o.rememberFormer(m.Member)
	o.members.remove(m)
	o.ringVersion++
	o.maintainIn(0)
}

// setLost sets whether m is currently suspected. A suspected member is not chosen for ring links or random links
// until it has refuted the suspicion.
func (o *Overlay) setLost(m *member, isLost bool) {
	if m.IsLost == isLost {
		return
	}
	o.changedAt = o.now
	m = o.members.edit(m)
	m.lostChangedAt = o.now
	o.ringVersion++
	m.IsLost = isLost
	if isLost {
		o.lost++
		o.recheckSeeds(m)
	} else {
		o.lost--
		m.refutations++
		o.endFailureBackoff(m.Addr)
	}
	o.maintainIn(o.quietPeriod())
}

// newMember records the arrival of a new member. The bootstrapping phase is over once a member arrives after a
// pause, or long after the first member.
func (o *Overlay) newMember() {
	now, latency := max(o.now, 1), o.Latency() // now must not be 0, which in lastNew means "never"
	if o.lastNew == 0 {
		o.firstNew, o.firstMemberAt = now, now
	}
	if o.bootstrapping && o.lastNew > 0 && (now > o.lastNew+10*latency || now > o.firstMemberAt+50*latency) {
		o.bootstrapping = false
	}
	o.lastNew, o.changedAt = now, now
	o.maintainIn(o.quietPeriod())
}

// recheckSeeds resets the probe backoff of the seeds that m advertised or that led to m, because a different node
// may be at those addresses now.
func (o *Overlay) recheckSeeds(m *member) {
	for _, a := range o.seeds {
		if h := o.historyOf(a); a == m.Addr || h.node == m.Node {
			h.probes = 0
		}
	}
}

// Begin initializes a new overlay with the members of b, as if they had all just arrived. It returns false if b is
// empty. Only simulations use it.
func (o *Overlay) Begin(b *Base) bool {
	if b.members.n == 0 {
		return false
	}
	o.members, o.lost = b.members.share(), b.lost
	o.ringVersion++
	if o.self != 0 {
		o.Remove(o.self) // the Base may list this node as a member
	}
	now := max(o.now, 1) // now must not be 0, which in lastNew means "never"
	o.firstNew, o.firstMemberAt, o.lastNew = now, now, now
	o.maintainIn(o.quietPeriod())
	return true
}

// Resume marks the node as having already joined an established cluster. Only simulations use it.
func (o *Overlay) Resume() { o.bootstrapping, o.joined = false, true }

// RingVersion returns a number that changes whenever a member joins, leaves, is suspected or refutes a suspicion.
func (o *Overlay) RingVersion() uint64 { return uint64(o.ringVersion) }

// PlaceOnRing returns this node's successor and index on the ring of the members that are not suspected, and the size of
// that ring. The successor is nil unless the node has links to two different neighbors on the ring.
func (o *Overlay) PlaceOnRing() (successor *Peer, index, size int) {
	var first, last *member
	own := position(o.self)
	for m := range o.members.from(o.members.after(o.self)) {
		if m.IsLost {
			continue
		}
		first, last, size = cmp.Or(first, m), m, size+1
		if m.pos < own {
			index++
		}
	}
	if first == last || o.Linked(last.Node) == nil {
		return nil, 0, 0
	}
	return o.Linked(first.Node), index, size + 1
}
