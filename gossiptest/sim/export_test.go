package sim

import "github.com/grapevine-go/grapevine/internal/core"

// Machine is the interface of simulated cores.
type Machine = machine

// NewWith returns a Swarm. It calls newCore for the core of each node.
func NewWith(opts Options, newCore func(core.Config) Machine) *Swarm { return newSim(opts, newCore) }
