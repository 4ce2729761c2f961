package gossiptest

// No Go code runs after os.Exit or SIGKILL, so this file prints in advance what the user needs if the process ends during a run.
// It writes to standard error, because package testing holds back a test's log until the test ends, and compares the standard
// output of an example.

import (
	"fmt"
	"os"
)

// announceSeeds prints the line with the variables that repeat the runs of the test.
func (r *runner) announceSeeds() {
	fmt.Fprintf(os.Stderr, "gossiptest: %s runs with %s\n", r.name, r.settings.seedVariables())
}

// announceFailure prints the failure o of the run a before that run is replayed, because a replay may hang or end the process.
// It prints only the first failure of a test.
func (r *runner) announceFailure(a attempt, o outcome) {
	if !r.announcesFailure {
		return
	}
	r.announcesFailure = false
	fmt.Fprintf(os.Stderr, "gossiptest: %s has failed with GOSSIPTEST_SEED=%d, and replays that run for its report:\n%s",
		r.name, a.seed, o.briefFailure())
}
