package fault

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Schedule is a list of faults, in any order.
type Schedule []Fault

// End returns the time at which the last fault ends, or 0 if s is empty.
func (s Schedule) End() (end time.Duration) {
	for i := range s {
		end = max(end, s[i].End())
	}
	return end
}

// Check validates the schedule for a network with the given number of nodes. The error lists every problem found.
func (s Schedule) Check(nodes int) error {
	var errs []error
	for i := range s {
		errs = append(errs, s[i].Check(nodes))
	}
	return errors.Join(errs...)
}

// String returns the schedule in the text format that [Parse] accepts, one fault per line.
func (s Schedule) String() string {
	var b strings.Builder
	for i := range s {
		fmt.Fprintln(&b, &s[i])
	}
	return b.String()
}

// GoString returns the schedule as a Go literal. It implements the %#v verb.
func (s Schedule) GoString() string {
	var b strings.Builder
	b.WriteString("fault.Schedule{\n")
	for i := range s {
		fmt.Fprintf(&b, "\t%s,\n", strings.TrimPrefix(s[i].GoString(), "fault.Fault"))
	}
	return b.String() + "}"
}

// Parse parses a schedule in the format of [Schedule.String]. It skips blank lines and lines that begin with "#".
// Errors include the line number. Parse checks only the syntax; use [Schedule.Check] to validate the faults.
func Parse(text string) (Schedule, error) {
	var s Schedule
	n := 0
	for line := range strings.Lines(text) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		f, err := ParseFault(fields)
		if err != nil {
			return nil, fmt.Errorf("fault: line %d: %w", n, err)
		}
		s = append(s, f)
	}
	return s, nil
}

// ParseFault parses one line of a schedule that has been split into fields. The first field is the kind, and the
// rest are name-value pairs.
func ParseFault(fields []string) (Fault, error) {
	var f Fault
	if len(fields) == 0 {
		return f, errors.New("no fault")
	}
	if err := f.Kind.UnmarshalText([]byte(fields[0])); err != nil {
		return f, err
	}
	for rest := fields[1:]; len(rest) > 0; rest = rest[2:] {
		if len(rest) == 1 {
			return f, fmt.Errorf("%q has no value", rest[0])
		}
		if err := f.set(rest[0], rest[1]); err != nil {
			return f, fmt.Errorf("%s: %w", rest[0], err)
		}
	}
	return f, nil
}

func (f *Fault) set(name, value string) (err error) {
	switch name {
	case "at":
		f.At, err = time.ParseDuration(value)
	case "for":
		f.For, err = time.ParseDuration(value)
	case "every":
		f.Every, err = time.ParseDuration(value)
	case "nodes":
		f.Nodes, err = numbers(value)
	case "to":
		f.To, err = numbers(value)
	case "amount":
		f.Amount, err = strconv.ParseFloat(value, 64)
	default:
		err = errors.New("unknown name")
	}
	return err
}

func numbers(value string) (list []int, err error) {
	for v := range strings.SplitSeq(value, ",") {
		n, err := strconv.Atoi(v)
		if err != nil {
			return nil, err
		}
		list = append(list, n)
	}
	return list, nil
}

// minShrunkDuration is the shortest duration to which Shrink reduces a fault.
const minShrunkDuration = 10 * time.Millisecond

// Shrink reduces a failing schedule to a minimal one that still fails. The callback runs a candidate schedule and
// reports whether it fails. Removing any fault from the result, or halving its duration, makes the failure disappear.
// Shrink does not modify s.
//
// The callback must be deterministic and must return true for s. Shrink first tries the empty schedule and returns
// nil if that also fails, because the faults are then not the cause. Shrink invokes the callback at most about
// len(s)*len(s) times.
//
// Faults are removed with the ddmin delta debugging algorithm (A. Zeller and R. Hildebrandt, "Simplifying and
// Isolating Failure-Inducing Input", 2002).
func (s Schedule) Shrink(fails func(Schedule) bool) Schedule {
	if len(s) == 0 || fails(nil) {
		return nil
	}
	left := minimize(s, fails)
	for i := range left {
		for left[i].For >= 2*minShrunkDuration {
			shorter := slices.Clone(left)
			shorter[i].For = (shorter[i].For / 2).Round(minShrunkDuration)
			if !fails(shorter) {
				break
			}
			left = shorter
		}
	}
	return minimize(left, fails) // shortening some faults may have made others unnecessary
}

// Minimize is like [Schedule.Shrink] for any list. It returns a sublist that still fails, according to the callback,
// but that passes if any single element is removed. It returns nil if fails(nil) is true.
//
// The callback must return true for the whole list. Minimize calls it at most about len(list)*len(list) times and
// does not modify the list.
func Minimize[T any](list []T, fails func([]T) bool) []T {
	if len(list) == 0 || fails(nil) {
		return nil
	}
	return minimize(list, fails)
}

// minimize removes elements from s for as long as stillFails returns true for the remaining elements. It never tries
// the empty list.
func minimize[S ~[]T, T any](s S, stillFails func(S) bool) S {
	for parts := 2; len(s) >= 2; {
		size, smaller := (len(s)+parts-1)/parts, false
		for i := 0; i < len(s); i += size {
			if rest := slices.Concat(s[:i], s[min(i+size, len(s)):]); stillFails(rest) {
				s, parts, smaller = rest, max(parts-1, 2), true
				break
			}
		}
		switch {
		case smaller:
		case parts >= len(s):
			return s
		default:
			parts = min(2*parts, len(s))
		}
	}
	return s
}
