package gossiptest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Do calls f at once, as an operation of the test: a write, a deletion, a restart, or whatever else
// the test asks of the hosts. A failure lists the operations by their names, in order.
//
//	s.At(2*time.Second, func() {
//		s.Do("n0 pays order 1", func() { _ = c.App(0).Pay("1") })
//	})
//
// [Run] reduces operations together with faults: it repeats a failed run without some of them, and
// then Do does not call f. So use the name for what f does, and state only what must hold whichever
// operations happen, as [Cluster.Converged] does. Draw random numbers before Do, not in f.
//
// An operation is known by the order of the calls, so that order must not change from run to run. It does not
// if functions given to [Sim.At] call Do, or goroutines that wait with [Sim.RunFor] rather than time.Sleep.
func (s *Sim) Do(name string, f func()) {
	s.mu.Lock()
	s.named[name]++
	out := s.skipped[operation{name, s.named[name]}]
	s.mu.Unlock()
	s.perform(func() string { return name }, out, func(int) { f() })
}

// DoOnly makes [Sim.Do] and [History.Do] leave out all operations from now on but those with these numbers.
// Numbers count the calls of both since the beginning of the run, from 1. A failure shows the call of DoOnly
// that repeats it. If the test draws operations from [Sim.Rand], repeat the seed as well, by
// t.Setenv("GOSSIPTEST_SEED", "123") before [Run].
func (s *Sim) DoOnly(numbers ...int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.only = append([]int{}, numbers...)
}

// perform calls f with the number of an operation, unless it is to be left out. describe says what it does,
// and how it ended.
func (s *Sim) perform(describe func() string, out bool, f func(n int)) {
	s.mu.Lock()
	s.requested++
	n := s.requested
	out = out || s.only != nil && !slices.Contains(s.only, n)
	if s.override != nil && s.override.Only != nil {
		out = out || !slices.Contains(s.override.Only, n)
	}
	if !out {
		s.operations = append(s.operations, performed{n, s.Now(), describe})
	}
	s.mu.Unlock()
	if !out {
		f(n)
	}
}

// operation identifies a call of Do in older files of saved failures: the N-th one with a name, from 1.
type operation struct {
	Name string `json:"name"`
	N    int    `json:"n"`
}

// performed is an operation that was not left out.
type performed struct {
	n        int // in the order of the calls, from 1: names may differ when the run is repeated
	at       time.Duration
	describe func() string
}

// numbers returns the numbers of operations; it never returns nil.
func numbers(operations []performed) []int {
	list := make([]int, len(operations))
	for i, p := range operations {
		list[i] = p.n
	}
	return list
}

// operationsLiteral returns the operations as Go code, "" if the test performs them all.
func (o outcome) operationsLiteral() string {
	if len(o.operations) == o.requested {
		return ""
	}
	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(numbers(o.operations)), " ", ", "), "[]")
	return fmt.Sprintf("  the operations as Go, for the beginning of the test:\n    s.DoOnly(%s)\n", list)
}

// maxListed is the number of operations and faults that a failure lists.
const maxListed = 40

// timeline lists operations and faults in the order of time. Of many, it lists the latest ones, up to until if
// that is not zero.
func timeline(operations []performed, faults fault.Schedule, until time.Duration) string {
	type entry struct {
		at   time.Duration
		text string
	}
	var all []entry
	for _, f := range faults { // at the same instant, faults come first
		all = append(all, entry{f.At, describeFault(f)})
	}
	for _, p := range operations {
		all = append(all, entry{p.at, p.describe()})
	}
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.at, b.at) })
	var b strings.Builder
	later := 0
	if until > 0 && len(all) > maxListed {
		before := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return e.at > until })
		all, later = before, len(all)-len(before)
	}
	if more := len(all) - maxListed; more > 0 {
		fmt.Fprintf(&b, "    %d earlier ones, and then\n", more)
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
		fmt.Fprintf(&b, "    and %d later ones\n", later)
	}
	return b.String()
}

// sentence describes a fault to somebody who does not know the kinds.
func describeFault(f fault.Fault) string {
	who, are, s, es := hostList(f.Nodes), "is", "s", "es"
	if len(f.Nodes) != 1 {
		are, s, es = "are", "", ""
	}
	until := fmt.Sprintf(" until %v", f.End())
	switch f.Kind {
	case fault.Partition:
		return fmt.Sprintf("%s %s cut off from the other hosts%s", who, are, until)
	case fault.OneWay:
		return fmt.Sprintf("nothing that %s send%s reaches %s%s", who, s, hostList(f.To), until)
	case fault.Flap:
		return fmt.Sprintf("%s %s cut off from the other hosts for %v, connected for %v, and so on,%s",
			who, are, f.Every, f.Every, until)
	case fault.Slow:
		return fmt.Sprintf("frames from and to %s take %v times as long%s", who, f.Amount, until)
	case fault.Crash:
		return fmt.Sprintf("%s crash%s, and restart%s at %v", who, es, s, f.End())
	case fault.Wipe:
		return fmt.Sprintf("%s crash%s, and restart%s at %v with an empty store", who, es, s, f.End())
	case fault.Restart:
		return fmt.Sprintf("%s crash%s, and restart%s at once", who, es, s)
	case fault.Silence:
		return fmt.Sprintf("%s crash%s unnoticed by the others, and restart%s at %v", who, es, s, f.End())
	case fault.Pause:
		return fmt.Sprintf("%s freeze%s%s, except for timers of package time", who, s, until)
	case fault.Overload:
		return fmt.Sprintf("%s %s busy: each event there takes %v%s",
			who, are, time.Duration(f.Amount*float64(time.Second)), until)
	}
	return f.String()
}

func hostList(hosts []int) string {
	if n := len(hosts); n > 1 {
		list := names(hosts)
		i := strings.LastIndexByte(list, ' ')
		return strings.ReplaceAll(list[:i], " ", ", ") + " and" + list[i:]
	}
	return names(hosts)
}
