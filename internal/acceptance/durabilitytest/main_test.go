package durabilitytest

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// The tests allocate quickly but retain little, so the garbage collector would otherwise take much of their time.
	if _, isSet := os.LookupEnv("GOGC"); !isSet {
		debug.SetGCPercent(400)
	}
	// The tests have one seed each, or few. Preparing to compare two runs of a seed would take a quarter of their time.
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
