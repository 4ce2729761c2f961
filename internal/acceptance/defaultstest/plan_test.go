package defaultstest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A layout is a way to choose the seeds.
type layout int

const (
	star    layout = iota // the first node has no seeds, and is the seed of all others
	oneList               // every node has the addresses of all nodes
	tree                  // the first node has no seeds, and every other node names one earlier node
)

// A plan is the random shape of one run.
type plan struct {
	size       int
	layout     layout
	hasHosts   bool // each node has a machine of its own
	latency    time.Duration
	pace       time.Duration // the longest pause between two steps
	together   int           // the most nodes that are replaced concurrently
	moves      int           // the percentage of the replacements that get a new address
	staleSeeds bool          // a replacement keeps the seeds of its predecessor, although they may have moved
	hasCuts    bool
	hasCrashes bool
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
func oneIn(r *rand.Rand, n int) bool           { return r.IntN(n) == 0 }

// fork returns a source for another goroutine, whose draws then do not depend on the timing of the others.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 0)) }

func newPlan(r *rand.Rand) plan {
	const ms = time.Millisecond
	return plan{
		size:       pick(r, 1, 2, 2, 2, 3, 3, 3, 4, 5),
		layout:     pick(r, star, oneList, tree),
		latency:    pick(r, ms/10, ms, ms, 30*ms),
		pace:       pick(r, 3*ms, 3*ms, 100*ms, 100*ms, time.Second, time.Second, 5*time.Second, 20*time.Second, 3*time.Minute),
		together:   pick(r, 1, 1, 2, 4),
		moves:      pick(r, 0, 0, 50, 100),
		staleSeeds: oneIn(r, 4),
		hasCuts:    r.IntN(5) < 3,
		hasCrashes: oneIn(r, 4),
		hasHosts:   oneIn(r, 2),
	}
}

// An update plays a plan. A slot is a place in the cluster, which one process after another fills.
type update struct {
	plan
	*world
	parents []int      // by slot: the slot that it names as its seed, unless the layout is oneList
	slots   []*process // by slot: the current process
}

// play starts the cluster and replaces every node. It reports false if it has given up waiting for Start.
func (u *update) play(r *rand.Rand) bool {
	addresses := make([]string, u.size)
	for i := range addresses {
		addresses[i] = string(rune('a' + i))
		u.parents = append(u.parents, 0)
		if u.layout == tree && i > 0 {
			u.parents[i] = r.IntN(i)
		}
	}
	u.slots = make([]*process, u.size)
	order := r.Perm(u.size)
	if !oneIn(r, 4) {
		slices.Sort(order)
	}
	for _, i := range order {
		u.slots[i] = u.launch(r, addresses[i], u.seedsOf(i, addresses))
		u.RunFor(min(u.pause(r), 10*time.Second))
	}
	for _, p := range u.slots {
		if !u.await(p) {
			return false
		}
	}
	u.write(pick(r, u.slots...), false)

	queue := r.Perm(u.size)
	for oneIn(r, 3) {
		queue = append(queue, r.IntN(u.size))
	}
	for generation := 1; len(queue) > 0; generation++ {
		n := 1
		for limit := 1 + r.IntN(u.together); n < min(limit, len(queue)) && !slices.Contains(queue[:n], queue[n]); {
			n++
		}
		u.disturb(r, addresses)
		if !u.replaceAll(r, queue[:n], addresses, generation) {
			return false
		}
		queue = queue[n:]
	}
	return true
}

// pause returns a random time up to the plan's pace. Half of the pauses are much shorter, so that slow plans have races too.
func (u *update) pause(r *rand.Rand) time.Duration {
	return time.Duration(r.Int64N(int64(u.pace))) / pick[time.Duration](r, 1, 1, 30, 1000)
}

func outage(r *rand.Rand) time.Duration {
	longest := pick(r, time.Second, 10*time.Second, 10*time.Second, 30*time.Second, 90*time.Second)
	return time.Duration(r.Int64N(int64(longest))).Round(time.Millisecond)
}

func (u *update) seedsOf(slot int, addresses []string) []string {
	switch {
	case u.layout == oneList:
		return slices.Clone(addresses)
	case slot == 0:
		return nil
	}
	return []string{addresses[u.parents[slot]]}
}

// launch starts a process, whose network may be late.
func (u *update) launch(r *rand.Rand, address string, seeds []string) *process {
	if u.hasCuts && oneIn(r, 4) {
		u.cut(outage(r), address)
	}
	return u.start(address, seeds)
}

// disturb writes, and perhaps partitions the cluster, between two replacements.
func (u *update) disturb(r *rand.Rand, addresses []string) {
	u.RunFor(u.pause(r))
	if u.hasCuts && oneIn(r, 3) {
		side := slices.Clone(addresses)
		r.Shuffle(len(side), func(i, j int) { side[i], side[j] = side[j], side[i] })
		u.cut(outage(r), side[:1+r.IntN((len(side)+1)/2)]...)
	}
	for range r.IntN(3) {
		u.write(pick(r, u.slots...), oneIn(r, 4))
	}
	u.RunFor(u.pause(r))
}

// replaceAll replaces the processes of the slots concurrently, and updates addresses.
func (u *update) replaceAll(r *rand.Rand, slots []int, addresses []string, generation int) bool {
	before := slices.Clone(addresses)
	for _, i := range slots {
		if r.IntN(100) < u.moves {
			addresses[i] = fmt.Sprintf("%c%d", 'a'+i, generation)
		}
	}
	// In an outage, the old processes all stop, and the new ones can at first reach only each other.
	isOutage := u.hasCuts && len(slots) > 1 && oneIn(r, 2)
	var side []string
	var replacements []replacement
	for _, i := range slots {
		old, r := u.slots[i], fork(r)
		hasMoved := addresses[i] != old.machine
		startsFirst := hasMoved && !isOutage && !oneIn(r, 3)
		seeds := u.seedsOf(i, addresses)
		if startsFirst {
			seeds = u.seedsOf(i, before)
		}
		if u.staleSeeds {
			seeds = old.seeds
		}
		if len(seeds) == 0 && (hasMoved || len(old.seeds) > 0) {
			// A node without seeds at an address that no node knows would be a new cluster, and not a replacement.
			seeds = slices.Concat(before, addresses[1:])
			slices.Sort(seeds)
			seeds = slices.Compact(seeds)
		}
		side, replacements = append(side, addresses[i]), append(replacements, u.newReplacement(r, i, addresses[i], seeds, startsFirst))
	}
	if isOutage {
		nodetest.Together(u.Sim, replacements, func(steps replacement) { steps.first() })
		u.cut(outage(r), side...)
	}
	hasStalled := false
	nodetest.Together(u.Sim, replacements, func(steps replacement) {
		if !isOutage && !steps.first() || !steps.second() {
			hasStalled = true
		}
	})
	return !hasStalled
}

// A replacement consists of a stop and a start, in either order. A step reports false if it has given up waiting for Start.
type replacement struct{ first, second func() bool }

// newReplacement returns the steps that replace the process of one slot.
func (u *update) newReplacement(r *rand.Rand, slot int, address string, seeds []string, startsFirst bool) replacement {
	old := u.slots[slot]
	start := func() bool {
		u.slots[slot] = u.launch(r, address, seeds)
		if !u.await(u.slots[slot]) {
			return false
		}
		if oneIn(r, 2) {
			u.write(u.slots[slot], oneIn(r, 4))
		}
		return true
	}
	stop := func() bool {
		if oneIn(r, 2) {
			u.write(old, oneIn(r, 4))
		}
		how := byClose
		if u.hasCrashes && oneIn(r, 3) {
			how = pick(r, byKill, byPowerLoss)
		}
		u.stop(old, how)
		return true
	}
	first, second := stop, start
	if startsFirst {
		first, second = start, stop
	}
	return replacement{
		first: func() bool {
			if oneIn(r, 2) {
				u.RunFor(u.pause(r))
			}
			return first()
		},
		second: func() bool {
			u.RunFor(u.pause(r))
			return second()
		},
	}
}
