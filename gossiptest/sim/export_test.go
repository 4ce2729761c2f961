package sim

import "github.com/grapevine-go/grapevine/internal/core"

// Machine is the interface of simulated cores.
type Machine = machine

// NewWith is like New, but calls newCore to create each node's core.
func NewWith(opts Options, newCore func(core.Config) Machine) *Swarm { return newSwarm(opts, newCore) }
