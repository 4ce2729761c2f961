package gossiptest

// This file fails a test that has checked nothing, because a function of At never ran or no fault had an effect. The seeds are
// judged together: in a correct test, a random time or a random fault may miss in some of the runs.

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// AllowNoEffect lets the test pass although a function that it has passed to [Sim.At] or [Sim.Interleave] never runs, or although
// none of the faults of [Sim.Faults] and [Sim.Chaos] has an effect. By default, [Run] fails such a test after the last seed. Call
// AllowNoEffect if the function is a deadline, or in a row of a table whose faults are meant to miss:
//
//	s.AllowNoEffect()
//	s.At(time.Minute, func() { s.Fatal("the rollout is too slow") })
//
// A call in any run applies to all runs of the test. Run judges the runs together, because a random time or fault may miss with some
// seeds, and with GOSSIPTEST_SEED it only warns. Calls of At with the same function and call stack count as one, so a loop may
// schedule some of its calls after the end. Steps such as [Cluster.Partition] are not faults. A fault has no effect in these cases:
//
//   - The test returns before it begins.
//   - It has no For and stops no host, or its Amount changes nothing.
//   - None of its hosts is up when it would stop them. Wipe, Silence and PowerLoss also affect a host that is down but not removed.
//   - It is of another kind, and none of its hosts, or none on one side of it, is up while it lasts.
//   - It is a StoreTorn or StoreLost, and none of its hosts crashes while it lasts.
//   - The run never uses what it acts on: the simulated network, or the store, resolver or clock of its hosts.
func (s *Sim) AllowNoEffect() { s.allowsNoEffect.Store(true) }

// An effect records whether something that the test has scheduled has happened.
type effect struct {
	key         any // the same in every run: an appointment, or else allFaults
	hasHappened bool
	subject     string // states that it has not happened
	reason      string // why not in this run, and what to do about it
}

// allFaults is the key of the effect of a run's faults. They count as one, because some of them may be meant to miss.
type allFaults struct{}

// An appointment identifies the calls of At or Interleave that schedule the same code from the same call stack. The code alone
// would not tell apart the calls of a helper that wraps its argument.
type appointment struct {
	code  uintptr
	stack [32]uintptr
}

// callers returns the used part of a.stack.
func (a appointment) callers() []uintptr {
	return slices.DeleteFunc(a.stack[:], func(pc uintptr) bool { return pc == 0 })
}

// frames returns the call stack, beginning with At or Interleave.
func (a appointment) frames() (list []runtime.Frame) {
	for frames := runtime.CallersFrames(a.callers()); ; {
		f, more := frames.Next()
		list = append(list, f)
		if !more {
			return list
		}
	}
}

// repeats reports whether the function has scheduled itself. It has then run, and its last call is always pending.
//
// A function that reaches At through other functions may be a helper's wrapper, which wraps something else each time. It therefore
// repeats only if the same chain of calls has already scheduled a function that has run.
func (a appointment) repeats(all *siteList) bool {
	name := strings.TrimSuffix(runtime.FuncForPC(a.code).Name(), "-fm") // the suffix of a method value
	frames := a.frames()
	n := slices.IndexFunc(frames, func(f runtime.Frame) bool { return f.Function == name })
	if n < 0 {
		return false
	}
	if !slices.ContainsFunc(frames[:n], func(f runtime.Frame) bool { return !isHarness(f) }) {
		return true
	}
	isSameLine := func(f, g runtime.Frame) bool { return f.File == g.File && f.Line == g.Line }
	return all.earliest(func(site *callSite) bool {
		other := site.key.(appointment).frames()
		return site.hasRun.Load() && len(other) >= n && slices.EqualFunc(other[:n], frames[:n], isSameLine)
	}) != nil
}

// track returns a function that calls f, which is due at the given time, and records that it has done so. It takes no lock,
// because that would change the schedule of a seed under the runtime overlay.
func (s *Sim) track(due time.Duration, f func()) func() {
	a := appointment{code: reflect.ValueOf(f).Pointer()}
	runtime.Callers(2, a.stack[:])
	site := s.appointments.find(firstCall{key: a, due: due})
	return func() {
		site.hasRun.Store(true)
		f()
	}
}

// effects returns the effects of a run that has ended. s.mu must be held.
func (s *Sim) effects(strikes []simhost.Strike, used []simhost.Usage) (list []effect) {
	for site := s.appointments.head.Load(); site != nil; site = site.earlier {
		a := site.key.(appointment)
		e := effect{key: a, hasHappened: site.hasRun.Load() || a.repeats(&s.appointments)}
		if !e.hasHappened {
			e.subject = s.helpers.placeOf(a.callers()) + "a function passed to At did not run"
			e.reason = fmt.Sprintf("it was due at %v, but the test returned at %v; call Sim.RunFor to get there, or Sim.AllowNoEffect "+
				"if the function is a deadline", site.due, s.coverage.returned)
		}
		list = append(list, e)
	}
	slices.Reverse(list)
	if len(s.schedule) > 0 {
		list = append(list, s.effectOfFaults(strikes, used))
	}
	return list
}

// maxMisses is the number of faults for which a failure explains why they had no effect.
const maxMisses = 5

