package fault

import (
	"cmp"
	"math/bits"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"
)

// A Profile determines how [Chaos] combines faults.
type Profile uint8

const (
	// Uniform generates Count independent faults, each on a minority of the nodes. Every kind occurs at least once
	// if Count is at least len(Kinds).
	Uniform Profile = iota

	// Realistic is the recommended profile. Each seed uses its own subset of Kinds, because one kind of fault can
	// hide the damage done by another: a restart repairs the state that a partition corrupted (A. Groce et al.,
	// "Swarm Testing", 2012). The profile generates Count incidents, each of which is one of the following:
	//
	//   - a single fault;
	//   - the same fault several times in a row;
	//   - a crash loop, in which a node crashes again soon after each restart;
	//   - a simultaneous crash of all nodes, which then restart at different times.
	//
	// The last two require Crash, Restart, Silence or PowerLoss in Kinds. Brief faults are about as likely as long
	// ones. In gossiptest.Run, further faults are aimed at the test's operations; see [Aim].
	//
	// With this profile, a zero Min means 10ms, and a nil Kinds means [DefaultKinds], Flap and StoreSlow. After
	// Sim.Machines, package gossiptest adds PowerLoss.
	Realistic
)

// An Aim is a fault that waits for an operation, such as a client's request, and then strikes the node that serves
// it. Bugs such as acknowledging a write before it is durable show only if a fault begins within milliseconds of an
// operation, which a fault at a random time rarely does.
//
// A simulator turns an Aim into an ordinary [Fault] with [Aim.Strike], so a failed run can be shrunk, saved and
// replayed as a [Schedule].
type Aim struct {
	// From is the time from which the Aim waits for an operation to begin.
	From time.Duration
	// OnReturn reports whether to strike when the operation has succeeded, instead of when it begins.
	OnReturn bool

	fault Fault         // At is the delay after the operation; nil Nodes means the node that serves it
	until time.Duration // the fault must end by this time
}

// Equal reports whether a and other wait for the same operation and strike with the same fault. It lets go-cmp compare
// aims.
func (a Aim) Equal(other Aim) bool { return reflect.DeepEqual(a, other) }

// Strike returns the fault for an operation that the given node began or completed at the time now. It reports
// false if the fault would not end within the period of the [Chaos].
func (a Aim) Strike(now time.Duration, node int) (Fault, bool) {
	f := a.fault
	f.At += now
	if f.Nodes = slices.Clone(f.Nodes); f.Nodes == nil {
		f.Nodes = []int{node}
	}
	return f, f.End() <= a.until
}

// Aims returns the aimed faults that accompany the result of [Chaos.Schedule] for the same arguments, ordered by
// From. Only the [Realistic] profile has any. Aims panics if Schedule does.
func (c Chaos) Aims(nodes int, seed uint64) []Aim {
	if c = c.withDefaults(nodes); c.Profile != Realistic {
		return nil
	}
	_, aims := c.realistic(nodes, seed)
	return aims
}

// realistic generates the faults of the Realistic profile. The defaults of c must have been filled in.
func (c Chaos) realistic(nodes int, seed uint64) (s Schedule, aims []Aim) {
	stream := func(salt, i int) generator {
		return generator{rand.New(rand.NewPCG(seed, uint64(salt)<<32|uint64(i))), nodes}
	}
	c.Kinds = stream(1, 0).mix(c.Kinds)
	for i := range c.Count {
		s = append(s, stream(2, i).incident(c)...)
		g := stream(3, i)
		a, ok := g.aim(c)
		if !ok {
			continue
		}
		aims = append(aims, a)
		// A simulated store normally answers in no time, so a crash can interrupt a write only if the store is slow.
		if a.fault.Kind.crashes() && slices.Contains(c.Kinds, StoreSlow) {
			slow := g.brief(c, StoreSlow)
			slow.At, slow.For, slow.Nodes = min(a.From, a.until-c.Max), c.Max, g.randomNodes(nodes)
			s = append(s, slow)
		}
	}
	slices.SortStableFunc(s, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	slices.SortStableFunc(aims, func(a, b Aim) int { return cmp.Compare(a.From, b.From) })
	return s, aims
}

// crashes reports whether k ends the process of a node and preserves its store.
func (k Kind) crashes() bool { return k == Crash || k == Restart || k == Silence || k == PowerLoss }

// mix returns a random, nonempty subset of kinds.
func (g generator) mix(kinds []Kind) []Kind {
	// Several kinds crash nodes, so without this choice few seeds would leave the processes running throughout.
	noCrashes := g.IntN(5) == 0
	some := filter(kinds, func(k Kind) bool { return g.IntN(2) == 0 && !(noCrashes && k.crashes()) })
	if len(some) == 0 {
		return []Kind{g.pick(kinds)}
	}
	return some
}

func filter(kinds []Kind, keep func(Kind) bool) []Kind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k Kind) bool { return !keep(k) })
}

