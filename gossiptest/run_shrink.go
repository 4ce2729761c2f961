package gossiptest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A shrinker searches for a minimal subset of a failed run's faults and operations that still causes the same
// failure. This search is called shrinking, and each subset that it replays is called a candidate.
type shrinker struct {
	r        *runner
	attempt  attempt
	first    outcome // the original failed run
	begin    time.Time
	end      time.Time // real-time deadline of the search
	replays  int
	timedOut bool // the deadline passed before the search finished

	// triedIDs holds the hashes (see override.id) of the candidates that did not reproduce the failure. They are saved
	// with the failure so that a resumed search does not replay them.
	triedIDs map[uint64]bool

	best        override // smallest candidate so far that reproduces the failure
	bestOutcome outcome  // result of replaying the candidate above
	improved    bool     // at least one candidate has reproduced the failure
}

// shrinkResult is the result of shrinking a failed run.
type shrinkResult struct {
	override          // the faults and operations that remain
	o        outcome  // result of the run with only those faults and operations
	headline string   // heading for the report; empty if the test has no faults or operations
	tried    []uint64 // hashes of the subsets that did not reproduce the failure; nil if the search finished
	original string   // the lines of the report about the failure before shrinking; see shrinker.originalText
}

// shrink searches for a minimal set of faults and operations that reproduces the failure of failedRun. When an earlier
// search is being resumed, triedIDs holds the hashes of the sets that are already known not to reproduce the failure.
func (r *runner) shrink(a attempt, failedRun outcome, triedIDs []uint64) shrinkResult {
	d := &shrinker{r: r, attempt: a, first: failedRun, begin: time.Now(), triedIDs: map[uint64]bool{}}
	d.best, d.bestOutcome = override{Faults: failedRun.schedule, CallTimes: d.first.faultCalls}, failedRun
	deadline, _ := r.t.Deadline()
	d.end = shrinkDeadline(d.begin, cmp.Or(r.settings.shrinkFor, shrinkLimit), deadline)
	if a.replacement != nil {
		d.best = *a.replacement
	}
	for _, n := range triedIDs {
		d.triedIDs[n] = true
	}
	what := failedRun.inputKinds()
	if what == "" {
		return shrinkResult{override: d.best, o: failedRun}
	}
	if !r.settings.shrink {
		return shrinkResult{override: d.best, o: failedRun, headline: "the " + what + ":", tried: append([]uint64{}, triedIDs...)}
	}
	faults, keep := d.search()
	if !d.improved && !d.timedOut && !d.try(faults, keep) {
		return shrinkResult{override: d.best, o: failedRun, headline: "all " + what + ` (not shrunk, because replaying them from a list fails differently or passes).
  Either the run depends on something other than the seed (try GOSSIPTEST_CHECK=all), or the test inspects its faults:`}
	}
	left := shrinkResult{override: d.best, o: d.bestOutcome, headline: d.headline(what, len(faults), len(keep)), original: d.originalText(what)}
	if d.timedOut {
		left.tried = append([]uint64{}, slices.Sorted(maps.Keys(d.triedIDs))...)
	}
	return left
}

// originalText returns the lines of the report with the failure that the search began with, or "" if the report of the smallest
// candidate has the same message. Two failures of one check count as the same during the search, but may be different bugs: a
// helper may report lost data after two crashes, and only a stale replica after one. The noun is the result of inputKinds.
func (d *shrinker) originalText(noun string) string {
	original, left := d.first.failures[0].text, d.bestOutcome.failures
	if slices.ContainsFunc(left[:min(len(left), shownFailures)], func(f failure) bool {
		return firstLine(f.text) == firstLine(original) && incidental.ReplaceAllString(f.text, "") == incidental.ReplaceAllString(original, "")
	}) {
		return ""
	}
	// Without the seed, the test would replay the saved failure, which has been shrunk, and stop there.
	return fmt.Sprintf("  with all %s, the failure was different (GOSSIPTEST_SEED=%d GOSSIPTEST_SHRINK=0 shows that run):\n%s",
		noun, d.attempt.seed, d.first.briefFailure())
}

