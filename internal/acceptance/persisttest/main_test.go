package persisttest

import (
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
)

func TestMain(m *testing.M) {
	// The tests allocate quickly but retain little, so the garbage collector would otherwise take much of their time.
	if _, isSet := os.LookupEnv("GOGC"); !isSet {
		debug.SetGCPercent(400)
	}
	// The tests have one seed each, or few. A second run of the first seed would double their time.
	if _, isSet := os.LookupEnv("GOSSIPTEST_CHECK"); !isSet {
		os.Setenv("GOSSIPTEST_CHECK", "none")
	}
	m.Run()
}

// sized returns the amount of work for -short, for the complete tests, or for GRAPEVINE_FULL=1.
func sized[T any](short, complete, full T) T {
	switch {
	case os.Getenv("GRAPEVINE_FULL") == "1":
		return full
	case testing.Short():
		return short
	}
	return complete
}

// rowCounts holds the number of calls of runRow for each *testing.T.
var rowCounts sync.Map

// runRow is like t.Run, for a row of a slow table. With -short, it runs only the first row and every sixth after it.
func runRow(t *testing.T, name string, row func(*testing.T)) {
	count, _ := rowCounts.LoadOrStore(t, new(atomic.Int64))
	if n := count.(*atomic.Int64).Add(1); n%6 == 1 || !testing.Short() {
		t.Run(name, row)
	}
}
