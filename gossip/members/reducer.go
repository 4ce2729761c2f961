package members

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A reducer is the state machine behind a View. It computes the member list from changes to two kinds of entries,
// descriptors and suspicions, which the package documentation describes. It never reads a clock; its caller passes
// in the current time. A reducer is not safe for concurrent use.
type reducer struct {
	forget time.Duration
	nodes  map[gossip.NodeID]*nodeState
	timed  map[gossip.NodeID]*nodeState // the subset of nodes that have a deadline

	nodesPeak, timedPeak shrink.Peak

	// next is the time at which the caller should call advanceTo. It is never later than the earliest deadline, but may
	// be earlier. It is zero only if no node has a deadline.
	next time.Time
}

// A nodeState is what the reducer knows about one node ID.
type nodeState struct {
	member    Member
	listed    bool  // the node is on the member list; if false, only its suspicions are tracked
	described bool  // the node's descriptor exists and has not expired
	missing   bool  // the node was a member before the local node restarted, and has not rejoined
	stamp     int64 // timestamp of the node's descriptor, in Unix nanoseconds

	// suspicions holds the unexpired reports that the node is unreachable. Each report refers to one version of the
	// node's descriptor, which may be an old one. The map key is the timestamp of that version, and the value is
	// the deadline by which the node must refute the report.
	suspicions map[int64]time.Time

	// deadline is the time of the member's next automatic change: either a suspect member becomes failed, or a
	// member without a descriptor is removed from the list. It is zero if neither is pending.
	deadline time.Time
}

func newReducer(forget time.Duration) *reducer {
	return &reducer{forget: forget, nodes: map[gossip.NodeID]*nodeState{},
		timed: map[gossip.NodeID]*nodeState{}}
}

// member returns a copy of the member with the given ID, or nil if it is not on the list.
func (r *reducer) member(id gossip.NodeID) *Member {
	if e := r.nodes[id]; e != nil && e.listed {
		m := e.member
		return &m
	}
	return nil
}

// apply processes a change to a descriptor or a suspicion. It returns the ID of the member that may have changed,
// or 0 if the event was irrelevant.
func (r *reducer) apply(now time.Time, e gossip.Event) gossip.NodeID {
	gone := e.Kind == gossip.Deleted || e.Kind == gossip.Expired
	if node, ok := syskeys.ParseNode(e.Key, gossip.KeyNodeIDPrefix+":"); ok {
		id := gossip.NodeID(node)
		if id == 0 || r.nodes[id] == nil && gone {
			return 0
		}
		r.applyDescriptor(now, r.node(id), id, e)
		return id
	}
	suspected, of, ok := syskeys.ParseSuspicion(e.Key)
	id := gossip.NodeID(suspected)
	if !ok || id == 0 || r.nodes[id] == nil && gone {
		return 0
	}
	node := r.node(id)
	_, known := node.suspicions[of]
	left, ok := syskeys.RefutationTimeout(string(e.Info.Value))
	switch {
	case gone:
		delete(node.suspicions, of)
	case !known && ok:
		node.suspicions[of] = now.Add(time.Duration(left) - e.Info.Known)
	}
	r.update(now, id, node)
	return id
}

// node returns the state of the node with the given ID, creating it if necessary.
func (r *reducer) node(id gossip.NodeID) *nodeState {
	e := r.nodes[id]
	if e == nil {
		e = &nodeState{member: Member{NodeID: id}, suspicions: map[int64]time.Time{}}
		r.nodes[id] = e
	}
	return e
}

func (r *reducer) applyDescriptor(now time.Time, e *nodeState, id gossip.NodeID, c gossip.Event) {
	d := syskeys.DecodeDescriptor(c.Info.Value)
	switch {
	case c.Kind == gossip.Expired:
		r.endDescriptor(now, e, StateFailed)
	case c.Kind == gossip.Deleted && c.Info.NodeID != id: // another node called View.Forget
		e.listed, e.described, e.deadline = false, false, time.Time{}
	case c.Kind == gossip.Deleted || c.Info.NodeID != id || d == nil || d.GetNodeId() != uint64(id):
		r.endDescriptor(now, e, StateLeft)
	default:
		if !e.listed || !e.described {
			e.member.State, e.member.Since = StateAlive, now
		}
		e.listed, e.described, e.missing, e.stamp = true, true, false, c.Info.Stamp.UnixNano()
		e.member.describe(d, string(c.Info.Value))
	}
	r.update(now, id, e)
}

