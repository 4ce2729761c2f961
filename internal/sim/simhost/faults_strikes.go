package simhost

// This file records which hosts each scheduled fault has met. It takes no lock of its own during a run, so it does not affect a
// seeded schedule.

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
)

// A Strike is a scheduled fault that has begun, with the state of all hosts while it could act. A fault that stops hosts acts
// only at its beginning, and any other until it ends.
type Strike struct {
	fault.Fault
	Step    int   // the result of Log.Steps in the step that began the fault
	Hosts   int   // the number of hosts that existed
	Up      []int // the hosts that were up at some time
	Crashed []int // the hosts that crashed

	index int // in World.faults
}

// Strikes returns the scheduled faults that have begun so far, in that order.
func (w *World) Strikes() []Strike {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.strikes)
}

// noteStrike records that the fault with index i begins. The caller must hold w.mu.
func (w *World) noteStrike(i int) {
	s := Strike{Fault: *w.faults.Fault(i), Step: w.log.Steps(), Hosts: len(w.hosts), index: i}
	for _, h := range w.hosts {
		if h.run != nil {
			s.Up = append(s.Up, h.id)
		}
	}
	w.strikes = append(w.strikes, s)
}

// updateStrikes calls f for each fault that can still act. The caller must hold w.mu.
func (w *World) updateStrikes(f func(*Strike)) {
	for i := range w.strikes {
		if s := &w.strikes[i]; w.faults.Active(s.index) && !activefaults.StopsNodes(s.Kind) {
			f(s)
		}
	}
}
