package gossiptest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/report"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// A runner runs one test with a series of seeds and reports the first failure.
type runner struct {
	t           *testing.T
	name        string
	body        func(*Sim)
	settings    settings
	fail        func(text string)
	dir         string        // directory of saved failures
	hangTimeout time.Duration // a run counts as hung once it has been blocked for this long; see stall
	leaked      bool          // the current run leaked goroutines, and the leak has been recorded
	bubbleMode  bool          // the runner was created by Bubble, so runs need not be deterministic
	unabridged  bool          // the runner was created by Failure, whose caller may search for any part of the report
	summary     summary
	progress    atomic.Pointer[progress] // nil until the current run has started
	current     atomic.Pointer[Sim]      // the run in progress, for the watchdog

	announcesFailure bool // a failure is unexpected, and announceFailure has not printed one yet

	previews previewState
}

// trySeed executes the i'th run of the test and, if the settings call for it, repeats the run to check that it is
// deterministic. It reports any failure and returns whether the seed passed.
func (r *runner) trySeed(a attempt, i int) bool {
	r.t.Helper()
	a.isCompared = r.settings.check == "all" || r.settings.check != "none" && i == 0
	first := r.run(a)
	if r.t.Skipped() { // the run has ended early, so its faults, goals and goroutines say nothing
		return false
	}
	if first.failed() {
		r.announceFailure(a, first)
	}
	twice := a.isCompared || r.settings.check != "none" && first.failed()
	if twice && !first.leaked && !first.unchecked {
		second := r.repeat(a, first)
		_, machines := r.current.Load().machines()
		switch differs := difference(first, second); {
		case differs == "" || first.failed() && second.leaked:
		case machines, first.usesConns, first.log.DiffersByRace(second.log):
			// Tolerate the difference, and keep the failed run if there is one. The simulator does not control the
			// order of goroutines that use a net.Conn, or of goroutines that write to one node during the same
			// simulation step, so the test is not to blame. Machines is meant for code that the user cannot change.
			if !first.failed() {
				first = second
			}
			first.unchecked = true
			if seeded.Enabled() { // the runtime overlay controls that order too, so the user expects the seed to repeat
				first.rerunDiff, first.rerunAdvice = differs, determinismAdvice()
			}
		case first.log.Hash() != second.log.Hash() && (first.failed() || second.failed()):
			advice := blame(first, second)
			if !first.failed() {
				first = second
			}
			first.unchecked, first.rerunDiff, first.rerunAdvice = true, differs, advice
		default:
			text := fmt.Sprintf("seed %d produced two different runs: %s\n", a.seed, differs)
			if both := append(first.failures, second.failures...); len(both) > 0 {
				text += "failures in one or both runs:\n" + failuresText(both)
			}
			sections := []section{{major, text}, {major, earlierText(first.earlier)}, {major, blame(first, second)}}
			if seeded.IsPerturbed { // otherwise, the difference need not recur
				sections = append(sections, section{verbatim, "\n" + r.replayText(a)})
			}
			r.failWith(sections...)
			return false
		}
	}
	if !first.failed() {
		r.showLogs(a, first)
		first.coverage.rerunDiff = first.rerunDiff
		first.coverage.earlier = earlierText(first.earlier)
		return r.cover(a, i, &first.coverage)
	}
	r.report(a, i, first)
	return false
}

// repeat runs a again. A perturbed build does so in several orders, and returns the earliest run that differs from first.
func (r *runner) repeat(a attempt, first outcome) (second outcome) {
	r.t.Helper()
	for _, a.order = range seeded.Repeats() {
		second = r.run(a)
		if second.log.Hash() != first.log.Hash() || second.failed() != first.failed() {
			break
		}
	}
	return second
}

// difference describes how two runs with the same seed differ. It returns "" if they match.
func difference(first, second outcome) string {
	switch {
	case first.history.IsDescribed() || second.history.IsDescribed():
		if d := first.history.Diff(second.history); d != "" {
			return d
		}
	case first.log.Hash() != second.log.Hash():
		return first.log.Diff(second.log) + report.DiffFrames(first.recorded(), second.recorded())
	}
	if first.failed() == second.failed() {
		return ""
	}
	return "all steps are identical, but only one of the runs failed"
}

// blame says whose code has made two runs differ, and what to do about it.
func blame(first, second outcome) string {
	if first.history.IsDescribed() || second.history.IsDescribed() { // the runs may differ in steps that are not compared
		return determinismAdvice()
	}
	text, isOurs := report.Blame(first.log, second.log)
	if isOurs {
		return text
	}
	if !seeded.Enabled() && first.log.Divergence(second.log).AfterExit {
		text += crashAdvice
	}
	return text + determinismAdvice()
}

