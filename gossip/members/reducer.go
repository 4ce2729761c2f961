package members

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A reducer is the state machine behind a View. It computes the member list from changes to descriptors and
// suspicions, and from the times that its caller passes in. It does not read a clock and is not safe for concurrent
// use.
type reducer struct {
	forget time.Duration
	nodes  map[gossip.NodeID]*nodeState
	timed  map[gossip.NodeID]*nodeState // the subset of nodes that have a deadline

	// next is when advance should be called. It is never later than the earliest deadline, but may be earlier. It
	// is zero only if no node has a deadline.
	next time.Time
}

// A nodeState is what the reducer knows about one node ID.
type nodeState struct {
	member    Member
	listed    bool  // the node is on the member list; if false, only its suspicions are tracked
	described bool  // the node's descriptor is live
	missing   bool  // the node was a member before the local node restarted, and has not rejoined
	stamp     int64 // timestamp of the node's descriptor, in Unix nanoseconds

	// suspicions holds the live suspicions of the node, including those of its older descriptors. The key is the
	// timestamp of the suspected descriptor, and the value is the deadline for refuting the suspicion.
	suspicions map[int64]time.Time

	// deadline is when the member next changes without any input: a suspicion times out, or a member without a
	// descriptor is removed from the list. It is zero if neither is pending.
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

// describe sets m's name, address and descriptor from d. The argument text is the encoding of d.
func (m *Member) describe(d *gossip.NodeDescriptor, text string) {
	m.Network, m.Address, m.descriptor = d.GetAddress().GetNetwork(), d.GetAddress().GetAddress(), text
	if m.Name = d.GetName(); gossip.CheckName(m.Name) != nil {
		m.Name = ""
	}
}

// descriptorTTL is the minimum time for which the descriptor of a failed node stays live in most clusters.
const descriptorTTL = 2 * time.Hour

// addMissing lists a node as failed because it was a member before the local node restarted and has not rejoined.
// The node stays on the list for as long as a member that failed just now would. addMissing returns the node's ID,
// or 0 if the node is already listed.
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
// from the list once r.forget has passed.
func (r *reducer) endDescriptor(now time.Time, e *nodeState, s State) {
	if !e.described {
		return
	}
	e.described = false
	e.deadline = now.Add(r.forget)
	e.enter(now, s)
}

// forgetExpired removes a failed member whose descriptor has expired from the list. It returns id, or 0 if the
// member is not in that state.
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

// update recomputes e's state and deadline, and discards e once it is neither listed nor suspected.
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
		delete(r.nodes, id)
	}
	if e.deadline.IsZero() {
		delete(r.timed, id)
		return
	}
	r.timed[id] = e
	if r.next.IsZero() || e.deadline.Before(r.next) {
		r.next = e.deadline
	}
}

// advance processes all deadlines up to and including now. It returns the sorted IDs of the members that may have
// changed.
func (r *reducer) advance(now time.Time) []gossip.NodeID {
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
