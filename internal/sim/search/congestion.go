package search

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// congesting lists the faults that hold frames back for longer than the usual rules allow; see
// check.Checker.Congested.
var congesting = []fault.Kind{fault.HostRate, fault.LinkRate, fault.MTU}

// Congestion returns a random schedule on a slow network. Three to eight nodes run for a minute, with writes and
// faults like those from [Generate]. In addition, hosts and links are limited to between 10 and 320 kB/s, paths drop
// large packets, and hosts accept no connections. While a rate is limited, nodes write values of up to 256 KiB and
// bursts of smaller ones, and renew an entry that has a TTL. Frames then travel in fragments, and writers compete for
// links. Three schedules in four never drop frames permanently.
func Congestion(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x736c6f77))
	g := generator{r, 3 + r.IntN(6)}
	s := Schedule{Seed: seed, Nodes: g.nodes, For: running}
	s.Faults = g.faults(seed%4 == 0)
	s.Writes = g.writes(s.Faults)
	s.Faults = s.Faults[:g.IntN(len(s.Faults)+1)] // with fewer crashes and partitions, more transfers run to their end
	for range 1 + g.IntN(3) {
		f := g.slowFault([]fault.Kind{fault.HostRate, fault.LinkRate}[g.IntN(2)])
		f.Amount = float64(int(10_000) << g.IntN(6))
		if g.IntN(3) == 0 {
			f.For = running + time.Second // the nodes must converge despite the limit; see Run
		}
		s.Faults = append(s.Faults, f)
		s.Writes = append(s.Writes, g.bulk(f.At)...)
	}
	if g.IntN(2) == 0 {
		f := g.slowFault(fault.MTU)
		f.Amount = float64(int(350) << g.IntN(6))
		s.Faults = append(s.Faults, f)
	}
	if g.IntN(2) == 0 {
		s.Faults = append(s.Faults, g.slowFault(fault.Firewall))
	}
	switch g.IntN(8) {
	case 0:
		s.Doubled = g.nodes
	case 1:
		s.Busy = g.between(200*time.Millisecond, time.Second)
	case 2:
		s.Sentinel = 10 * time.Second
	}
	return s
}

// slowFault returns a fault of kind k that lasts long enough for a backlog to build up. The caller sets Amount.
func (g generator) slowFault(k fault.Kind) fault.Fault {
	f := fault.Fault{
		Kind: k, At: g.between(0, running-10*time.Second), For: g.between(5*time.Second, 30*time.Second),
		Nodes: g.randomNodes(1 + g.IntN(g.nodes/2)),
	}
	if (k == fault.LinkRate || k == fault.MTU) && g.IntN(2) == 0 {
		f.To = g.randomNodes(1 + g.IntN(g.nodes))
	}
	return f
}

// bulk returns the writes that load the network for a few seconds from startTime: large values, a burst that may
// overwrite its own keys and those of other bursts, and a heartbeat from the writer of the burst.
func (g generator) bulk(startTime time.Duration) (all []Write) {
	soon := func() time.Duration { return startTime + g.between(0, 3*time.Second) }
	for range g.IntN(3) {
		all = append(all, Write{At: soon(), Node: g.IntN(g.nodes), Key: fmt.Sprint("k", g.IntN(keys)), Size: 8 << 10 << g.IntN(6)})
	}
	node, at, n, size := g.IntN(g.nodes), soon(), 20+g.IntN(150), 250<<g.IntN(4)
	distinct, every := 1+g.IntN(2*n), g.between(time.Millisecond, 30*time.Millisecond)
	for i := range n {
		all = append(all, Write{At: at + time.Duration(i)*every, Node: node, Key: fmt.Sprint("m", i%distinct), Size: size})
	}
	for i := range 8 {
		all = append(all, Write{
			At: startTime + time.Duration(i)*time.Second, Node: node, Key: fmt.Sprint("heartbeat/", node), TTL: 10 * time.Second,
		})
	}
	return all
}

// congested reports whether an active fault holds frames back.
func (r *run) congested() bool {
	return slices.ContainsFunc(congesting, func(k fault.Kind) bool { return r.active.Has(k, -1) })
}

// outlasts reports whether f is a rate limit that stays in effect until the nodes have converged.
func (r *run) outlasts(f *fault.Fault) bool {
	return (f.Kind == fault.HostRate || f.Kind == fault.LinkRate) && f.At < r.For && f.End() > r.For
}

// drain waits for the nodes to converge under the remaining rate limits, and then lifts the limits. Without this
// check, a protocol that makes no progress on a slow line would pass, because it recovers once the line is fast.
func (r *run) drain() error {
	rate := 0.0
	for i := range r.Faults {
		if f := &r.Faults[i]; r.outlasts(f) {
			rate = min(cmp.Or(rate, f.Amount), f.Amount)
		}
	}
	if rate == 0 {
		return nil
	}
	const overhead = 100 // bytes per write besides its key and padding
	bytes := 0.0
	for i := range r.Writes {
		bytes += float64(len(r.Writes[i].Key) + r.Writes[i].Size + overhead)
	}
	seconds := min(bytes*float64(r.Nodes)/rate, maxFor.Seconds())
	if err := r.s.RunUntil(r.agreed, Limit+time.Duration(seconds*float64(time.Second))); err != nil {
		return cmp.Or(r.err(), fmt.Errorf("search: seed %d: no convergence at %.0f bytes per second: %w", r.Seed, rate, err))
	}
	for i := range r.Faults {
		r.endFault(i)
	}
	return r.err()
}
