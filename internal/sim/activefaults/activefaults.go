// Package activefaults begins and ends the faults of all simulators, and combines their effects.
// Faults may overlap, and several of the same kind may be active together.
package activefaults

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A Set holds faults and tracks which of them are active. It is not safe for concurrent use.
type Set struct {
	effects Effects
	clock   Clock
	faults  fault.Schedule
	active  []bool
	off     []bool      // whether a flapping fault is in the phase where it has no effect
	down    map[int]int // number of active faults that keep each node down
	groups  []int
}

// A Clock runs functions in simulated time.
type Clock interface {
	Now() time.Duration
	After(d time.Duration, f func())
}

// Effects are the functions through which a Set acts. Crash and Recover are needed only for faults that stop nodes.
type Effects struct {
	Apply   func(k fault.Kind, hasEnded bool)         // a fault that stops no nodes has begun, flapped or ended
	Crash   func(k fault.Kind, node int)              // a fault that stops the node has begun
	Recover func(k fault.Kind, node int, isLast bool) // it has ended; isLast means that no other keeps the node down
}

// New returns an empty set.
func New(c Clock, e Effects) *Set { return &Set{effects: e, clock: c, down: map[int]int{}} }

// Add adds an inactive fault and returns its index.
func (l *Set) Add(f fault.Fault) int {
	l.faults, l.active, l.off = append(l.faults, f), append(l.active, false), append(l.off, false)
	return len(l.faults) - 1
}

// Fault returns the i-th fault.
func (l *Set) Fault(i int) *fault.Fault { return &l.faults[i] }

// Len returns the number of faults.
func (l *Set) Len() int { return len(l.faults) }

// Active reports whether the i-th fault is active.
func (l *Set) Active(i int) bool { return l.active[i] }

// Begin begins the i-th fault. A flapping fault changes its phase until it ends, but not at or after the time until.
func (l *Set) Begin(i int, until time.Duration) {
	l.active[i], l.off[i] = true, false
	if f := l.Fault(i); StopsNodes(f.Kind) {
		for _, n := range f.Nodes {
			l.down[n]++
			l.effects.Crash(f.Kind, n)
		}
	} else {
		l.phase(i, until)
	}
}

// phase applies the i-th fault. If the fault flaps, phase also schedules the next phase.
func (l *Set) phase(i int, until time.Duration) {
	f := l.Fault(i)
	l.effects.Apply(f.Kind, false)
	if (f.Kind == fault.Flap || f.Kind == fault.ResolverFlap) && l.clock.Now()+f.Every < until {
		l.clock.After(f.Every, func() {
			l.off[i] = !l.off[i]
			if l.active[i] {
				l.phase(i, until)
			}
		})
	}
}

// End ends the i-th fault, unless it has already ended.
func (l *Set) End(i int) {
	f, was := l.Fault(i), l.active[i]
	l.active[i] = false
	if was && StopsNodes(f.Kind) {
		for _, n := range f.Nodes {
			l.down[n]--
			l.effects.Recover(f.Kind, n, l.down[n] == 0)
		}
	} else if was {
		l.effects.Apply(f.Kind, true)
	}
}

// StopsNodes reports whether a fault of kind k stops its nodes when it begins, and restarts them when it ends.
func StopsNodes(k fault.Kind) bool {
	return k == fault.Crash || k == fault.Wipe || k == fault.Silence || k == fault.Restart || k == fault.PowerLoss
}

// Any reports whether any fault is active.
func (l *Set) Any() bool { return slices.Contains(l.active, true) }

// Each calls f for each active fault of kind k that affects the node, or for all active faults of kind k if node is
// -1. A fault that lists no nodes affects all nodes.
func (l *Set) Each(k fault.Kind, node int, f func(*fault.Fault)) {
	for i := range l.faults {
		x := &l.faults[i]
		if l.active[i] && !l.off[i] && x.Kind == k && (node < 0 || len(x.Nodes) == 0 || x.Concerns(node)) {
			f(x)
		}
	}
}

// Has reports whether an active fault of kind k affects the node, or any node if node is -1.
func (l *Set) Has(k fault.Kind, node int) (has bool) {
	l.Each(k, node, func(*fault.Fault) { has = true })
	return has
}

// Most returns the largest Amount among the active faults of kind k that affect the node, or 0 if no such fault is active.
func (l *Set) Most(k fault.Kind, node int) (amount float64) {
	l.Each(k, node, func(f *fault.Fault) { amount = max(amount, f.Amount) })
	return amount
}

// Least returns the smallest Amount among the active faults of kind k that affect the node, or 0 if no such fault is active.
func (l *Set) Least(k fault.Kind, node int) (amount float64) {
	l.Each(k, node, func(f *fault.Fault) {
		if amount == 0 || f.Amount < amount {
			amount = f.Amount
		}
	})
	return amount
}

