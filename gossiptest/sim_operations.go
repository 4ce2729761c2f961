package gossiptest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Do calls f immediately and records it as a named operation of the test, such as a write, a deletion or a restart.
// A failure report lists the operations by name, in order.
//
//	s.At(2*time.Second, func() {
//		s.Do("n0 pays order 1", func() { _ = c.App(0).Pay("1") })
//	})
//
// When [Run] shrinks a failure, it replays the run with some operations skipped, and for those Do does not call f.
// Therefore:
//
//   - Assert only what must hold no matter which operations are performed, as [Cluster.Converged] does.
//   - Draw random numbers before calling Do, not inside f, so that skipping f does not change later draws.
//   - Call Do in the same order in every run, because operations are identified by their position. The order is
//     stable if Do is called from functions passed to [Sim.At], or from goroutines that wait with [Sim.RunFor]
//     instead of time.Sleep.
func (s *Sim) Do(name string, f func()) {
	s.mu.Lock()
	s.named[name]++
	out := s.skipped[operation{name, s.named[name]}]
	s.mu.Unlock()
	s.perform(func() string { return name }, out, func(int) bool { f(); return true })
}

// DoOnly makes [Sim.Do] and [History.Do] skip, from now on, every operation whose number is not listed. Calls to
// both methods are numbered together, starting at 1 at the start of the run. A failure report includes the DoOnly
// call that reproduces the failure. If the test chooses operations with [Sim.Rand], also fix the seed by calling
// t.Setenv("GOSSIPTEST_SEED", "123") before [Run].
func (s *Sim) DoOnly(numbers ...int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.only = append([]int{}, numbers...)
}

// perform assigns the next operation number and calls f with it; f reports whether the operation succeeded. It does
// not call f if skip is true, or if DoOnly or a replay has excluded the operation. describe returns the operation's
// text for a failure report.
func (s *Sim) perform(describe func() string, skip bool, f func(n int) (ok bool)) {
	s.mu.Lock()
	s.requested++
	n := s.requested
	skip = skip || s.only != nil && !slices.Contains(s.only, n)
	if s.override != nil && s.override.Only != nil {
		skip = skip || !slices.Contains(s.override.Only, n)
	}
	if !skip {
		s.operations = append(s.operations, performedOperation{n, s.Now(), describe})
	}
	s.mu.Unlock()
	if !skip {
		s.expose(func() bool { return f(n) })
	}
}

// operation identifies the N'th call to Do with a given name, starting at 1. Only failures saved by earlier
// releases identify operations this way.
type operation struct {
	Name string `json:"name"`
	N    int    `json:"n"`
}

// A performedOperation is one that was executed, as opposed to skipped.
type performedOperation struct {
	// n is the operation's position in call order, starting at 1. It identifies the operation, because the name may
	// differ in a replay.
	n        int
	at       time.Duration
	describe func() string
}

// numbers returns the numbers of the given operations. The result is never nil, because a nil list would select all
// operations.
func numbers(operations []performedOperation) []int {
	list := make([]int, len(operations))
	for i, p := range operations {
		list[i] = p.n
	}
	return list
}

// operationsLiteral formats the DoOnly call that selects the run's operations. It returns "" if no operation was
// skipped.
func (o outcome) operationsLiteral() string {
	if len(o.operations) == o.requested {
		return ""
	}
	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(numbers(o.operations)), " ", ", "), "[]")
	return fmt.Sprintf("  the operations as Go, for the start of the test:\n    s.DoOnly(%s)\n", list)
}

// maxListed is the maximum number of operations and faults in a report's timeline.
const maxListed = 40

// timeline formats operations and faults in chronological order. If there are more than maxListed, it shows only
// the most recent ones. In that case, a nonzero cutoff also excludes everything after that time.
func timeline(operations []performedOperation, faults fault.Schedule, cutoff time.Duration) string {
	type entry struct {
		at   time.Duration
		text string
	}
	var all []entry
	for _, f := range faults { // added first so that a fault precedes an operation at the same instant
		all = append(all, entry{f.At, f.String()})
	}
	for _, p := range operations {
		all = append(all, entry{p.at, p.describe()})
	}
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.at, b.at) })
	var b strings.Builder
	later := 0
	if cutoff > 0 && len(all) > maxListed {
		before := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return e.at > cutoff })
		all, later = before, len(all)-len(before)
	}
	if more := len(all) - maxListed; more > 0 {
		fmt.Fprintf(&b, "    (%d earlier events omitted)\n", more)
		all = all[more:]
	}
	width := 0
	for _, e := range all {
		width = max(width, len(e.at.String()))
	}
	for _, e := range all {
		fmt.Fprintf(&b, "    %*v  %s\n", width, e.at, e.text)
	}
	if later > 0 {
		fmt.Fprintf(&b, "    (%d later events omitted)\n", later)
	}
	return b.String()
}
