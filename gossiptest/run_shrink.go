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
type reduction struct {
	r       *runner
	attempt attempt
	first   outcome // the failure to look for
	begin   time.Time
	end     time.Time // when to end the search
	replays int
	late    bool // the time for the search is up

	// tried identifies the changes with which the run does not fail in the same way. A search that goes on
	// later does not repeat them.
	tried map[uint64]bool

	least  override // the latest change with which it fails
	latest outcome  // of the run with it
	fewer  bool     // the search has found such a change
}

// reduced is the result of a reduction.
type reduced struct {
	override          // the change to the test that leaves the necessary faults and operations
	o        outcome  // of a run with it
	how      string   // headline of their list; "" if the test has neither faults nor operations
	tried    []uint64 // what an incomplete search has tried; nil: the search is complete
}

// reduce reduces the faults and operations of a failed run. tried is what an earlier search for the same
// failure has tried.
func (r *runner) reduce(a attempt, first outcome, tried []uint64) reduced {
	d := &reduction{r: r, attempt: a, first: first, begin: time.Now(), tried: map[uint64]bool{}}
	d.least, d.latest = override{Faults: first.schedule, Asked: d.first.faultCalls}, first
	deadline, _ := r.t.Deadline()
	d.end = endOfSearch(d.begin, cmp.Or(r.settings.shrinkFor, shrinkLimit), deadline)
	if a.change != nil {
		d.least = *a.change
	}
	for _, n := range tried {
		d.tried[n] = true
	}
	what := first.ingredients()
	if what == "" {
		return reduced{d.least, first, "", nil}
	}
	if !r.settings.shrink {
		return reduced{d.least, first, "the " + what + ":", append([]uint64{}, tried...)}
	}
	faults, keep := d.search()
	if !d.fewer && !d.late && !d.try(faults, keep) {
		return reduced{d.least, first, "all " + what + `, since a run that repeats them from a list fails differently, or not at all. That may be because
  the test or the code depends on something besides the seed (GOSSIPTEST_CHECK=all looks for it), or the test looks at the faults:`, nil}
	}
	left := reduced{d.least, d.latest, d.headline(what, len(faults), len(keep)), nil}
	if d.late {
		left.tried = append([]uint64{}, slices.Sorted(maps.Keys(d.tried))...)
	}
	return left
}

// endOfSearch returns when a search that may take limit has to end, so that it can be reported before go test
// ends the process at deadline. A zero deadline means none.
func endOfSearch(begin time.Time, limit time.Duration, deadline time.Time) time.Time {
	if !deadline.IsZero() {
		limit = min(limit, deadline.Sub(begin)*9/10)
	}
	return begin.Add(limit)
}

// ingredients names what a run has, "" if it has neither faults nor operations.
func (o outcome) ingredients() string {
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

func (d *reduction) search() (fault.Schedule, []performed) {
	faults, keep := d.first.schedule, d.first.operations
	if few := d.first.contradiction.fewest(); len(few) > 0 { // probably enough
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
func (d *reduction) try(faults fault.Schedule, keep []performed) bool {
	change := override{Faults: faults, Asked: d.first.faultCalls}
	if len(d.first.operations) > 0 {
		change.Only = numbers(keep)
	}
	id := change.id()
	if d.tried[id] {
		return false
	}
	if d.late = d.late || time.Now().After(d.end); d.late {
		return false
	}
	d.replays++
	next := d.r.run(attempt{d.attempt.seed, d.attempt.explore, &change, nil})
	if !next.failedLike(d.first) {
		d.tried[id] = true
		return false
	}
	next.unchecked = next.unchecked || d.first.unchecked
	d.least, d.latest, d.fewer = change, next, true
	return true
}

// id identifies the faults and operations of a change across processes.
func (g override) id() uint64 {
	g.Asked = nil
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(g)
	return h.Sum64()
}

// headline describes what is left of the faults and operations, which what names.
func (d *reduction) headline(what string, faults, operations int) string {
	allFaults, allOperations := len(d.first.schedule), len(d.first.operations)
	how := "the fewest " + what + " with which it fails"
	switch {
	case d.late:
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
