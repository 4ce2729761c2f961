package gossiptest

// This file draws random faults, for the hosts that exist and for those that are added later.

import (
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Chaos schedules random faults, chosen by the seed of the run. They begin no earlier than now and no earlier than
// c.From, which is measured from the start of the run. Chaos panics if there are fewer than two hosts. It may be
// called from any goroutine of the test. The recommended call is
//
//	s.Chaos(fault.Chaos{Profile: fault.Realistic})
//
// That profile also aims faults at operations, which are the calls to [Sim.Do], [History.Do] and [Cluster.Ask]. An
// aimed fault begins during an operation or just after it has succeeded. It strikes all hosts, or the first host
// that the operation passed to Ask or [Cluster.App], or a random host if the operation called neither. The profile
// also calls [Sim.StrictTCP].
//
// A host that [Cluster.Add] adds to an existing cluster gets its share of the faults that have yet to begin. A cluster that is
// created later gets only aimed faults.
func (s *Sim) Chaos(c fault.Chaos) {
	if n := s.world.Len(); n < 2 {
		panic(fmt.Sprintf("gossiptest: Chaos with %d hosts, want at least 2: call NewCluster first", n))
	}
	if c.Profile == fault.Realistic {
		s.StrictTCP()
	}
	c.From, c.Kinds = max(c.From, s.Now()), s.chaosKinds(c)
	s.mu.Lock()
	n := uint64(len(s.schedule))
	p := &chaosPeriod{chaos: c, seed: simnet.Hash(s.seed, saltFaults, n), clusters: s.clusters, hosts: s.remainingHosts()}
	s.mu.Unlock()
	// A schedule needs two hosts, so a removed one may have to fill in.
	for host := s.world.Len() - 1; len(p.hosts) < 2; host-- {
		if !slices.Contains(p.hosts, host) {
			p.hosts = append(p.hosts, host)
		}
	}
	faults := p.draw()
	p.findCommon(faults)
	s.addFaults(faults, false)
	aims := c.Aims(len(p.hosts), p.seed)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.override == nil {
		s.periods = append(s.periods, p)
		for _, a := range aims {
			s.aims.add(waitingAim{a, p})
		}
	}
}

// A chaosPeriod is a call of Chaos that still draws faults for added hosts. Sim.mu guards it.
type chaosPeriod struct {
	chaos    fault.Chaos
	seed     uint64
	clusters int   // the number of clusters at the call; later ones are spared
	hosts    []int // the host that each node of a drawn schedule stands for

	// common holds the faults that strike all hosts at one instant, without their nodes. An added host that escaped one would
	// keep the data that a crash of all hosts is meant to lose.
	common fault.Schedule
}

// draw returns the period's faults for its hosts.
func (p *chaosPeriod) draw() fault.Schedule {
	faults := p.chaos.Schedule(len(p.hosts), p.seed)
	for i, f := range faults {
		faults[i].Nodes, faults[i].To = hostsOf(f.Nodes, p.hosts), hostsOf(f.To, p.hosts)
	}
	return faults
}

// hostsOf returns the hosts that the nodes of a drawn fault stand for.
func hostsOf(nodes, hosts []int) (list []int) {
	for _, n := range nodes {
		list = append(list, hosts[n])
	}
	return list
}

// isCommon reports whether f is among faults of one kind that strike all the period's hosts at the same instant.
func (p *chaosPeriod) isCommon(f fault.Fault, faults fault.Schedule) bool {
	var struck []int
	for _, other := range faults {
		if other.Kind == f.Kind && other.At == f.At {
			struck = append(struck, other.Nodes...)
		}
	}
	return !f.Kind.OfNetwork() && distinct(struck) == len(p.hosts)
}

// findCommon sets p.common, given the result of draw.
func (p *chaosPeriod) findCommon(faults fault.Schedule) {
	for _, f := range faults {
		if f.Concerns(p.hosts[0]) && p.isCommon(f, faults) {
			f.Nodes = nil
			p.common = append(p.common, f)
		}
	}
}

// admit returns the faults for a new host that begin after now. They are those that it would have got if it had existed
// from the start, so it is struck as often as the others. The seed stays the same, and with it the run's mix of kinds.
func (p *chaosPeriod) admit(host int, now time.Duration) (faults fault.Schedule) {
	p.hosts = append(p.hosts, host)
	drawn := p.draw()
	own := slices.DeleteFunc(slices.Clone(drawn), func(f fault.Fault) bool {
		return !f.Concerns(host) && !slices.Contains(f.To, host) || p.isCommon(f, drawn)
	})
	for _, f := range slices.Concat(own, p.common) {
		if !f.Kind.OfNetwork() {
			f.Nodes = []int{host}
		}
		if f.At > now { // a replay schedules the fault in advance, so at this instant it would precede the host
			faults = append(faults, f)
		}
	}
	return faults
}

// extendChaos schedules the faults of the current calls of Chaos for a host that has been added to the cluster with the given number.
// A replay has them in its list, and has scheduled them with the others.
func (s *Sim) extendChaos(cluster, host int) {
	var faults fault.Schedule
	s.mu.Lock()
	for _, p := range s.periods {
		if cluster < p.clusters {
			faults = append(faults, p.admit(host, s.Now())...)
		}
	}
	s.schedule = append(s.schedule, faults...)
	s.mu.Unlock()
	for _, f := range faults {
		s.world.Schedule(f, faultHandler{s})
	}
}
