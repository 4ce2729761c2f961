package gossiptest

import "github.com/grapevine-go/grapevine/gossiptest/fault"

// Partition cuts the network between the given hosts of the cluster and all other hosts of the simulation, until
// the test calls [Cluster.Heal]. The given hosts can still reach each other. Partitions add up, so after Partition(0)
// and Partition(1), each of the two hosts is alone. Partition panics if no host is given or an index is out of range.
// A host that is added later is among the other hosts.
//
// The effect is that of [fault.Partition], but as with [Cluster.Crash], the partition is a step of the test and not
// an injected fault: shrinking never removes it, and [Cluster.Converged] does not wait for it to end.
func (c *Cluster[A]) Partition(hosts ...int) {
	if len(hosts) == 0 {
		panic("gossiptest: Partition: no hosts given")
	}
	f := fault.Fault{Kind: fault.Partition, At: c.sim.Now()}
	for _, i := range hosts {
		f.Nodes = append(f.Nodes, c.slot(i).index)
	}
	heal := c.sim.world.Impose(f)
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	c.heals = append(c.heals, heal)
	c.sim.coverage.imposed = append(c.sim.coverage.imposed, f)
}

// Heal ends all partitions that [Cluster.Partition] has made on c. It does not affect injected faults.
func (c *Cluster[A]) Heal() {
	c.sim.mu.Lock()
	heals := c.heals
	c.heals = nil
	c.sim.mu.Unlock()
	for _, heal := range heals {
		heal()
	}
}
