package fault

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Chaos configures the generation of random schedules. A zero field selects its default. New tests should
// set Profile to [Realistic].
type Chaos struct {
	Count  int           // number of faults, or of incidents in the Realistic profile; zero means 8
	From   time.Duration // earliest time at which a fault may start
	Within time.Duration // all faults end within this time after From; zero means 20s
	Min    time.Duration // minimum duration of a fault; zero means 500ms, or Within if that is less
	Max    time.Duration // maximum duration of a fault; zero means 6s, or Within if that is less

	// Kinds lists the kinds of fault to choose from. If it is nil, [DefaultKinds] is used.
	Kinds []Kind

	// Profile determines how faults are combined. The zero value is [Uniform]. [Realistic] has its own defaults for
	// Min and Kinds.
	Profile Profile
}

// DefaultKinds returns the faults that any application should survive if it uses reliable links and persists its
// state: partitions, one-way partitions, slow links, frame loss, crashes, restarts, black holes ([Silence]) and
// pauses.
func DefaultKinds() []Kind {
	return []Kind{Partition, OneWay, Slow, Loss, Crash, Restart, Silence, Pause}
}

// Schedule generates a random schedule for the given number of nodes. The same seed always produces the same
// schedule. Schedule panics if c is invalid or if there are fewer than two nodes.
//
// Each fault or incident depends only on the seed and its own index, so increasing Count adds faults without changing the
// existing ones.
func (c Chaos) Schedule(nodes int, seed uint64) Schedule {
	c = c.withDefaults(nodes)
	if c.Profile == Realistic {
		s, _ := c.realistic(nodes, seed)
		return s
	}
	order := rand.New(rand.NewPCG(seed, 0x6b696e6473)).Perm(len(c.Kinds))
	s := make(Schedule, 0, c.Count)
	for i := range c.Count {
		g := generator{rand.New(rand.NewPCG(seed, 0x6661756c74<<16|uint64(i))), nodes}
		kind := c.Kinds[order[i%len(order)]]
		if i >= len(order) {
			kind = c.Kinds[g.IntN(len(c.Kinds))]
		}
		f := g.fault(kind)
		if !specs[kind].instant {
			f.For = g.between(c.Min, c.Max)
		}
		f.At = c.From + g.between(0, c.Within-f.For)
		s = append(s, f)
	}
	slices.SortStableFunc(s, func(a, b Fault) int { return int(a.At - b.At) })
	return s
}

func (c Chaos) withDefaults(nodes int) Chaos {
	c.Count = cmp.Or(c.Count, 8)
	if c.Kinds == nil {
		c.Kinds = DefaultKinds()
		if c.Profile == Realistic {
			c.Kinds = append(c.Kinds, Flap, StoreSlow)
		}
	}
	c.Within = cmp.Or(c.Within, 20*time.Second)
	c.Max = cmp.Or(c.Max, min(6*time.Second, c.Within))
	if c.Profile == Realistic {
		c.Min = cmp.Or(c.Min, min(10*time.Millisecond, c.Max))
	}
	c.Min = cmp.Or(c.Min, min(500*time.Millisecond, c.Within))
	if c.Profile > Realistic || c.Count < 0 || len(c.Kinds) == 0 || c.From < 0 || c.Min < 0 || c.Min > c.Max || c.Max > c.Within {
		panic(fmt.Sprintf("fault: invalid Chaos: %+v", c))
	}
	if nodes < 2 {
		panic(fmt.Sprintf("fault: Chaos for %d nodes, want at least 2", nodes))
	}
	for _, k := range c.Kinds {
		if !k.valid() {
			panic(fmt.Sprintf("fault: Chaos has unknown kind %d", uint8(k)))
		}
	}
	return c
}

// generator generates random faults for a given number of nodes.
type generator struct {
	*rand.Rand
	nodes int
}

// between returns a random duration in [a, b]. The result is rounded down to a multiple of 10ms, unless rounding
// would take it below a.
func (g generator) between(a, b time.Duration) time.Duration {
	d := a + time.Duration(g.Int64N(int64(b-a)+1))
	if step := 10 * time.Millisecond; d.Truncate(step) >= a {
		d = d.Truncate(step)
	}
	return d
}

func (g generator) randomNodes(n int) []int {
	some := g.Perm(g.nodes)[:n]
	slices.Sort(some)
	return some
}

// fewNodes returns a random subset of the nodes: at least one, and otherwise no more than a third of them.
func (g generator) fewNodes() []int { return g.randomNodes(1 + g.IntN(max(g.nodes/3, 1))) }

// fault returns a random fault of kind k. The caller sets At and For.
func (g generator) fault(k Kind) Fault {
	f := Fault{Kind: k}
	switch k {
	case Partition:
		f.Nodes = g.randomNodes(1 + g.IntN(max(g.nodes/2, 1)))
	case OneWay:
		all := g.Perm(g.nodes)
		n := 1 + g.IntN(max(g.nodes/2, 1))
		m := n + 1 + g.IntN(g.nodes-n)
		f.Nodes, f.To = all[:n], all[n:m]
		slices.Sort(f.Nodes)
		slices.Sort(f.To)
	case Flap, ResolverFlap:
		f.Nodes, f.Every = g.fewNodes(), time.Duration(100+g.IntN(900))*time.Millisecond
	case Slow:
		f.Nodes, f.Amount = g.fewNodes(), float64(2+g.IntN(9))
	case Loss, Burst, Datagrams, Duplicate, Reorder:
		f.Amount = float64(1+g.IntN(20)) / 100
	case Bandwidth, HostRate, LinkRate:
		f.Nodes, f.Amount = g.fewNodes(), float64(int(10_000)<<g.IntN(8))
	case MTU:
		f.Nodes, f.Amount = g.fewNodes(), float64(500+100*g.IntN(10))
	case Overload:
		f.Nodes, f.Amount = g.fewNodes(), float64(1+g.IntN(20))/1000
	case Clock:
		f.Nodes, f.Amount = g.fewNodes(), float64(2-4*g.IntN(2))
	case Drift:
		f.Nodes, f.Amount = g.fewNodes(), float64(1-2*g.IntN(2))/100
	case Crash, Wipe, Restart, Silence, Pause:
		f.Nodes = g.fewNodes()
	case ResolverSlow, StoreSlow:
		f.Nodes, f.Amount = g.fewNodes(), float64(1+g.IntN(20))/10
	default:
		f.Nodes = g.fewNodes()
	}
	return f
}
