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
	base      string // from GOSSIPTEST_BASE; hashed with the test name to derive the seeds
	explore   bool
	check     string
	shrink    bool
	shrinkFor time.Duration // time limit for minimizing a failed run; zero means shrinkLimit
	save      bool
	strict    bool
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
		e.base = fmt.Sprintf(" from %d", n)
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
