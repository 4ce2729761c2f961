package sim

import (
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Anyone is a special seed for [Swarm.SetSeeds] that represents a load balancer in front of all running nodes. Each
// dial to it reaches a random node, which may be the dialing node itself.
const Anyone = -1

// anyoneAddr is the address of Anyone.
var anyoneAddr = wire.Addr{Network: "sim", Address: "anyone"}

// SetSeeds makes the node's resolver return the given seeds instead of the first [Options.Seeds] nodes. The seeds
// need not be running. If none are given, the resolver returns no addresses. SetSeeds panics if a seed is neither a
// valid node nor [Anyone].
func (s *Swarm) SetSeeds(node int, seeds ...int) {
	for _, i := range seeds {
		if i != Anyone && (i < 0 || i >= len(s.nodes)) {
			panic(fmt.Sprintf("sim: SetSeeds: n%d is out of range for %d nodes", i, len(s.nodes)))
		}
	}
	s.nodes[node].seeds = append([]int{}, seeds...)
}

// Seeds returns the seeds that the node's resolver returns. See [Swarm.SetSeeds].
func (s *Swarm) Seeds(node int) []int {
	if seeds := s.nodes[node].seeds; seeds != nil {
		return slices.Clone(seeds)
	}
	seeds := make([]int, s.opts.Seeds)
	for i := range seeds {
		seeds[i] = i
	}
	return seeds
}

func (s *Swarm) addresses(node int) []wire.Addr {
	seeds := s.Seeds(node)
	out := make([]wire.Addr, len(seeds))
	for i, seed := range seeds {
		out[i] = anyoneAddr
		if seed != Anyone {
			out[i] = address(seed)
		}
	}
	return out
}

// dialTarget returns the node that dial d reaches, or -1 if no node has the address.
func (s *Swarm) dialTarget(from *node, d core.Dial) int {
	if d.Addr == anyoneAddr {
		var running []int
		for i := range s.nodes {
			if s.nodes[i].running() && (!s.opts.dialOnly(i) || i == int(from.id)) {
				running = append(running, i)
			}
		}
		h := simnet.Hash(s.opts.Seed, saltAnyone, uint64(from.id), uint64(s.net.Boots(int(from.id))), uint64(d.ID))
		return running[simnet.Below(h, int64(len(running)))]
	}
	if to, ok := s.nodeAt(d.Addr); ok {
		return int(to)
	}
	return -1
}