// Sum returns the total Amount of the active faults of kind k that affect the node.
func (l *Set) Sum(k fault.Kind, node int) (amount float64) {
	l.Each(k, node, func(f *fault.Fault) { amount += f.Amount })
	return amount
}

// Parts combines all active Partition and Flap faults. Given the number of nodes, it returns a slice that holds
// each node's group. Two nodes are in the same group if no fault separates them. Groups are numbered from 0 in the
// order of their first nodes. The result is valid until the next call.
func (l *Set) Parts(nodes int) []int {
	l.groups = l.groups[:0]
	for range nodes {
		l.groups = append(l.groups, 0)
	}
	cut := func(f *fault.Fault) {
		for i := range l.groups {
			l.groups[i] <<= 1
			if f.Concerns(i) {
				l.groups[i]++
			}
		}
		renumber(l.groups)
	}
	l.Each(fault.Partition, -1, cut)
	l.Each(fault.Flap, -1, cut)
	return l.groups
}

// renumber replaces the values by consecutive numbers from 0, in the order of their first occurrence.
func renumber(groups []int) {
	var seen []int
	for i, g := range groups {
		k := slices.Index(seen, g)
		if k < 0 {
			k = len(seen)
			seen = append(seen, g)
		}
		groups[i] = k
	}
}

// Network is a simulated network to which a Set can apply its faults.
type Network interface {
	Heal() // removes the partition and all one-way blocks
	Partition(part func(node int) int)
	OneWay(from, to []int)
	SetLoss(stream, datagram float64)
	Slow(node int, factor float64)
	SetBandwidth(node int, rate float64) // in bytes per second, or 0 for no limit
	SetHostRate(node int, rate float64)  // in bytes per second, or 0 for no limit
	SetLinkRate(a, b int, rate float64)  // in bytes per second, or 0 for no limit
	SetMTU(a, b, size int)               // in bytes, or 0 for no limit
	SetFirewall(node int, on bool)
}

// Cut replaces the partition and one-way blocks of n with those of the active faults.
func (l *Set) Cut(n Network, nodes int) {
	parts := l.Parts(nodes)
	n.Heal()
	n.Partition(func(node int) int { return parts[node] })
	l.Each(fault.OneWay, -1, func(f *fault.Fault) { n.OneWay(existing(f.Nodes, nodes), existing(f.To, nodes)) })
}

// existing returns the list without the nodes that a network of the given size does not have yet.
func existing(list []int, nodes int) []int {
	return slices.DeleteFunc(slices.Clone(list), func(node int) bool { return node >= nodes })
}

// Disturb sets the loss rates, latency factors, bandwidths, MTUs and firewalls of n according to the active faults.
// stream and datagram are the loss rates that the network has when no fault is active.
func (l *Set) Disturb(n Network, nodes int, stream, datagram float64) {
	n.SetLoss(max(stream, l.Most(fault.Loss, -1)), max(datagram, l.Most(fault.Datagrams, -1)))
	for i := range nodes {
		n.Slow(i, max(l.Most(fault.Slow, i), 1))
		n.SetBandwidth(i, l.Least(fault.Bandwidth, i))
		n.SetHostRate(i, l.Least(fault.HostRate, i))
		n.SetFirewall(i, l.Has(fault.Firewall, i))
	}
	l.eachPair(fault.LinkRate, nodes, n.SetLinkRate)
	l.eachPair(fault.MTU, nodes, func(a, b int, size float64) { n.SetMTU(a, b, int(size)) })
}

// eachPair calls set for each pair of nodes that a fault of kind k joins, with the smallest Amount among the active
// faults of that pair. It includes the pairs of inactive faults, with an amount of 0, so that their limits are
// removed.
func (l *Set) eachPair(k fault.Kind, nodes int, set func(a, b int, amount float64)) {
	for i := range l.faults {
		f := &l.faults[i]
		if f.Kind != k {
			continue
		}
		for _, a := range existing(f.Nodes, nodes) {
			for b := range nodes {
				if a != b && joins(f, a, b) {
					set(a, b, l.leastBetween(k, a, b))
				}
			}
		}
	}
}

// leastBetween returns the smallest Amount among the active faults of kind k that join a and b in either order, or
// 0 if no such fault is active.
func (l *Set) leastBetween(k fault.Kind, a, b int) (amount float64) {
	l.Each(k, -1, func(f *fault.Fault) {
		if (joins(f, a, b) || joins(f, b, a)) && (amount == 0 || f.Amount < amount) {
			amount = f.Amount
		}
	})
	return amount
}

// joins reports whether a is in f.Nodes and b is in f.To. An empty f.To stands for all nodes.
func joins(f *fault.Fault, a, b int) bool {
	return f.Concerns(a) && (len(f.To) == 0 || slices.Contains(f.To, b))
}
