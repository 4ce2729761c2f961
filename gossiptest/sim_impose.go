package gossiptest

import (
	"fmt"
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
)

// Impose begins the fault f immediately, and returns a function that ends it. Use it for a condition that is part of the scenario,
// such as a slow line, a firewall or a wrong clock, or whose end depends on what the application does:
//
//	end := s.Impose(fault.Fault{Kind: fault.StoreError, Nodes: []int{0}})
//	s.Eventually(time.Minute, "the alarm is raised", c.App(0).CheckAlarm)
//	end()
//
// As with [Cluster.Partition], the fault is a step of the test and not an injected fault: shrinking never removes it, and
// [Cluster.Converged] does not wait for it to end. It outlasts restarts of its hosts, and may name hosts that [Cluster.Add] has yet
// to create. The run fails if such a host is never created. The result may be called more than once, or never. Both may be called
// from any goroutine of the test.
//
// Impose panics if f is invalid, if f.At, f.For or f.Every is set, if f is a [fault.Flap] or a [fault.ResolverFlap], or if f stops
// hosts. To stop a host, call [Cluster.Crash] or [Cluster.PowerOff].
func (s *Sim) Impose(f fault.Fault) (end func()) {
	switch err := f.Check(math.MaxInt); {
	case activefaults.StopsNodes(f.Kind):
		panic(fmt.Sprintf("gossiptest: Impose: a fault of kind %v stops hosts; call Cluster.Crash or Cluster.PowerOff", f.Kind))
	case f.Kind == fault.Flap || f.Kind == fault.ResolverFlap:
		panic(fmt.Sprintf("gossiptest: Impose: a fault of kind %v repeats on a schedule; call Sim.Faults", f.Kind))
	case f.At != 0 || f.For != 0 || f.Every != 0:
		panic(fmt.Sprintf("gossiptest: Impose: %v has a schedule; leave At, For and Every zero, or call Sim.Faults", f))
	case err != nil:
		panic("gossiptest: Impose: " + err.Error())
	}
	f.At, f.Nodes, f.To = s.Now(), slices.Clone(f.Nodes), slices.Clone(f.To)
	end = s.world.Impose(f)
	isEarly := f.Check(s.world.Len()) != nil
	s.mu.Lock()
	defer s.mu.Unlock()
	if isEarly {
		s.earlyFaults = append(s.earlyFaults, f)
		s.hasEarlyFaults.Store(true)
	}
	s.coverage.imposed = append(s.coverage.imposed, f)
	return end
}
