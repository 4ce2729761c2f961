package seeded

// A seed must also repeat a run without the runtime overlay. Running it twice rarely shows a violation, because the Go scheduler
// makes nearly the same choices each time. In a perturbed build, the overlay therefore gives each repetition another schedule,
// while the test kit behaves as it does without the overlay. The schedules depend only on the seed, so a difference can be replayed.

import "runtime"

// An Order is the schedule of a run in a perturbed build. The first two differ only in the order of timers, so a race between two
// timers always shows, even if they coincide only once.
type Order int

const (
	OldTimersFirst Order = iota // goroutines run in turn, and simultaneous timers fire in the order of their creation
	NewTimersFirst              // the same, but such timers fire in the opposite order
	Shuffled                    // all orders are random, goroutines also switch at locks, and their IDs are reversed
)

// Repeats returns the orders in which to repeat a run of the zero Order, in order to check that it is reproducible.
func Repeats() []Order {
	if IsPerturbed {
		return []Order{NewTimersFirst, Shuffled}
	}
	return []Order{OldTimersFirst}
}

// perturb applies order to the caller's bubble.
func perturb(order Order) {
	p, ok := any((*runtime.Frames)(nil)).(interface{ SeededInOrder(timerStep int32) })
	switch {
	case !ok:
		panic("the build tag grapevine_perturb is set, so " + Missing)
	case order == OldTimersFirst:
		p.SeededInOrder(1)
	case order == NewTimersFirst:
		p.SeededInOrder(-1)
	}
}

// Rank returns the number by which to sort the goroutine with the given ID. On several processors, the runtime does not assign IDs
// in the order of the go statements, so a [Shuffled] run reverses them.
func Rank(goroutine uint64) uint64 {
	if p, ok := patched(); ok && IsPerturbed {
		if r, ok := p.SeededRun().(*run); ok && r.order == Shuffled {
			return ^goroutine
		}
	}
	return goroutine
}
