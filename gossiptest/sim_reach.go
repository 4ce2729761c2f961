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
	isBypassed := bypassesNetwork(slices.Concat(s.schedule, s.coverage.imposed), used)
	if isBypassed {
		list = append(list, warning{what: "network faults missed the nodes", advisory: true, detail: "none of their hosts has dialed on " +
			"the simulated network; if the nodes use a transport of their own, let it send through the Host, or use Host.Transport instead"})
	}
	hasDirs := s.losses != nil // a power loss loses no other data
	if s.coverage.hasPoweredOff && hasDirs {
		list = append(list, warning{what: "Cluster.PowerOff lost no data", detail: powerLossAdvice})
	}

	hasOneSide := func(f fault.Fault) bool { return separatesNothing(f, len(used)) } // such a partition has its own warning
	asked := slices.Concat(s.coverage.chosen, slices.DeleteFunc(slices.Clone(s.coverage.imposed), hasOneSide))
	for _, k := range fault.Kinds() {
		isKind := func(f fault.Fault) bool { return f.Kind == k }
		isAsked := slices.ContainsFunc(asked, isKind)
		// A binding warning fails a strict test.
		isBinding := slices.ContainsFunc(s.coverage.chosen, isKind) && (machines || k == fault.PowerLoss)
		switch {
		case !isAsked && (slices.Contains(realisticKinds(), k) || !slices.ContainsFunc(s.schedule, isKind)):
			continue // the default kinds of Chaos are meant for any application, so some of them are expected to miss
		case k == fault.PowerLoss && !hasDirs, k.OfNetwork() && isBypassed && !isBinding:
			continue
		}
		why := ""
		for host, u := range used {
			strikes := func(f fault.Fault) bool { return isKind(f) && (len(f.Nodes) == 0 || f.Concerns(host)) }
			// Chaos may strike any host with another seed, and a network fault also affects the peers of its hosts.
			if !isAsked || k.OfNetwork() || slices.ContainsFunc(asked, strikes) {
				if why = whyUnreached(k, u, machines); why == "" {
					break
				}
			}
		}
		if why != "" {
			list = append(list, warning{what: unreachedTitle(k), detail: why, advisory: !isBinding})
		}
	}
	return list
}

// bypassesNetwork reports whether one of the faults comes between two hosts with nodes, although no such host has used the simulated
// network. Clients may have used it, but that does not carry the traffic between the nodes.
func bypassesNetwork(faults fault.Schedule, used []simhost.Usage) bool {
	nodes := 0
	for _, u := range used {
		if u.Node && u.Network {
			return false
		} else if u.Node {
			nodes++
		}
	}
	withNodes := func(hosts []int) int {
		return distinct(slices.DeleteFunc(slices.Clone(hosts), func(host int) bool { return host >= len(used) || !used[host].Node }))
	}
	return nodes > 1 && slices.ContainsFunc(faults, func(f fault.Fault) bool {
		struck := withNodes(f.Nodes)
		switch {
		case !f.Kind.OfNetwork():
			return false
		case affectsEveryLink(f.Kind):
			return true
		case f.Kind == fault.Partition || f.Kind == fault.Flap:
			return 0 < struck && struck < nodes
		}
		return struck > 0 && (len(f.To) == 0 || withNodes(f.To) > 0)
	})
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
		return "the hosts never used Host.Store or the store of a node, and the fault does not affect Host.Dir"
	case k.OfNetwork() && !u.Network:
		return "no host used the simulated network"
	}
	return ""
}
