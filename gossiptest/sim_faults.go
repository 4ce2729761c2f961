package gossiptest

// This file schedules the faults of a run: those that the test requests, or else those of a replay.

import (
	"fmt"
	"math"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Faults schedules faults, whose times are measured from the start of the run. Faults may overlap. The method
// panics if a fault is invalid or begins in the past. It may be called from any goroutine of the test.
//
// A fault names hosts by [Host.Index], and may name one that [Cluster.Add] has yet to create. It then affects the host from
// its creation on, except that it stops only hosts that exist when it begins. The run fails if the host is never created.
//
// The test fails if none of its faults has an effect, for example because it returns before they begin; see [Sim.AllowNoEffect].
func (s *Sim) Faults(faults ...fault.Fault) { s.addFaults(faults, true) }

// addFaults implements Faults. chosen is false if Chaos drew the faults.
func (s *Sim) addFaults(faults []fault.Fault, chosen bool) {
	now, hosts := s.Now(), s.world.Len()
	var early fault.Schedule
	for i := range faults {
		switch err := faults[i].Check(hosts); {
		case err == nil:
		case hosts == 0:
			panic("gossiptest: Faults: " + err.Error() + ": call NewCluster first")
		case faults[i].Check(math.MaxInt) != nil:
			panic("gossiptest: Faults: " + err.Error())
		default:
			early = append(early, faults[i])
		}
		if faults[i].At < now {
			panic(fmt.Sprintf("gossiptest: Faults: %v is in the past at %v", &faults[i], now))
		}
	}
	s.mu.Lock()
	s.earlyFaults = append(s.earlyFaults, early...)
	s.hasEarlyFaults.Store(len(s.earlyFaults) > 0)
	if s.override != nil {
		faults = s.takeFaults(now)
	}
	s.faultCalls = append(s.faultCalls, now)
	s.schedule = append(s.schedule, faults...)
	if chosen {
		s.coverage.chosen = append(s.coverage.chosen, faults...)
	}
	for _, f := range faults {
		s.coverage.faultStarts = append(s.coverage.faultStarts, f.At)
	}
	s.mu.Unlock()
	for _, f := range faults {
		s.world.Schedule(f, faultHandler{s})
	}
}

// checkFaultHosts fails the run if the test has passed a fault to Faults or Impose for a host that it has never created. It normally
// takes no lock, so it does not affect a seeded schedule.
func (s *Sim) checkFaultHosts() {
	if !s.hasEarlyFaults.Load() {
		return
	}
	s.mu.Lock()
	early, hasFailed := s.earlyFaults, len(s.failures) > 0
	s.mu.Unlock()
	if err := early.Check(s.world.Len()); err != nil && !hasFailed { // a test that fails may return before it adds the host
		s.Errorf("gossiptest: the test has never created a host: %v", err)
	}
}

// takeFaults is used when a run is replayed with a fixed list of faults, s.override.Faults. It removes and returns
// the faults to schedule for the current call to Sim.Faults. Faults that belong to a later call stay in the
// list, because the test may wait for all scheduled faults to end before making that call. s.mu must be held.
func (s *Sim) takeFaults(now time.Duration) (fit fault.Schedule) {
	next := time.Duration(math.MaxInt64)
	if n := len(s.faultCalls) + 1; n < len(s.override.CallTimes) {
		next = s.override.CallTimes[n]
	}
	left := s.override.Faults[:0]
	for _, f := range s.override.Faults {
		switch {
		case f.At >= next:
			left = append(left, f)
		case f.At < now, f.Check(math.MaxInt) != nil:
			s.unusedFaults = true
		default:
			fit = append(fit, f)
		}
	}
	s.override.Faults = left
	return fit
}
