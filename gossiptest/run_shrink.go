package gossiptest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// reduction is a search for the fewest faults and operations with which a run fails in the same way.
type shrinker struct {
	r        *runner
	attempt  attempt
	first    outcome // the failure to look for
	begin    time.Time
	end      time.Time // when to end the search
	replays  int
	timedOut bool // the time for the search is up

	// tried identifies the changes with which the run does not fail in the same way. A search that goes on
	// later does not repeat them.
	tried map[uint64]bool

	best        override // the latest change with which it fails
	bestOutcome outcome  // of the run with it
	improved    bool     // the search has found such a change
}

// reduced is the result of a reduction.
type shrinkResult struct {
	override          // the change to the test that leaves the necessary faults and operations
	o        outcome  // of a run with it
	headline string   // headline of their list; "" if the test has neither faults nor operations
	tried    []uint64 // what an incomplete search has tried; nil: the search is complete
}

// reduce reduces the faults and operations of a failed run. tried is what an earlier search for the same
// failure has tried.
func (r *runner) shrink(a attempt, first outcome, tried []uint64) shrinkResult {
	d := &shrinker{r: r, attempt: a, first: first, begin: time.Now(), tried: map[uint64]bool{}}
	d.best, d.bestOutcome = override{Faults: first.schedule, CallTimes: d.first.faultCalls}, first
	deadline, _ := r.t.Deadline()
	d.end = shrinkDeadline(d.begin, cmp.Or(r.settings.shrinkFor, shrinkLimit), deadline)
	if a.change != nil {
		d.best = *a.change
	}
	for _, n := range tried {
		d.tried[n] = true
	}
	what := first.inputKinds()
	if what == "" {
		return shrinkResult{d.best, first, "", nil}
	}
	if !r.settings.shrink {
		return shrinkResult{d.best, first, "the " + what + ":", append([]uint64{}, tried...)}
	}
	faults, keep := d.search()
	if !d.improved && !d.timedOut && !d.try(faults, keep) {
		return shrinkResult{d.best, first, "all " + what + `, since a run that repeats them from a list fails differently, or not at all. That may be because
  the test or the code depends on something besides the seed (GOSSIPTEST_CHECK=all looks for it), or the test looks at the faults:`, nil}
	}
	left := shrinkResult{d.best, d.bestOutcome, d.headline(what, len(faults), len(keep)), nil}
	if d.timedOut {
		left.tried = append([]uint64{}, slices.Sorted(maps.Keys(d.tried))...)
	}
	return left
}

// endOfSearch returns when a search that may take limit has to end, so that it can be reported before go test
// ends the process at deadline. A zero deadline means none.
func shrinkDeadline(begin time.Time, limit time.Duration, deadline time.Time) time.Time {
	if !deadline.IsZero() {
		limit = min(limit, deadline.Sub(begin)*9/10)
	}
	return begin.Add(limit)
}

// ingredients names what a run has, "" if it has neither faults nor operations.
func (o outcome) inputKinds() string {
	switch {
	case len(o.schedule)+len(o.operations) == 0:
		return ""
	case len(o.operations) == 0:
		return "faults"
	case len(o.schedule) == 0:
		return "operations"
	}
	return "operations and faults"
}

func (d *shrinker) search() (fault.Schedule, []performed) {
	faults, keep := d.first.schedule, d.first.operations
	if few := d.first.contradiction.minimal(); len(few) > 0 { // probably enough
		some := slices.DeleteFunc(slices.Clone(keep), func(p performed) bool {
			return !slices.ContainsFunc(few, func(o recorded) bool { return o.n == p.n })
		})
		if d.try(faults, some) {
			keep = some
		}
	}
	reduceFaults := func() { faults = faults.Shrink(func(s fault.Schedule) bool { return d.try(s, keep) }) }
	reduceFaults()
	keep = fault.Minimize(keep, func(some []performed) bool { return d.try(faults, some) })
	if len(keep) < len(d.first.operations) {
		reduceFaults() // with fewer operations, some may have become unnecessary
	}
	return faults, keep
}

// try reports whether the run fails in the same way with these faults and operations alone.
func (d *shrinker) try(faults fault.Schedule, keep []performed) bool {
	change := override{Faults: faults, CallTimes: d.first.faultCalls}
	if len(d.first.operations) > 0 {
		change.Only = numbers(keep)
	}
	id := change.id()
	if d.tried[id] {
		return false
	}
	if d.timedOut = d.timedOut || time.Now().After(d.end); d.timedOut {
		return false
	}
	d.replays++
	next := d.r.run(attempt{d.attempt.seed, d.attempt.explore, &change, nil})
	if !next.failedLike(d.first) {
		d.tried[id] = true
		return false
	}
	next.unchecked = next.unchecked || d.first.unchecked
	d.best, d.bestOutcome, d.improved = change, next, true
	return true
}

// id identifies the faults and operations of a change across processes.
func (g override) id() uint64 {
	g.CallTimes = nil
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(g)
	return h.Sum64()
}

// headline describes what is left of the faults and operations, which what names.
func (d *shrinker) headline(what string, faults, operations int) string {
	allFaults, allOperations := len(d.first.schedule), len(d.first.operations)
	how := "the fewest " + what + " with which it fails"
	switch {
	case d.timedOut:
		how = what + " with which it fails, maybe not the fewest: GOSSIPTEST_SHRINK=10m gives the search more time"
	case faults+operations == 0:
		if allOperations == 0 {
			return "it fails without any fault"
		}
		return "it fails without any of the " + what + ". If that is no bug, check only what holds whichever of them happen"
	case faults == 0 && allFaults > 0:
		how = "it fails without any fault, after these operations"
	}
	left := fmt.Sprintf("%d of %d", faults, allFaults)
	switch {
	case faults == 0:
		left = fmt.Sprintf("%d of %d", operations, allOperations)
	case allOperations > 0:
		left = fmt.Sprintf("%d of %d operations and %s faults", operations, allOperations, left)
	}
	return fmt.Sprintf("%s (%s are left, %d replays in %v):", how, left, d.replays, time.Since(d.begin).Round(time.Millisecond))
}
