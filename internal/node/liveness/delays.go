package liveness

import "github.com/grapevine-go/grapevine/internal/core"

// Delays holds back two kinds of change that readers must not see yet: a peer's deletion of an entry that its owner is
// expected to write again, and the departure of a member whose earlier writes are still missing. Only the event loop may
// use it.
type Delays struct {
	changes    heldChanges
	departures departures
}

// NewDelays returns a Delays that holds no changes.
func NewDelays(cfg LoopConfig) *Delays {
	return &Delays{
		changes:    heldChanges{cfg: cfg},
		departures: departures{cfg: cfg},
	}
}

// Filter returns the changes to publish after a step of the core that has made the given ones. It omits those that have to
// wait, and adds earlier ones whose wait is over, so the loop must call it after every step, even one without changes. It
// does not modify changes, but may return the same slice.
func (d *Delays) Filter(changes []core.Change) []core.Change {
	changes = d.changes.filter(changes)
	return d.departures.reorder(changes)
}
