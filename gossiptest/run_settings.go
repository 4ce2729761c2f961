package gossiptest

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"testing"
	"time"
)

// settings holds the values of the GOSSIPTEST_* environment variables.
type settings struct {
	runs      int
	seedGiven bool // GOSSIPTEST_SEED is set
	seed      uint64
	base      string // the number in GOSSIPTEST_BASE, or "" if it is not set
	explore   bool
	check     string
	shrink    bool
	shrinkFor time.Duration // time limit for minimizing a failed run; zero means shrinkLimit
	save      bool
	strict    bool
}

// seedSource returns the text from which the seeds of the named test derive.
func (e settings) seedSource(test string) string {
	if e.base == "" {
		return test
	}
	return test + " from " + e.base
}

// seedVariables returns the assignments, in the syntax of a shell, that select the same seeds as e.
func (e settings) seedVariables() string {
	switch {
	case e.seedGiven:
		return fmt.Sprintf("GOSSIPTEST_SEED=%d", e.seed)
	case e.base != "":
		return fmt.Sprintf("GOSSIPTEST_BASE=%s GOSSIPTEST_RUNS=%d", e.base, e.runs)
	}
	return fmt.Sprintf("GOSSIPTEST_RUNS=%d", e.runs)
}

func readSettings(t *testing.T, runs int) settings {
	t.Helper()
	e := settings{runs: runs, check: os.Getenv("GOSSIPTEST_CHECK")}
	if e.check != "" && e.check != "all" && e.check != "none" {
		t.Fatalf("gossiptest: GOSSIPTEST_CHECK: %q, want all or none", e.check)
	}
	number := func(name string) (uint64, bool) {
		text := os.Getenv(name)
		if text == "" {
			return 0, false
		}
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("gossiptest: %s: %q, want a number", name, text)
		}
		return n, true
	}
	if n, ok := number("GOSSIPTEST_RUNS"); ok {
		if n < 1 || n > math.MaxInt32 {
			t.Fatalf("gossiptest: GOSSIPTEST_RUNS: %d, want 1 to %d", n, math.MaxInt32)
		}
		e.runs = int(n)
	}
	if n, ok := number("GOSSIPTEST_SEED"); ok {
		e.runs, e.seedGiven, e.seed, e.explore = 1, true, n, n%2 == 0
	}
	if n, ok := number("GOSSIPTEST_BASE"); ok {
		e.base = strconv.FormatUint(n, 10)
	}
	e.shrink = true
	if text := os.Getenv("GOSSIPTEST_SHRINK"); text != "" {
		d, err := time.ParseDuration(text)
		// Treat a number without a unit as on or off: 0 disables the minimization of failed runs, and any other
		// number enables it with the default time limit.
		if n, notNumber := strconv.ParseUint(text, 10, 64); notNumber == nil {
			d, err = time.Duration(min(n, 1))*shrinkLimit, nil
		}
		if err != nil || d < 0 {
			t.Fatalf("gossiptest: GOSSIPTEST_SHRINK: %q, want a duration such as 10m, or 0", text)
		}
		e.shrink, e.shrinkFor = d > 0, d
	}
	n, ok := number("GOSSIPTEST_SAVE")
	e.save = !ok || n != 0
	n, _ = number("GOSSIPTEST_STRICT")
	e.strict = n != 0
	return e
}
