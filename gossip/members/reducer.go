package members

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// reducer is a state machine: changes of infos and the passing of time go in, members come out. It
// has no clock and no lock.
type reducer struct {
	forget  time.Duration
	entries map[gossip.NodeID]*entry
	timed   map[gossip.NodeID]*entry // entries with a deadline
	next    time.Time                // the earliest deadline, or a time before it; zero: none
}

type entry struct {
	member    Member
	listed    bool  // it is or was a member; otherwise there are only suspicions
	described bool  // its descriptor is live
	missing   bool  // it has not come back since this node last ran
	stamp     int64 // of the descriptor, in nanoseconds

	// suspicions has the live suspicions by the suspected stamp, also those of older descriptors.
	// The value is when the time to answer ends.
	suspicions map[int64]time.Time

	deadline time.Time // zero: none
}

func newReducer(forget time.Duration) *reducer {
	return &reducer{forget: forget, entries: map[gossip.NodeID]*entry{},
		timed: map[gossip.NodeID]*entry{}}
}

// member returns a copy of a listed member, or nil.
func (r *reducer) member(id gossip.NodeID) *Member {
	if e := r.entries[id]; e != nil && e.listed {
		m := e.member
		return &m
	}
	return nil
}

// apply processes a change. It returns the ID of the node whose member may have changed, or 0.
func (r *reducer) apply(now time.Time, e gossip.Event) gossip.NodeID {
	gone := e.Kind == gossip.Deleted || e.Kind == gossip.Expired
	if node, ok := syskeys.ParseNode(e.Key, gossip.KeyNodeIDPrefix+":"); ok {
		id := gossip.NodeID(node)
		if id == 0 || r.entries[id] == nil && gone {
			return 0
		}
		r.applyDescriptor(now, r.entry(id), id, e)
		return id
	}
	suspected, of, ok := syskeys.ParseSuspicion(e.Key)
	id := gossip.NodeID(suspected)
	if !ok || id == 0 || r.entries[id] == nil && gone {
		return 0
	}
	node := r.entry(id)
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

func (r *reducer) entry(id gossip.NodeID) *entry {
	e := r.entries[id]
	if e == nil {
		e = &entry{member: Member{NodeID: id}, suspicions: map[int64]time.Time{}}
		r.entries[id] = e
	}
	return e
}

func (r *reducer) applyDescriptor(now time.Time, e *entry, id gossip.NodeID, c gossip.Event) {
	d := syskeys.DecodeDescriptor(c.Info.Value)
	switch {
	case c.Kind == gossip.Expired:
		r.endDescriptor(now, e, StateFailed)
	case c.Kind == gossip.Deleted && c.Info.NodeID != id: // by View.Forget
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

// describe takes over what a descriptor says, which is encoded in text.
func (m *Member) describe(d *gossip.NodeDescriptor, text string) {
	m.Network, m.Address, m.descriptor = d.GetAddress().GetNetwork(), d.GetAddress().GetAddress(), text
	if m.Name = d.GetName(); gossip.CheckName(m.Name) != nil {
		m.Name = ""
	}
}

// descriptorLife is for how long the descriptor of a node that fails stays at least, in most networks.
const descriptorLife = 2 * time.Hour

// miss lists a node as failed that was a member before this one restarted, unless it is listed. It returns
// the ID, or 0. The node stays on the list for as long as one that fails now.
func (r *reducer) miss(now time.Time, d *gossip.NodeDescriptor) gossip.NodeID {
	id := gossip.NodeID(d.GetNodeId())
	text, err := d.MarshalVT()
	if err != nil || r.entries[id] != nil && r.entries[id].listed {
		return 0
	}
	e := r.entry(id)
	e.listed, e.missing, e.deadline = true, true, now.Add(descriptorLife+r.forget)
	e.member.State, e.member.Since = StateFailed, now
	e.member.describe(d, string(text))
	r.update(now, id, e)
	return id
}

// endDescriptor records that the descriptor of e is gone. s is the state of the member from now on.
func (r *reducer) endDescriptor(now time.Time, e *entry, s State) {
	if !e.described {
		return
	}
	e.described = false
	e.deadline = now.Add(r.forget)
	e.enter(now, s)
}

// forgetExpired takes a failed member off the list if its descriptor has expired. It returns the ID of the
// member, or 0 if there is no such one.
func (r *reducer) forgetExpired(now time.Time, id gossip.NodeID) gossip.NodeID {
	e := r.entries[id]
	if e == nil || !e.listed || e.described || e.member.State != StateFailed {
		return 0
	}
	e.deadline = now
	r.update(now, id, e)
	return id
}

func (e *entry) enter(now time.Time, s State) {
	if e.member.State != s {
		e.member.State, e.member.Since = s, now
	}
}

// update sets the state and the next deadline of e.
func (r *reducer) update(now time.Time, id gossip.NodeID, e *entry) {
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
		delete(r.entries, id)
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

// advance processes the deadlines until now. It returns the sorted IDs of the nodes whose member
// may have changed.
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
	ids := make([]gossip.NodeID, 0, len(r.entries))
	for id, e := range r.entries {
		if e.listed {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