// crashAdvice names the goroutines that the simulator does not order after a crash.
const crashAdvice = "A host went down before the runs differed. After a crash, the host's own goroutines resume in a random order, as do " +
	"those that wait for its channels or connections, and its callers if there are more than 200. The test must not depend on that order.\n"

// determinismAdvice returns the advice to print when two runs with the same seed differ.
func determinismAdvice() string {
	if seeded.Enabled() {
		return "To make runs reproducible, " + seededRules + "."
	}
	return determinismRules
}

// seededRules names the usual causes of different runs that the seeded runtime overlay cannot remove.
const seededRules = "look for package-level state, goroutines outside the run and maps with pointer keys (see gossiptest/locks), or call Sim.SkipCheck"

// determinismRules is the advice for runs without the seeded runtime overlay.
const determinismRules = `For runs to be reproducible, the code must follow six rules:
  - take the time from package time or Host.Clock, and randomness from Host.Rand;
  - do not let map iteration order affect what is sent (sort the keys);
  - share data only through locks or channels, and do not depend on which goroutine runs first (try -race);
  - have only one case of a select ready at a time (after a pause or a slow call several may be, and the runtime picks one at random);
  - do not hold a mutex while waiting for something else;
  - shut components down one after another, the gossip node last (goroutines that share a context wake in any order).
If you cannot change the code, change the check:
  - Sim.DescribeFrames compares your descriptions of frames instead of their bytes, so you can omit random IDs and sort entries;
  - Sim.SkipCheck turns the check off.`

// report reduces a failed run to the fewest faults and operations that reproduce the failure, saves the result, and
// fails the test with the full report.
func (r *runner) report(a attempt, i int, first outcome) {
	r.t.Helper()
	r.announceFailure(a, first) // it may be the seed's second run that has failed
	d := r.shrink(a, first, nil)
	d.o = r.findDivergence(attempt{seed: a.seed, explore: a.explore, replacement: &d.override}, d.o)
	trace := fmt.Sprintf("%d steps, trace %016x", d.o.log.Len(), d.o.log.Hash())
	if r.bubbleMode || first.unchecked {
		trace = "which may behave differently the next time"
	}
	head, foot := fmt.Sprintf("seed %d (run %d of %d), %s\n", a.seed, i+1, r.settings.runs, trace), r.replayText(a)
	if path := r.pathFor(d.o); r.save(path, a, d) {
		foot += fmt.Sprintf("  saved, and replayed first from now on: %s\n", path)
	}
	sections := r.describe(head, d, foot)
	if first.rerunDiff != "" {
		sections = append(sections, section{major, fmt.Sprintf("The seed also produced two different runs: %s\n", first.rerunDiff)},
			section{minor, first.rerunAdvice})
	}
	r.failWith(sections...)
}

// hangText returns the report of a run that has stopped making progress.
func (r *runner) hangText(a attempt, steps int, why string) string {
	return r.printable(
		section{major, fmt.Sprintf("gossiptest: %s hangs with seed %d after %d steps. %s", r.name, a.seed, steps, why)},
		section{major, r.current.Load().earlierFailures()},
		section{major, r.earlierHangText(a)},
		section{verbatim, "\n" + strings.TrimLeft(r.replayText(a), " ")})
}

// describe returns a failure report. Between head and foot, it has the failures, and the faults and operations that
// cause them.
func (r *runner) describe(head string, d shrinkResult, foot string) []section {
	before, after, state, o := "", "", "", d.o
	switch {
	case len(o.operations) > 0: // the timeline explains the failure, so it goes first
		until := time.Duration(0)
		if few := o.contradiction.minimal(); len(few) > 0 {
			until = few[len(few)-1].Return
		}
		before = fmt.Sprintf("  %s\n%s", d.headline, timeline(o.operations, d.Faults, until))
	case d.headline != "":
		after = fmt.Sprintf("  %s\n%s", d.headline, d.list())
	}
	if r.bubbleMode && o.finalState != "" {
		state = "  final state of the hosts:\n" + report.Indent(strings.TrimRight(o.finalState, "\n"), "    ")
	}
	first := failuresText(o.failures[:1])
	episodes, writes := report.Activity(o.recorded())
	return []section{
		{major, head},
		{major, before},
		{2 * major, first},
		{major, d.original},
		{major, o.lookupAdvice()},
		{major, o.starting},
		{minor, earlierText(o.earlier)},
		{minor, strings.TrimPrefix(failuresText(o.failures), first)},
		{major, o.contradiction.format(len(o.operations))},
		{minor, o.logsText()},
		{major, episodes},
		{minor, writes},
		{minor, state},
		{major, after},
		{2 * major, o.lossesText()},
		{major, o.operationsLiteral() + d.literals(o.requested > 0) + o.strictTCPLiteral()},
		{verbatim, foot + r.diagramText(o)},
		{fileOnly, o.allLossesText()},
	}
}

