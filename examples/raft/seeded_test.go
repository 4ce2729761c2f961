//go:build seeded

package raft_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestOneTrace checks that 20 runs of one seed take the same steps and end in the same state. It needs the runtime
// overlay of gossiptest/locks -seeded.
func TestOneTrace(t *testing.T) {
	gossiptest.RequireOverlay(t)
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	for _, seed := range []string{"1", "2", "4"} {
		t.Setenv("GOSSIPTEST_SEED", seed)
		traces := make(map[string]int)
		for range 20 {
			state := ""
			report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 3)
				s.Chaos(fault.Chaos{Profile: fault.Realistic})
				for i := range 25 {
					s.RunFor(time.Second)
					c.App(leader(c)).Apply(fmt.Append(nil, i), time.Second)
				}
				for i := range c.Len() {
					state += fmt.Sprintf("; term %d, index %d", c.App(i).CurrentTerm(), c.App(i).LastIndex())
				}
				s.Error("only a failure report shows the trace")
			})
			traces[regexp.MustCompile(`\d+ steps, trace \w+`).FindString(report)+state]++
		}
		t.Logf("seed %s: %v", seed, traces)
		if len(traces) != 1 {
			t.Errorf("seed %s gives %d traces, want 1", seed, len(traces))
		}
	}
}