// describe sets m's name, zone, address and descriptor from d and its encoded form.
func (m *Member) describe(d *gossip.NodeDescriptor, encoded string) {
	m.Network, m.Address, m.descriptor = d.GetAddress().GetNetwork(), d.GetAddress().GetAddress(), encoded
	m.Draining = d.GetDraining()
	if m.DialOnly = d.GetDialOnly(); m.DialOnly {
		// Omit the member's hubs, which d does not have, so that a change of hubs is not an Updated event.
		if b, err := d.MarshalVT(); err == nil {
			m.descriptor = string(b)
		}
	}
	if m.Name = d.GetName(); gossip.CheckName(m.Name) != nil {
		m.Name = ""
	}
	if m.Zone = syskeys.Zone(d.GetLocality()); m.Zone != "" && gossip.CheckName(m.Zone) != nil {
		m.Zone = ""
	}
}

// descriptorTTL is the TTL of a descriptor in clusters of up to 7,200 nodes. addMissing uses it as an estimate, because
// the real expiry of a missing node's descriptor is not known after a restart.
const descriptorTTL = 2 * time.Hour

// addMissing adds the node that d describes to the list as failed. It is for a node that was a member before the
// local node restarted and has not rejoined. The node stays on the list as long as any newly failed member would:
// until its descriptor would expire, plus the duration r.forget. addMissing returns the node's ID, or 0 if the node
// is already listed.
func (r *reducer) addMissing(now time.Time, d *gossip.NodeDescriptor) gossip.NodeID {
	id := gossip.NodeID(d.GetNodeId())
	text, err := d.MarshalVT()
	if err != nil || r.nodes[id] != nil && r.nodes[id].listed {
		return 0
	}
	e := r.node(id)
	e.listed, e.missing, e.deadline = true, true, now.Add(descriptorTTL+r.forget)
	e.member.State, e.member.Since = StateFailed, now
	e.member.describe(d, string(text))
	r.update(now, id, e)
	return id
}

// endDescriptor records that e's descriptor was deleted or has expired. The member enters state s, and is removed
// from the list after the duration r.forget.
func (r *reducer) endDescriptor(now time.Time, e *nodeState, s State) {
	if !e.described {
		return
	}
	e.described = false
	e.deadline = now.Add(r.forget)
	e.enter(now, s)
}

// forgetExpired removes a member from the list if it has failed and its descriptor has expired. It returns id if it
// removed the member, and 0 otherwise.
func (r *reducer) forgetExpired(now time.Time, id gossip.NodeID) gossip.NodeID {
	e := r.nodes[id]
	if e == nil || !e.listed || e.described || e.member.State != StateFailed {
		return 0
	}
	e.deadline = now
	r.update(now, id, e)
	return id
}

func (e *nodeState) enter(now time.Time, s State) {
	if e.member.State != s {
		e.member.State, e.member.Since = s, now
	}
}

// update recomputes e's state and deadline. It deletes e from the reducer if the node is not on the member list and
// has no suspicions.
func (r *reducer) update(now time.Time, id gossip.NodeID, e *nodeState) {
	if e.described {
		ends, suspected := e.suspicions[e.stamp]
		e.deadline = time.Time{}
		switch {
		case !suspected:
			e.enter(now, StateAlive)
		case now.Before(ends):
			e.deadline = ends
			e.enter(now, StateSuspect)
		default:
			e.enter(now, StateFailed)
		}
	} else if e.listed && !now.Before(e.deadline) {
		e.listed, e.deadline = false, time.Time{}
	}
	if !e.listed && len(e.suspicions) == 0 {
		shrink.Delete(&r.nodes, &r.nodesPeak, id)
	}
	if e.deadline.IsZero() {
		shrink.Delete(&r.timed, &r.timedPeak, id)
		return
	}
	r.timed[id] = e
	if r.next.IsZero() || e.deadline.Before(r.next) {
		r.next = e.deadline
	}
}

// advanceTo updates every member whose deadline is at or before the given time. It returns the sorted IDs of the
// members that may have changed.
func (r *reducer) advanceTo(now time.Time) []gossip.NodeID {
	if r.next.IsZero() || now.Before(r.next) {
		return nil
	}
	var due []gossip.NodeID
	for id, e := range r.timed {
		if !now.Before(e.deadline) {
			due = append(due, id)
		}
	}
	slices.Sort(due)
	for _, id := range due {
		r.update(now, id, r.timed[id])
	}
	r.next = time.Time{}
	for _, e := range r.timed {
		if r.next.IsZero() || e.deadline.Before(r.next) {
			r.next = e.deadline
		}
	}
	return due
}

// listed returns the sorted IDs of all listed members.
func (r *reducer) listed() []gossip.NodeID {
	ids := make([]gossip.NodeID, 0, len(r.nodes))
	for id, e := range r.nodes {
		if e.listed {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