// effectOfFaults returns whether any of the scheduled faults may have had an effect. s.mu must be held.
func (s *Sim) effectOfFaults(strikes []simhost.Strike, used []simhost.Usage) effect {
	end := s.coverage.returned
	var misses []string
	for _, f := range strikes {
		if f.Step > s.coverage.lastStep && f.At >= end { // a cleanup may have let time pass after the last step of the test function
			continue
		}
		why := s.whyNoEffect(f, used)
		if why == "" {
			return effect{key: allFaults{}, hasHappened: true}
		}
		misses = append(misses, fmt.Sprintf("%v: %s", f.Fault, why))
	}
	late := len(s.schedule) - len(misses)
	misses = misses[:min(len(misses), maxMisses)]
	if late > 0 {
		misses = append(misses, fmt.Sprintf("the test returned at %v, before %d of its %d faults; call Sim.Quiet to wait for them", end, late, len(s.schedule)))
	}
	return effect{key: allFaults{}, subject: "no fault had an effect",
		reason: "correct the faults, or call Sim.AllowNoEffect if they are meant to miss\n  " + strings.Join(misses, "\n  ")}
}

// whyNoEffect explains why a fault that has begun cannot have had an effect. It returns "" if it may have had one. s.mu must be held.
func (s *Sim) whyNoEffect(f simhost.Strike, used []simhost.Usage) string {
	switch {
	case lastsNoTime(f.Fault):
		return "it lasted no time; set Fault.For"
	case hasNeutralAmount(f.Fault):
		return "its amount changes nothing; set Fault.Amount"
	case separatesNothing(f.Fault, len(used)):
		return "it has only one side; leave some hosts on the other"
	}
	isSpared := func(host int) bool { return len(f.Nodes) > 0 && !affectsEveryLink(f.Kind) && !f.Concerns(host) }
	struck := slices.DeleteFunc(slices.Clone(f.Up), isSpared)
	if activefaults.StopsNodes(f.Kind) {
		if len(struck) > 0 || s.strikesIdleMachine(f) {
			return ""
		}
		return "none of its hosts was up when it began"
	}
	switch {
	case len(struck) == 0:
		return "none of its hosts was up while it lasted"
	case !hasOtherSide(f, struck):
		return "no host on its other side was up while it lasted"
	case (f.Kind == fault.StoreTorn || f.Kind == fault.StoreLost) && len(slices.DeleteFunc(slices.Clone(f.Crashed), isSpared)) == 0:
		return "it acts only on a crash, and none of its hosts crashed while it lasted"
	case f.Kind == fault.Pause: // it also holds back the traffic of a host that does not use Host.Clock
		return ""
	}
	_, machines := s.machines()
	why := ""
	for host, u := range used {
		if f.Kind.OfNetwork() || slices.Contains(struck, host) { // a host that never dials can still be dialed
			if why = whyUnreached(f.Kind, u, machines); why == "" {
				break
			}
		}
	}
	return why
}

// hasNeutralAmount reports whether f is of a kind that uses Amount, and has the amount of a healthy system.
func hasNeutralAmount(f fault.Fault) bool {
	if f.Kind == fault.Slow {
		return f.Amount == 1
	}
	others := []fault.Kind{fault.Clock, fault.Drift, fault.Overload, fault.ResolverSlow, fault.StoreSlow}
	return f.Amount == 0 && (affectsEveryLink(f.Kind) || slices.Contains(others, f.Kind))
}

// hasOtherSide reports false if f acts between two sets of hosts, and no host was up on the side opposite to those that it has struck.
func hasOtherSide(f simhost.Strike, struck []int) bool {
	switch {
	case f.Kind == fault.Partition || f.Kind == fault.Flap:
		return len(struck) < len(f.Up)
	case usesTo(f.Kind) && len(f.To) > 0:
		return slices.ContainsFunc(f.To, func(host int) bool { return slices.Contains(f.Up, host) })
	}
	return true
}

// strikesIdleMachine reports whether f changes the disk or the network of a host that is down, but has not been removed. s.mu must be held.
func (s *Sim) strikesIdleMachine(f simhost.Strike) bool {
	return (f.Kind == fault.Wipe || simhost.IsSilent(f.Kind)) && slices.ContainsFunc(f.Nodes, func(host int) bool {
		return host < f.Hosts && !s.owners[host].cluster.wasRemovedBy(s.owners[host].i, f.At)
	})
}

// missedHosts returns the warnings about faults that have named a host which was added too late for them, at most one for each kind.
func missedHosts(strikes []simhost.Strike) (list []warning) {
	for _, f := range strikes {
		what := fmt.Sprintf("a fault of kind %v missed an added host", f.Kind)
		i := slices.IndexFunc(f.Nodes, func(host int) bool { return host >= f.Hosts })
		if i < 0 || affectsEveryLink(f.Kind) || slices.ContainsFunc(list, func(w warning) bool { return w.what == what }) {
			continue
		}
		when := "ended"
		if activefaults.StopsNodes(f.Kind) {
			when = "began"
		}
		list = append(list, warning{what: what, advisory: true, detail: fmt.Sprintf("%s did not exist yet when %q %s; "+
			"if the fault should affect that host, let it begin after the call of Cluster.Add", simhost.Name(f.Nodes[i]), f.Fault, when)})
	}
	return list
}

// addEffects adds the effects of the run with the given seed.
func (m *summary) addEffects(seed uint64, effects []effect) {
	for _, e := range effects {
		if i := slices.IndexFunc(m.effects, func(other effect) bool { return other.key == e.key }); i >= 0 {
			m.effects[i].hasHappened = m.effects[i].hasHappened || e.hasHappened
			continue
		}
		e.reason = fmt.Sprintf("(first with seed %d): %s", seed, e.reason)
		m.effects = append(m.effects, e)
	}
}

// reportEffects fails the test for each effect that no run has had. A replay of one seed only gets a warning.
func (r *runner) reportEffects() {
	r.t.Helper()
	for _, e := range r.summary.effects {
		text := fmt.Sprintf("%s in any of %d runs %s", e.subject, r.settings.runs, e.reason)
		switch {
		case e.hasHappened || r.summary.allowsNoEffect:
		case r.settings.seedGiven:
			r.warn(text)
		default:
			r.fail(text + "\n")
		}
	}
}
