package liveness

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
)

// departures delays the news that a member has left until its earlier writes are visible, so that an application can
// treat the departure as the end of the member's events, counts and entries. Only the event loop may use it.
//
// The tombstone of the descriptor is the member's last write, but it often arrives first. A backlog that needs several
// frames carries the overwrites of keys in each of them, and a frame that follows a lost one is applied immediately.
// The core acts on the tombstone without delay, so the member is neither dialed nor suspected in the meantime.
type departures struct {
	cfg LoopConfig

	held []*heldDeparture // in order of arrival
}

// A heldDeparture is the tombstone of a member that has left, which waits for the member's earlier writes.
type heldDeparture struct {
	change  core.Change
	timer   *jobs.Timer // nil until the end of the step in which the tombstone arrived
	overdue bool        // whether the timer has fired
}

// isDeparture reports whether c is another node's deletion of its own descriptor.
func isDeparture(c core.Change) bool {
	if c.Kind != core.Deleted || c.Record.From == 0 {
		return false
	}
	id, ok := descriptorNode(c.Record.Key())
	return ok && id == c.Record.Node
}

// reorder returns the changes to publish after a step of the core: those of the step except departures, followed by
// the departures that need not wait any longer. It does not modify changes.
func (d *departures) reorder(changes []core.Change) []core.Change {
	if len(d.held) == 0 && !slices.ContainsFunc(changes, isDeparture) {
		return changes
	}

	var result []core.Change
	for _, c := range changes {
		// If the member has returned, the changes of its descriptor must stay in order.
		result = d.release(result, func(h *heldDeparture) bool {
			return h.change.Record.Key() == c.Record.Key()
		})
		if isDeparture(c) {
			d.held = append(d.held, &heldDeparture{change: c})
		} else {
			result = append(result, c)
		}
	}

	result = d.release(result, func(h *heldDeparture) bool {
		return h.overdue || d.cfg.Core().HasWritesBefore(h.change.Record)
	})

	for _, h := range d.held {
		// The writes are lost if the member has exited before sending them. Wait as long as for a suspected member, so
		// that a departure is not reported later than a crash would be.
		if h.timer == nil {
			h.timer = d.cfg.Jobs.After(core.RefutePings*d.cfg.Ping, func() {
				h.overdue = true
				d.cfg.Publish(nil, d.cfg.Jobs.Now())
			})
		}
	}
	return result
}

// release appends the held departures for which isDue returns true to changes, and forgets them.
func (d *departures) release(changes []core.Change, isDue func(*heldDeparture) bool) []core.Change {
	d.held = slices.DeleteFunc(d.held, func(h *heldDeparture) bool {
		if !isDue(h) {
			return false
		}
		h.timer.Stop()
		changes = append(changes, h.change)
		return true
	})
	return changes
}
