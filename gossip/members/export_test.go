package members

import (
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// These types give the tests of package members_test access to the state machine.

// Reducer wraps the state machine of a View, together with a watch that is drained after every input.
type Reducer struct {
	r *reducer
	w watch
}

// Change is an input of a Reducer.
type Change struct {
	Kind       gossip.EventKind
	Key, Value string
	Origin     gossip.NodeID
	Stamp      time.Time
}

// NewReducer returns a Reducer without members.
func NewReducer(forget time.Duration) *Reducer {
	return &Reducer{newReducer(forget), watch{
		wake: make(chan struct{}, 1), delivered: map[gossip.NodeID]*Member{},
		queued: map[gossip.NodeID]bool{},
	}}
}

// Take applies a change and returns the resulting events.
func (r *Reducer) Take(now time.Time, c Change) []Event {
	id := r.r.apply(now, gossip.Event{
		Kind: c.Kind, Key: c.Key, Info: gossip.Info{Value: []byte(c.Value), NodeID: c.Origin, Stamp: c.Stamp},
	})
	if id != 0 {
		r.w.enqueue(id, false)
	}
	return r.events()
}

// Advance processes the deadlines up to now and returns the resulting events.
func (r *Reducer) Advance(now time.Time) []Event {
	for _, id := range r.r.advanceTo(now) {
		r.w.enqueue(id, false)
	}
	return r.events()
}

func (r *Reducer) events() (events []Event) {
	for {
		e, ok := r.w.pop(r.r)
		if !ok {
			return events
		}
		events = append(events, e)
	}
}

// Next returns the earliest deadline, or zero.
func (r *Reducer) Next() time.Time { return r.r.next }

// Members returns all listed members.
func (r *Reducer) Members() []Member {
	var all []Member
	for _, id := range r.r.listed() {
		all = append(all, *r.r.member(id))
	}
	return all
}

// Entries returns the number of nodes for which the Reducer holds state.
func (r *Reducer) Entries() int { return len(r.r.nodes) }

// Waiting returns how many nodes have a deadline.
func (r *Reducer) Waiting() int { return len(r.r.deadlines) }
