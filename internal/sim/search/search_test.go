package search_test

import (
	"flag"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/search"
)

var (
	base  = flag.Uint64("base", 1, "first `seed` of TestSeeds, TestOutages and TestCongestion")
	seeds = flag.Int("seeds", defaultSeeds, "`number` of seeds of TestSeeds, TestOutages and TestCongestion; with -v and 1, they print the schedule")
)

// trySeeds runs draw's schedules for the seeds that the flags select, and checks that none violates a rule, and that
// every cluster recovers.
func trySeeds(t *testing.T, draw func(uint64) search.Schedule) search.Summary {
	t.Helper()
	if *seeds == 1 {
		s := draw(*base)
		t.Logf("\n%v", &s)
	}
	sum := search.SeedsWith(runAndRecover, draw, *base, count("seeds", *seeds, 2))
	for _, f := range sum.Failures {
		t.Errorf("%v\nreplay it: go test -count=1 -v -run='^%s$' ./internal/sim/search -base=%d -seeds=1", f.Err, t.Name(), f.Schedule.Seed)
	}
	t.Logf("%d seeds from %d on: %d steps, quiet after %v at most, %d updates not counted", sum.Seeds, *base, sum.Steps, sum.Quiet, sum.Restless)
	return sum
}

// TestSeeds runs random schedules in which nodes do not persist their entries.
func TestSeeds(t *testing.T) {
	sum := trySeeds(t, search.Draw)
	// Routine link replacement must not keep the check for duplicate deliveries from running.
	if most := 4 + sum.Seeds/50; sum.Restless > most {
		t.Errorf("%d updates of %d seeds were not checked because their trees kept changing; want at most %d", sum.Restless, sum.Seeds, most)
	}
}

// In this schedule, a former parent sends its first duplicate nine updates after it was replaced.
func TestLatePrune(t *testing.T) {
	if _, err := search.Run(search.Draw(179852304103596)); err != nil {
		t.Error(err)
	}
}

// TestOutages runs random schedules in which nodes persist their entries and restart together.
func TestOutages(t *testing.T) { trySeeds(t, search.Outage) }

// TestCongestion runs random schedules on slow networks, with large values and bursts of writes.
func TestCongestion(t *testing.T) { trySeeds(t, search.Congestion) }

// TestLastingRateLimit checks that Run requires convergence under a rate limit that outlasts the schedule. The line
// is too slow for a handshake, so the nodes cannot converge.
func TestLastingRateLimit(t *testing.T) {
	for text, want := range map[string]bool{"for 5s": false, "for 6s": true} {
		s, err := search.Parse("nodes 2\nfor 5s\nhost-rate at 0s nodes 0 amount 1 " + text)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := search.Run(s); (err != nil) != want {
			t.Errorf("with a limit %s, Run returns %v, want an error: %v", text, err, want)
		}
	}
}