func (g generator) pick(kinds []Kind) Kind { return kinds[g.IntN(len(kinds))] }

// scale returns a random duration in [a, b] such that every order of magnitude is about equally likely. It avoids
// floating-point functions, whose results differ between processors.
func (g generator) scale(a, b time.Duration) time.Duration {
	b >>= g.IntN(max(bits.Len64(uint64(b/max(a, time.Microsecond)))-1, 1))
	return g.between(max(a, b/2), b)
}

// brief returns a random fault of kind k whose duration is chosen by scale. The caller sets At.
func (g generator) brief(c Chaos, k Kind) Fault {
	f := g.fault(k)
	if k == StoreSlow {
		f.Amount = float64(1+g.IntN(20)) / 200 // a busy disk: 5 to 100 ms
	}
	if !specs[k].instant {
		f.For = g.scale(c.Min, c.Max)
	}
	return f
}

// incident returns related faults that lie within the period of c.
func (g generator) incident(c Chaos) Schedule {
	var s Schedule
	crashes := filter(c.Kinds, Kind.crashes)
	switch shape := g.IntN(8); {
	case shape == 0 && len(crashes) > 0: // a crash of all nodes
		k := g.pick(crashes)
		for n := range g.nodes {
			f := g.brief(c, k)
			f.Nodes = []int{n}
			s = append(s, f)
		}
	case shape == 1 && len(crashes) > 0: // a crash loop
		f := g.brief(c, g.pick(crashes))
		f.Nodes, f.For = g.randomNodes(1), min(f.For, max(c.Min, c.Max/8))
		s = g.repeat(f, 3+g.IntN(4), 500*time.Millisecond, c.Within)
	case shape <= 3:
		s = g.repeat(g.brief(c, g.pick(c.Kinds)), 2+g.IntN(3), c.Max, c.Within)
	default:
		// Timeouts expire only during long faults, which scale rarely chooses.
		f := g.brief(c, g.pick(c.Kinds))
		if !specs[f.Kind].instant {
			f.For = g.between(c.Min, c.Max)
		}
		s = Schedule{f}
	}
	start := c.From + g.between(0, c.Within-s.End())
	for i := range s {
		s[i].At += start
	}
	return s
}

// repeat returns up to n copies of f that end no later than limit, separated by random gaps of at most maxGap.
func (g generator) repeat(f Fault, n int, maxGap, limit time.Duration) (s Schedule) {
	for ; len(s) < n && f.End() <= limit; f.At = f.End() + g.scale(min(time.Millisecond, maxGap), maxGap) {
		f.Nodes, f.To = slices.Clone(f.Nodes), slices.Clone(f.To)
		s = append(s, f)
	}
	return s
}

// aim returns a random Aim. It reports false if c has no kind that can interrupt an operation, and at random, so
// that the number of aims varies.
func (g generator) aim(c Chaos) (Aim, bool) {
	kinds := filter(c.Kinds, func(k Kind) bool { return k.crashes() || k == Wipe || k == Partition || k == Pause })
	if len(kinds) == 0 || g.IntN(4) == 0 {
		return Aim{}, false
	}
	f := g.brief(c, g.pick(kinds))
	f.Nodes = nil
	if f.Kind.crashes() && g.IntN(4) == 0 {
		f.Nodes = g.randomNodes(g.nodes) // a write that is only in memory, on however many nodes, is lost
	}
	// The delay is never zero. A replay schedules the fault in advance, and it would then precede the operation.
	f.At = time.Microsecond
	onReturn := g.IntN(2) == 0
	if !onReturn || g.IntN(4) == 0 {
		f.At += g.scale(100*time.Microsecond, 20*time.Millisecond).Truncate(time.Microsecond)
	}
	return Aim{From: c.From + g.between(0, c.Within-f.For), OnReturn: onReturn, fault: f, until: c.From + c.Within}, true
}
