package gossiptest

// This file adds hosts to a cluster and removes them.

import (
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// Add adds a host to the cluster, starts an application on it, and returns the host's index in the cluster, which is the
// previous value of [Cluster.Len]. The host has a new name, address and store, like a new pod of a Deployment.
//
// Add returns once the function passed to [NewCluster] has returned, so a node from grapevine.Start is ready by then. If a
// fault crashes the host before that, Add waits for its restart. It returns early if the test itself takes the host down.
// To start several hosts concurrently, give each call its own [Sim.At].
//
// The faults of [Sim.Chaos] cover the host, even if Chaos was called earlier, unless [Sim.Quiet] or [Cluster.Converged] has since
// seen all faults end. Faults name the host by its [Host.Index], which differs from the result if there are several clusters.
func (c *Cluster[A]) Add() int {
	i := c.grow(false)
	c.start(i)
	for !c.Up(i) && c.isMeantToRun(i) {
		c.sim.world.Watch(checkInterval)
	}
	return i
}

// grow adds a host that is down, and returns its index in the cluster. The argument is its initial slot.stopped.
func (c *Cluster[A]) grow(stopped bool) int {
	s := c.sim
	var sibling *simhost.Host
	if c.Len() > 0 {
		sibling = c.machine(0)
	}
	host := s.world.Grow(1, sibling)
	s.mu.Lock()
	i := c.enlist(host)
	c.slot(i).stopped = stopped
	s.mu.Unlock()
	s.extendChaos(c.number, host)
	return i
}

// isMeantToRun reports whether the i'th host is up, is starting, or will be restarted when a fault ends. That holds unless the test
// has taken the host down, or its application has exited.
func (c *Cluster[A]) isMeantToRun(i int) bool {
	if r := c.machine(i).Run(); r != nil && isDone(r.Done()) {
		return false
	}
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	return !c.slot(i).stopped
}

// Remove takes the i'th host out of [Host.Resolver], and stops it for good, as [Cluster.Stop] does. No fault restarts the host,
// [Cluster.Start] does nothing for it, and [Cluster.Converged] ignores it. The other hosts keep their indexes.
// [fault.Wipe] spares the host's store, which another host may have taken over. A later [Sim.Chaos] omits the host if at least two remain.
//
// The host is removed in any case, and a nil error means that it has stopped cleanly. Another node has then received the writes of
// its node, but may still be storing them. Remove returns an error if:
//
//   - the host was down, or had already been removed;
//   - it was still starting, in which case Remove kills it;
//   - it crashed while it was stopping;
//   - the application's Run method returned an error, which is wrapped;
//   - Run returned before the host's node had stopped, so that the end of the process killed the node;
//   - its node stopped with writes that no other node has confirmed. The error then wraps [gossip.ErrTooFewPeers]. Remove
//     reports even writes that the node has persisted, and those of the last running node, because the host does not return.
func (c *Cluster[A]) Remove(i int) error {
	s, sl := c.sim, c.slot(i)
	name := simhost.Name(sl.index)
	s.mu.Lock()
	wasRemoved := sl.isRemoved.Swap(true)
	if !wasRemoved {
		sl.removedAt = s.Now()
	}
	sl.stopped = true
	s.updateSeeds()
	s.mu.Unlock()
	r := c.machine(i).Run()
	switch {
	case wasRemoved:
		return fmt.Errorf("remove %s: it has already been removed", name)
	case r == nil:
		return fmt.Errorf("remove %s: it was down", name)
	case !c.Up(i): // the function passed to NewCluster has no context that a stop could cancel
		c.crash(i, fault.Crash)
		return fmt.Errorf("remove %s: it was still starting", name)
	}
	switch err := c.Stop(i); {
	case r.Crashed():
		return fmt.Errorf("remove %s: it crashed while it was stopping", name)
	case err != nil:
		return fmt.Errorf("remove %s: %w", name, err)
	case r.KilledNode():
		return fmt.Errorf("remove %s: Run returned before its node had stopped; wait for Shutdown, with a context that is not yet canceled", name)
	case r.HasLastCopies():
		return fmt.Errorf("remove %s: %w: no member that stays has confirmed the last writes of its node", name, gossip.ErrTooFewPeers)
	}
	return nil
}

func (c *Cluster[A]) isRemoved(i int) bool { return c.slot(i).isRemoved.Load() }

// wasRemovedBy reports whether the test had called Remove for the i'th host at time t. Sim.mu must be held.
func (c *Cluster[A]) wasRemovedBy(i int, t time.Duration) bool {
	return c.isRemoved(i) && c.slot(i).removedAt <= t
}

// serves reports whether the i'th host is up, and is not being removed.
func (c *Cluster[A]) serves(i int) bool { return !c.isRemoved(i) && c.Up(i) }

// enlist makes a new host of the Sim the last of the cluster, and returns its index there. Sim.mu must be held.
func (c *Cluster[A]) enlist(host int) (i int) {
	s := c.sim
	i = c.Len()
	slots := append(slices.Clone(*c.slots.Load()), &slot[A]{index: host})
	c.slots.Store(&slots)
	for len(s.owners) <= host { // a concurrent call may have yet to enlist an earlier host
		s.owners = append(s.owners, owner{})
	}
	s.owners[host] = owner{c, i}
	s.updateSeeds()
	return i
}

// remainingHosts returns the hosts that have not been removed. s.mu must be held.
func (s *Sim) remainingHosts() (hosts []int) {
	for host, o := range s.owners {
		if o.cluster != nil && !o.cluster.isRemoved(o.i) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// seedsPerCluster is the number of hosts of each cluster that Host.Resolver lists.
const seedsPerCluster = 3

// updateSeeds sets the result of Sim.seeds to the first remaining hosts of each cluster. s.mu must be held.
func (s *Sim) updateSeeds() {
	var seeds []int
	for _, host := range s.remainingHosts() {
		listed := 0
		for _, seed := range seeds {
			if s.owners[seed].cluster == s.owners[host].cluster {
				listed++
			}
		}
		if listed < seedsPerCluster {
			seeds = append(seeds, host)
		}
	}
	s.seedHosts.Store(&seeds)
}

// seeds returns the hosts that Host.Resolver lists. It is called with the lock of s.world held.
func (s *Sim) seeds() []int {
	if seeds := s.seedHosts.Load(); seeds != nil {
		return *seeds
	}
	return nil
}
