package gossiptest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

// latest reports whether each read returns the latest value written before it. It is a checker for
// operations that do not overlap.
func latest(operations []Operation) bool {
	value := any("")
	for _, o := range operations {
		if text, write := strings.CutPrefix(o.Input.(string), "write "); write {
			value = text
		} else if o.Output != nil && o.Output != value {
			return false
		}
	}
	return true
}

// TestHistoryShowsContradiction checks that a stale read is shrunk to the operations and the fault that cause it,
// and that the report shows their results.
func TestHistoryShowsContradiction(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 3, newIdle)
		s.Faults(crashOf(0, 1100*time.Millisecond), crashOf(1, 3300*time.Millisecond))
		h := NewHistory(s)
		values := [2]string{} // the second value is the replica that goes stale when n1 crashes
		for i := range 20 {
			s.At(time.Duration(i)*time.Second, func() {
				h.Do(0, fmt.Sprint("write ", i), func() (any, error) {
					values[0] = fmt.Sprint(i)
					if c.Host(1).Run() == 1 {
						values[1] = values[0]
					}
					return nil, nil
				})
			})
			s.At(time.Duration(i)*time.Second+500*time.Millisecond, func() {
				h.Do(1, "read", func() (any, error) { return values[i%2], nil })
			})
		}
		s.RunFor(20 * time.Second)
		h.Check(latest)
	})
	for _, part := range []string{
		"(2 of 40 operations and 1 of 2 faults kept, ",
		"client 0: write ", ", done at ", "client 1: read, answer ",
		"at 20s: the answers to the clients contradict each other\n  the operations as Go",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestFirstContradiction checks that a failure names the first answer that contradicts the others.
func TestFirstContradiction(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	text := Failure(t, 1, func(s *Sim) {
		h := NewHistory(s)
		for _, answer := range []string{"", "a", "", "a"} {
			h.Do(1, "read", func() (any, error) { return answer, nil })
			h.Do(0, "write a", func() (any, error) { return nil, nil })
		}
		h.Check(latest)
	})
	if want := "contradict each other\n  minimal set of contradictory operations:\n    client 0: write a, done at 0s\n    client 1: read, answer \"\" at 0s\n"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestFirstContradictionOfSeveral checks that, among overlapping calls, the report blames the first bad response
// and not the first call.
func TestFirstContradictionOfSeveral(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	text := Failure(t, 1, func(s *Sim) {
		h := NewHistory(s)
		for i, answer := range []string{"wrong", "wrong", "right"} { // after 3s, 2s and 1s
			s.At(0, func() {
				h.Do(i, "read", func() (any, error) { s.RunFor(time.Duration(3-i) * time.Second); return answer, nil })
			})
		}
		s.RunFor(5 * time.Second)
		h.Check(func(list []Operation) bool {
			return !slices.ContainsFunc(list, func(o Operation) bool { return o.Output == "wrong" })
		})
	})
	if want := "allows this answer:\n    client 1: read, answer wrong at 2s\n"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestContradictionIsTriedFirst checks that shrinking starts with the contradictory operations, which saves most
// replays, and that a response that can never be valid is reported alone.
func TestContradictionIsTriedFirst(t *testing.T) {
	runs := 0
	text := failing(t, func(s *Sim) {
		runs++
		h, value, old := NewHistory(s), "", ""
		for i := range 100 {
			h.Do(0, fmt.Sprint("write ", i), func() (any, error) { value, old = fmt.Sprint(i), value; return nil, nil })
		}
		h.Do(1, "read", func() (any, error) { return old, nil })
		h.Check(latest)
	})
	if !strings.Contains(text, "(2 of 101 kept") || runs > 10 {
		t.Errorf("after %d runs:\n%s", runs, text)
	}
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	text = Failure(t, 1, func(s *Sim) {
		h := NewHistory(s)
		h.Do(0, "write a", func() (any, error) { return nil, nil })
		h.Do(0, "read", func() (any, error) { return "b", nil })
		h.Check(latest)
	})
	if want := "allows this answer:\n    client 0: read, answer b at 0s\n  "; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestManyOperations checks that a long timeline is cut to the operations that lead up to the contradiction.
func TestManyOperations(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	text := Failure(t, 1, func(s *Sim) {
		h := NewHistory(s)
		for i := range 100 {
			s.RunFor(time.Second)
			h.Do(0, "read", func() (any, error) { return strings.Repeat("a", i/50), nil })
		}
		h.Check(latest)
	})
	for _, part := range []string{"    (11 earlier events omitted)\n", "\n    51s  client 0: read, answer a at 51s\n    (49 later events omitted)\n"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestUnknownOutcomes checks how a History records operations that failed or have not returned, and that
// simultaneous events get increasing times.
func TestUnknownOutcomes(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		h, lost := NewHistory(s), errors.New("lost")
		s.RunFor(time.Second)
		h.Do(0, "a", func() (any, error) { return 1, nil })
		h.Do(0, "b", func() (any, error) { return 2, lost })
		s.At(2*time.Second, func() {
			h.Do(1, "c", func() (any, error) { s.RunFor(2 * time.Second); return 3, nil })
		})
		s.RunFor(2 * time.Second)
		var got []Operation
		h.Check(func(list []Operation) bool { got = list; return true })
		want := []Operation{
			{0, "a", 1, nil, time.Second, time.Second + 1},
			{0, "b", nil, lost, time.Second + 2, math.MaxInt64},
			{1, "c", nil, nil, 2 * time.Second, math.MaxInt64},
		}
		if !slices.Equal(got, want) {
			s.Errorf("the operations are\n%v, want\n%v", got, want)
		}
		s.RunFor(5 * time.Second)
		h.Check(func(list []Operation) bool { got = list; return true })
		if got[2].String() != "client 1: c, answer 3 at 4s" {
			s.Errorf("the last operation is %v", got[2])
		}
	})
}
