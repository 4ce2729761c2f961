package overlay

// Member returns a member, and whether there is one with that ID.
func (o *Overlay) Member(node uint64) (m Member, ok bool) {
	if m := o.members.member(node); m != nil {
		return m.Member, true
	}
	return m, false
}

// Below returns how many live members have a lower ID.
func (o *Overlay) Below(node uint64) int {
	n := 0
	for m := range o.members.all() {
		if m.Node < node && !m.IsLost {
			n++
		}
	}
	return n
}

// SetSelf gives the node its ID.
func (o *Overlay) SetSelf(node uint64) {
	o.self = node
	o.Remove(node) // an earlier life of its own
	o.maintainAt = max(o.now, 1)
}

// SetMember notes what the descriptor of another node says, and whether somebody suspects it.
func (o *Overlay) SetMember(x Member) {
	if m := o.members.member(x.Node); m != nil {
		o.setLost(m, x.IsLost)
		m = o.members.member(x.Node)
		if x.IsSuspected = m.IsSuspected; m.Member != x {
			m = o.members.edit(m)
			o.recheckSeeds(m)
			x.IsSuspected = x.IsLost
			m.Member, m.since = x, o.now
			if h := o.history[x.Addr]; h != nil {
				*h = history{isSeed: h.isSeed} // a new life deserves a new try
			}
			o.maintainIn(o.quietPeriod())
		}
		return
	}
	m := &member{Member: x, pos: position(x.Node), since: o.now}
	m.IsSuspected, m.IsLost = x.IsLost, false // setLost counts it
	o.members.insert(m)
	o.setLost(m, x.IsLost)
	o.newMember()
}

// SetSuspected notes that a suspicion of a member has come or gone, and whether somebody suspects
// the descriptor that stands.
func (o *Overlay) SetSuspected(node uint64, isSuspicion, isLost bool) {
	m := o.members.member(node)
	if !m.IsSuspected && isSuspicion {
		m = o.members.edit(m)
		m.IsSuspected = true
	}
	o.setLost(m, isLost)
}

// Remove forgets a member, if there is one with that ID.
func (o *Overlay) Remove(node uint64) {
	m := o.members.member(node)
	if m == nil {
		return
	}
	if m.IsLost {
		o.lost--
	}
	o.changedAt = o.now
	o.recheckSeeds(m)
	o.members.remove(m)
	o.maintainIn(0)
}

// setLost notes whether somebody suspects the descriptor of m. Nobody links to a lost member before
// it has answered.
func (o *Overlay) setLost(m *member, isLost bool) {
	if m.IsLost == isLost {
		return
	}
	o.changedAt = o.now
	m = o.members.edit(m)
	m.lostChangedAt = o.now
	if m.IsLost = isLost; isLost {
		o.lost++
		o.recheckSeeds(m)
	} else {
		o.lost--
	}
	o.maintainIn(o.quietPeriod())
}

// newMember notes when a member came last, by which a node knows whether its network is still
// assembling.
func (o *Overlay) newMember() {
	now, latency := max(o.now, 1), o.Latency() // 0 in lastNew says that nobody has come
	if o.lastNew == 0 {
		o.firstNew, o.firstMemberAt = now, now
	}
	if o.bootstrapping && o.lastNew > 0 && (now > o.lastNew+10*latency || now > o.firstMemberAt+50*latency) {
		o.bootstrapping = false
	}
	o.lastNew, o.changedAt = now, now
	o.maintainIn(o.quietPeriod())
}

// recheckSeeds has the seeds probed soon that have led to a member, or that it advertised: another
// node may answer there now.
func (o *Overlay) recheckSeeds(m *member) {
	for _, a := range o.seeds {
		if h := o.historyOf(a); a == m.Addr || h.node == m.Node {
			h.probes = 0
		}
	}
}

// Begin has a new overlay begin with the members of a base, as if they had just come. It reports
// whether there are any.
func (o *Overlay) Begin(b *Base) bool {
	if b.members.n == 0 {
		return false
	}
	o.members, o.lost = b.members.share(), b.lost
	if o.self != 0 {
		o.Remove(o.self) // an earlier life of its own, or the one that goes on
	}
	now := max(o.now, 1) // 0 says that nobody has come
	o.firstNew, o.firstMemberAt, o.lastNew = now, now, now
	o.maintainIn(o.quietPeriod())
	return true
}

// Resume has the node go on in a network that it has joined before.
func (o *Overlay) Resume() { o.bootstrapping, o.joined = false, true }
