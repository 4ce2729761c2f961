package gossiptest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// MachineModel describes the machines of a simulation; see [Sim.Machines]. A zero field selects its default.
type MachineModel struct {
	FileSystem FileSystem // what a power loss leaves of Host.Dir; zero means Journaling
}

// A FileSystem determines which of the changes to [Host.Dir] that were not synced survive a power loss.
type FileSystem uint8

const (
	// Journaling keeps what both ext4 and XFS keep with their default settings. Creations, renames, removals and
	// truncations become durable in order. Syncing a file also makes its name durable, and every change is durable
	// after 35 seconds. A rename does not sync the contents of the file.
	Journaling FileSystem = iota
	// StrictPOSIX keeps only what POSIX guarantees. A name is durable only after a sync of its directory, and
	// nothing becomes durable with age. It also finds bugs that common file systems hide.
	StrictPOSIX
)

// Machines makes hosts fail as real machines do. A crash kills the goroutines of the host, so that no deferred
// function, timer or cancellation handler runs. A pause suspends them. A power loss can lose data in [Host.Dir], while
// a crash keeps all of it. A panic on any goroutine of a host fails the run, instead of ending the test binary.
//
// Machines is recommended for all tests that use the runtime overlay of gossiptest/locks -seeded, and fails the run
// without it. It panics if m is invalid or if [NewCluster] has been called.
//
// Call applications through [Cluster.Ask], because a direct call may wait forever for a killed goroutine.
//
// Hosts share package-level state, such as loggers. A crash therefore unlocks the mutexes that the host held, and a sync.Once that it
// was executing runs again. Nothing else is undone: a token that the host took from a shared channel is lost, and so is a goroutine
// that a library started there for the whole program. The goroutines of a paused host keep their locks.
//
// [fault.Clock] also sets the wall clock of package time, but neither timers nor monotonic readings, so call Round(0) on a time that
// hosts exchange through memory. [fault.Drift] affects only [Host.Clock]. Only [fault.PowerLoss] and [Cluster.PowerOff]
// lose data in Host.Dir.
func (s *Sim) Machines(m MachineModel) {
	switch {
	case m.FileSystem > StrictPOSIX:
		panic(fmt.Sprintf("gossiptest: invalid MachineModel: %+v", m))
	case s.world.Len() > 0:
		panic("gossiptest: Machines must be called before NewCluster")
	case !seeded.Enabled():
		s.Fatal("Sim.Machines: " + seeded.Missing)
	}
	seeded.OnPanic(func(v any) { s.failByPanic("a goroutine of "+cmp.Or(hostOf(goroutines.Own()), "a host"), v) })
	s.world.SetMachines(simhost.Machines{FileSystem: uint8(m.FileSystem)})
}

// machines returns the argument of Machines, and whether Machines was called. It takes no lock.
func (s *Sim) machines() (MachineModel, bool) {
	if m := s.world.Machines(); m != nil {
		return MachineModel{FileSystem(m.FileSystem)}, true
	}
	return MachineModel{}, false
}

// chaosKinds returns the value of c.Kinds that Sim.Chaos uses.
func (s *Sim) chaosKinds(c fault.Chaos) []fault.Kind {
	if _, ok := s.machines(); ok && c.Profile == fault.Realistic && c.Kinds == nil {
		return append(realisticKinds(), fault.PowerLoss)
	}
	return c.Kinds
}

// realisticKinds returns the default kinds of the profile fault.Realistic.
func realisticKinds() []fault.Kind { return append(fault.DefaultKinds(), fault.Flap, fault.StoreSlow) }

// killAdvice returns a line to append to a failure about blocked goroutines, or "" if no host was killed.
func (s *Sim) killAdvice() string {
	if _, ok := s.machines(); !ok || !slices.ContainsFunc(s.world.Usage(), func(u simhost.Usage) bool { return u.Killed }) {
		return ""
	}
	return "\nA crash killed the goroutines of a host. If the test is waiting for one of them, make that call through Cluster.Ask."
}