// logsText formats the run's last 20 log messages.
func (o outcome) logsText() string {
	var b strings.Builder
	for _, line := range o.logs[max(len(o.logs)-20, 0):] {
		b.WriteString(report.Indent(strings.TrimRight(line.String(), "\n"), "  log: "))
	}
	return b.String()
}

// shownFailures is the number of failures of a run that a report lists.
const shownFailures = 5

// briefFailure formats the first failure of the run in a few lines.
func (o outcome) briefFailure() string {
	const limit = 12 // rows
	return omitMiddle(clipLines(report.Indent(strings.TrimRight(failuresText(o.failures[:1]), "\n"), "  ")), limit)
}

func failuresText(failures []failure) string {
	var b strings.Builder
	for k, f := range failures {
		if k == shownFailures {
			fmt.Fprintf(&b, "  and %d more failures\n", len(failures)-k)
			break
		}
		b.WriteString(report.Indent(strings.TrimRight(fmt.Sprintf("%sat %v: %s", f.place, f.at, f.text), "\n"), "  "))
	}
	return b.String()
}

func (g override) list() string {
	if len(g.Faults) == 0 {
		return ""
	}
	return report.Indent(strings.TrimRight(g.Faults.String(), "\n"), "    ")
}

// literals formats the faults as Go code that the user can paste into the test. It emits one call to Sim.Faults for
// each call that the test made, because a test may wait for all faults to end between two calls. afterOtherText is true
// if the report has other text between the list of faults and this code; the code then gets a more explicit label.
func (g override) literals(afterOtherText bool) string {
	var b strings.Builder
	what, place := "as Go", ""
	if afterOtherText {
		what, place = "the faults as Go", ", in place of Faults or Chaos"
	}
	for n := range len(g.CallTimes) + 1 {
		part := slices.DeleteFunc(slices.Clone(g.Faults), func(f fault.Fault) bool { return g.callNumber(f) != n })
		if len(part) == 0 {
			continue
		}
		where := place
		if n > 0 && g.CallTimes[n-1] > g.CallTimes[0] {
			where = fmt.Sprintf(", in place of call %d of Faults or Chaos", n)
		}
		fmt.Fprintf(&b, "  %s%s:\n%s", what, where, report.Indent("s.Faults("+literals(part)+")", "    "))
	}
	return b.String()
}

// callNumber determines which of the test's calls to Sim.Faults scheduled f, and returns that call's position, starting
// at 1. It picks the last call made at or before f's start time. It returns 0 if the call times are unknown.
func (g override) callNumber(f fault.Fault) (n int) {
	for n < len(g.CallTimes) && g.CallTimes[n] <= f.At {
		n++
	}
	return n
}

// diagramText writes a diagram of the last frames and returns the report line that points to it, or "" if no
// diagram was written.
func (r *runner) diagramText(o outcome) string {
	if path := r.writeDiagram(o); path != "" {
		return fmt.Sprintf("  diagram of the last frames: %s (kept by go test -artifacts)\n", path)
	}
	return ""
}

// literals formats the faults as the arguments of a Go call.
func literals(s fault.Schedule) string {
	var list []string
	for _, f := range s {
		list = append(list, f.GoString())
	}
	if len(list) == 1 {
		return list[0]
	}
	return "\n\t" + strings.Join(list, ",\n\t") + ",\n"
}

// writeDiagram writes an SVG diagram of the last frames of a run and returns its path. It returns "" if go test was
// run without -artifacts, there were no frames, or the file could not be written.
func (r *runner) writeDiagram(o outcome) string {
	dir := r.artifactDir()
	if dir == "" {
		return ""
	}
	picture := report.Diagram(o.recorded())
	if picture == "" {
		return ""
	}
	path := filepath.Join(dir, "frames.svg")
	if os.WriteFile(path, []byte(picture), 0o666) != nil {
		return ""
	}
	return path
}

// artifactDir returns the directory for the test's output files, or "" if go test was run without -artifacts.
func (r *runner) artifactDir() string {
	asked := flag.Lookup("test.artifacts")
	if asked == nil || asked.Value.String() != "true" {
		return ""
	}
	return r.t.ArtifactDir()
}

// recorded returns o in the form that package report describes.
func (o outcome) recorded() report.Run {
	r := report.Run{Log: o.log, Frames: o.history, Hosts: o.hosts, Faults: o.schedule}
	for _, f := range o.failures {
		r.Failures = append(r.Failures, report.Failure{At: f.at, Step: f.step, Text: f.text})
	}
	return r
}
