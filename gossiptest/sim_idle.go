package gossiptest

// This file detects faults and scheduled functions that have done nothing, whatever the code under test is.

import (
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// An appointment stands for all functions with the same code that were passed to At or Interleave. It is no mistake if a loop, or
// a function that schedules itself, leaves some of them waiting.
type appointment struct {
	code    uintptr
	due     time.Duration // of the first one
	hasRun  atomic.Bool
	earlier *appointment
}

// track returns a function that calls f, which is due at the given time, and records that it has done so. It takes no lock, so it
// does not affect a seeded schedule.
func (s *Sim) track(due time.Duration, f func()) func() {
	code := reflect.ValueOf(f).Pointer()
	var found *appointment
	for found == nil {
		head := s.appointments.Load()
		for found = head; found != nil && found.code != code; {
			found = found.earlier
		}
		if found == nil {
			s.appointments.CompareAndSwap(head, &appointment{code: code, due: due, earlier: head})
		}
	}
	return func() {
		found.hasRun.Store(true)
		f()
	}
}

// String identifies the function by its position, or by its name if it is a method value, which has no position.
func (a *appointment) String() string {
	f := runtime.FuncForPC(a.code)
	if f == nil {
		return "a nil function"
	}
	if file, line := f.FileLine(a.code); filepath.Ext(file) == ".go" {
		return fmt.Sprintf("the function at %s:%d", filepath.Base(file), line)
	}
	return filepath.Base(f.Name())
}

// idleSteps returns the warnings about a run that has ended with the given number of hosts. s.mu must be held.
func (s *Sim) idleSteps(hosts int) []warning {
	list := idleFaults(s.coverage.chosen, s.coverage.imposed, hosts)
	var first *appointment
	for a := s.appointments.Load(); a != nil; a = a.earlier {
		if !a.hasRun.Load() && (first == nil || a.due <= first.due) {
			first = a
		}
	}
	if first != nil {
		list = append(list, warning{what: "a function passed to At never ran", advisory: true, detail: fmt.Sprintf(
			"the test returned at %v, and %v was due at %v; call Sim.RunFor to get there", s.coverage.returned, first, first.due)})
	}
	return list
}

// idleFaults returns the warnings about the faults that cannot affect a network with the given number of nodes. The scheduled
// faults last for their duration, and the imposed ones until the test ends them.
func idleFaults(scheduled, imposed fault.Schedule, nodes int) (list []warning) {
	// A test that draws its faults at random may draw an idle one, but then others of the same kind have an effect.
	check := func(faults fault.Schedule, isIdle func(fault.Fault) bool, what string, describe func(fault.Fault) string) {
		for _, k := range fault.Kinds() {
			ofKind := slices.DeleteFunc(slices.Clone(faults), func(f fault.Fault) bool { return f.Kind != k })
			if i := slices.IndexFunc(ofKind, isIdle); i >= 0 {
				isAlwaysIdle := !slices.ContainsFunc(ofKind, func(f fault.Fault) bool { return !isIdle(f) })
				list = append(list, warning{what: fmt.Sprintf("a fault of kind %v %s", k, what), detail: describe(ofKind[i]),
					advisory: true, failsIfConstant: isAlwaysIdle})
			}
		}
	}
	check(scheduled, lastsNoTime, "lasted no time", func(f fault.Fault) string { return f.String() + "; set Fault.For" })
	check(slices.Concat(scheduled, imposed), func(f fault.Fault) bool { return separatesNothing(f, nodes) }, "separated no nodes",
		func(f fault.Fault) string {
			return fmt.Sprintf("it has only one side, the nodes %v; leave some nodes on the other side", f.Nodes)
		})
	return list
}

// lastsNoTime reports whether f needs a duration, but has none set. A host that goes down for no time still restarts.
func lastsNoTime(f fault.Fault) bool {
	return f.For == 0 && !slices.Contains([]fault.Kind{fault.Crash, fault.Wipe, fault.Restart, fault.Silence, fault.PowerLoss}, f.Kind)
}

// separatesNothing reports whether f acts between two sets of nodes, but has no two nodes to act between.
func separatesNothing(f fault.Fault, nodes int) bool {
	distinct := func(list []int) int { return len(slices.Compact(slices.Sorted(slices.Values(list)))) }
	switch f.Kind {
	case fault.Partition, fault.Flap:
		return distinct(f.Nodes) == nodes
	case fault.OneWay, fault.LinkRate, fault.MTU:
		return len(f.To) > 0 && distinct(slices.Concat(f.Nodes, f.To)) == 1
	}
	return false
}
