package gossiptest

import (
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// This file detects faults that cannot have reached the code under test.

const powerLossAdvice = "losing data that was not synced needs the runtime overlay of gossiptest/locks -seeded"

func unreachedTitle(k fault.Kind) string {
	return fmt.Sprintf("%v faults missed the code under test", k)
}

// unreachedFaults returns a warning for each kind of fault that the test asked for, but of which no fault can have had
// its effect. s.mu must be held.
func (s *Sim) unreachedFaults(used []simhost.Usage) (list []warning) {
	_, machines := s.machines()
	for _, k := range fault.Kinds() {
		isKind := func(f fault.Fault) bool { return f.Kind == k }
		chosen := slices.ContainsFunc(s.coverage.chosen, isKind)
		// The default kinds of Chaos are meant for any application, so some of them are expected to miss.
		if !chosen && (slices.Contains(realisticKinds(), k) || !slices.ContainsFunc(s.schedule, isKind)) {
			continue
		}
		why := ""
		for host, u := range used {
			strikes := func(f fault.Fault) bool { return isKind(f) && (len(f.Nodes) == 0 || f.Concerns(host)) }
			// Chaos may strike any host with another seed, and a network fault also affects the peers of its hosts.
			if !chosen || k.OfNetwork() || slices.ContainsFunc(s.coverage.chosen, strikes) {
				if why = whyUnreached(k, u, machines); why == "" {
					break
				}
			}
		}
		if why != "" {
			// Strict tests that were written for a release without these warnings must still pass.
			binding := chosen && (machines || k == fault.PowerLoss)
			list = append(list, warning{what: unreachedTitle(k), detail: why, advisory: !binding})
		}
	}
	return list
}

// whyUnreached explains why a fault of kind k misses a host with the given usage. It returns "" if the fault may
// have had its effect.
func whyUnreached(k fault.Kind, u simhost.Usage, machines bool) string {
	switch {
	case k == fault.PowerLoss && !seeded.Enabled():
		return powerLossAdvice
	case k == fault.Pause && !machines && !u.Clock:
		return "the hosts never used Host.Clock, and a pause stops the timers of package time only after Sim.Machines"
	case k == fault.Clock && !machines && !u.Clock:
		return "the hosts never used Host.Clock, and the fault affects package time only after Sim.Machines"
	case k == fault.Drift && !u.Clock:
		return "the hosts never used Host.Clock, and package time does not drift"
	case k >= fault.ResolverEmpty && k <= fault.ResolverFlap && !u.Resolver:
		return "the hosts never used Host.Resolver, and the fault does not affect package net"
	case k >= fault.StoreError && k <= fault.StoreLost && !u.Store:
		return "the hosts never used Host.Store, and the fault does not affect Host.Dir"
	case k.OfNetwork() && !u.Network:
		return "no host used the simulated network"
	}
	return ""
}