// incidental matches what differs between two reports of one failure: times, and the addresses and IDs in stacks. Other numbers
// may be all that distinguishes two failures, as in the "actual: 0" of an assertion library.
var incidental = regexp.MustCompile(`0x[0-9a-f]+\??|(goroutine|bubble) [0-9]+|` + durationPattern)

// shrinkDeadline returns the time at which a search that begins at startTime must stop. The search may last no longer
// than the given limit, and may use no more than 90% of the time until the test's deadline, so that the failure is
// reported before go test kills the process. A zero deadline means that the test has none.
func shrinkDeadline(startTime time.Time, limit time.Duration, deadline time.Time) time.Time {
	if !deadline.IsZero() {
		limit = min(limit, deadline.Sub(startTime)*9/10)
	}
	return startTime.Add(limit)
}

// inputKinds returns "faults", "operations" or "operations and faults", depending on which of them the run had, or
// "" if it had neither.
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

func (d *shrinker) search() (fault.Schedule, []performedOperation) {
	faults, keep := d.first.schedule, d.first.operations
	// If a History check failed, try the contradictory operations alone first. They are often enough to reproduce
	// the failure.
	if few := d.first.contradiction.minimal(); len(few) > 0 {
		some := slices.DeleteFunc(slices.Clone(keep), func(p performedOperation) bool {
			return !slices.ContainsFunc(few, func(o numberedOperation) bool { return o.n == p.n })
		})
		if d.try(faults, some) {
			keep = some
		}
	}
	reduceFaults := func() { faults = faults.Shrink(func(s fault.Schedule) bool { return d.try(s, keep) }) }
	reduceFaults()
	keep = fault.Minimize(keep, func(some []performedOperation) bool { return d.try(faults, some) })
	if len(keep) < len(d.first.operations) {
		reduceFaults() // removing operations may have made more faults unnecessary
	}
	return faults, keep
}

// try replays the run with only the given faults and operations, and reports whether it fails in the same way. It
// returns false without a replay if this combination has already failed to reproduce the failure, or if the
// deadline has passed.
func (d *shrinker) try(faults fault.Schedule, keep []performedOperation) bool {
	change := override{Faults: faults, CallTimes: d.first.faultCalls}
	if len(d.first.operations) > 0 {
		change.Only = numbers(keep)
	}
	id := change.id()
	if d.triedIDs[id] {
		return false
	}
	if d.timedOut = d.timedOut || time.Now().After(d.end); d.timedOut {
		return false
	}
	d.replays++
	next := d.r.run(attempt{seed: d.attempt.seed, explore: d.attempt.explore, replacement: &change})
	if !next.failedLike(d.first) {
		d.triedIDs[id] = true
		return false
	}
	next.unchecked = next.unchecked || d.first.unchecked
	d.best, d.bestOutcome, d.improved = change, next, true
	return true
}

// id returns a hash of g's faults and operations that is stable across processes.
func (g override) id() uint64 {
	g.CallTimes = nil
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(g)
	return h.Sum64()
}

// headline returns the report's heading for the faults and operations that remain after shrinking. The noun names them,
// for example "operations and faults"; see inputKinds.
func (d *shrinker) headline(noun string, faults, operations int) string {
	allFaults, allOperations := len(d.first.schedule), len(d.first.operations)
	how := "minimal " + noun + " that reproduce the failure"
	switch {
	case d.timedOut:
		how = noun + " that reproduce the failure; shrinking timed out, so set GOSSIPTEST_SHRINK=10m to find fewer"
	case faults+operations == 0:
		if allOperations == 0 {
			return "it fails with no faults"
		}
		return "it fails without any of the " + noun + ". If that is not a bug, assert only what must hold no matter which of them happen"
	case faults == 0 && allFaults > 0:
		how = "it fails with no faults after these operations"
	}
	left := fmt.Sprintf("%d of %d", faults, allFaults)
	switch {
	case faults == 0:
		left = fmt.Sprintf("%d of %d", operations, allOperations)
	case allOperations > 0:
		left = fmt.Sprintf("%d of %d operations and %s faults", operations, allOperations, left)
	}
	return fmt.Sprintf("%s (%s kept, %d replays in %v):", how, left, d.replays, time.Since(d.begin).Round(time.Millisecond))
}
