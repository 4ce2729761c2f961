// Package shortrun saves CPU time under go test -short. Its functions have no effect on the complete tests. Call
// [CollectLessOften] and [SimulateOnce] from TestMain.
package shortrun

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"
)

// CollectLessOften has the effect of GOGC=400, unless that variable is set. Simulated clusters allocate quickly but
// retain only a few megabytes, so the garbage collector would otherwise run many times per second.
func CollectLessOften() {
	if mayOverride("GOGC") {
		debug.SetGCPercent(400)
	}
}

// SimulateOnce sets GOSSIPTEST_CHECK=none, unless that variable is set. By default, gossiptest runs the first seed of
// each test twice to check that it is reproducible, which doubles the cost of a test with one seed.
//
// A test of reproducibility must set the variable itself. Package featuretest does so for every feature of a node.
func SimulateOnce() {
	if mayOverride("GOSSIPTEST_CHECK") {
		os.Setenv("GOSSIPTEST_CHECK", "none")
	}
}

// mayOverride reports whether the tests run with -short, and the user has not set the environment variable.
func mayOverride(variable string) bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	_, isSet := os.LookupEnv(variable)
	return testing.Short() && !isSet
}
