package liveness

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
)

// LoopConfig holds the settings and dependencies of Delays and Removals, which call its functions on the event loop.
type LoopConfig struct {
	Ping, Sentinel time.Duration // see gossip.Timers

	Tracker *Tracker
	Jobs    *jobs.Runner
	Core    func() *core.Core
	Write   func(core.Command)            // passes a write straight to the core
	Publish func([]core.Change, core.Now) // passes changes to Delays.Filter, and makes the result visible
}

// Delays holds back the changes of membership that readers must not see yet. Only the event loop may use it.
type Delays struct {
	changes    heldChanges
	departures departures
}

// NewDelays returns a Delays that holds no changes.
func NewDelays(cfg LoopConfig) *Delays {
	return &Delays{changes: heldChanges{cfg: cfg}, departures: departures{cfg: cfg}}
}

// Filter returns the changes to publish after a step of the core that has made the given ones. It does not modify changes.
func (d *Delays) Filter(changes []core.Change) []core.Change {
	return d.departures.reorder(d.changes.filter(changes))
}
