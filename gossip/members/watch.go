package members

import (
	"context"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// A watch is the event queue of one call to View.Watch. View.mu guards all fields except name and wake.
type watch struct {
	name      string                    // orders the watches of a node in a simulation
	wake      chan struct{}             // signals that an event may be available
	delivered map[gossip.NodeID]*Member // each member's state when its most recent event was computed
	queue     []gossip.NodeID           // members with pending changes, oldest change first
	queued    map[gossip.NodeID]bool    // the IDs in queue; true if the member's events get Event.Replay set
	events    []Event                   // undelivered events of the member most recently dequeued

	deliveredPeak, queuedPeak shrink.Peak
}

// enqueue adds a member to the queue, unless it is already queued, and wakes the consumer.
func (w *watch) enqueue(id gossip.NodeID, replay bool) {
	if _, ok := w.queued[id]; !ok {
		w.queued[id] = replay
		w.queue = append(w.queue, id)
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// pop returns the next event, or false if no change is pending. It computes a member's events only when it dequeues
// the member, by comparing the current state with the last one delivered. Several changes in between are therefore
// coalesced.
func (w *watch) pop(r *reducer) (e Event, ok bool) {
	for len(w.events) == 0 && len(w.queue) > 0 {
		id := w.queue[0]
		if w.queue = w.queue[1:]; len(w.queue) == 0 {
			w.queue = nil // free the array, which may have held every member
		}
		replay := w.queued[id]
		shrink.Delete(&w.queued, &w.queuedPeak, id)
		var base *Member
		w.events, base = diff(w.delivered[id], r.member(id))
		w.delivered[id] = base
		if base == nil {
			shrink.Delete(&w.delivered, &w.deliveredPeak, id)
		}
		for i := range w.events {
			w.events[i].Replay = replay
		}
	}
	if len(w.events) == 0 {
		return Event{}, false
	}
	e, w.events = w.events[0], w.events[1:]
	return e, true
}

// next blocks until w has an event and returns it. It returns false once the watch has stopped.
func (v *View) next(ctx context.Context, w *watch) (e Event, ok bool) {
	for {
		if contexts.Err(ctx) != nil {
			return Event{}, false
		}
		v.mu.Lock()
		_, live := v.watches[w]
		e, ok = w.pop(v.reducer)
		ended := v.ended
		v.mu.Unlock()
		if !live {
			return Event{}, false
		}
		if ok || ended {
			return e, ok
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
		case <-v.done:
		}
		hook.Of(v.g).Gate(w.name)
	}
}
