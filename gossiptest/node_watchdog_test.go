package gossiptest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// A countingTest counts the warnings that it gets.
type countingTest struct {
	testing.TB
	warnings int
}

func (t *countingTest) Logf(string, ...any) { t.warnings++ }

// TestPatrolServesAllTests shows one set of stacks to many tests, of which every other one is blocked in a node.
func TestPatrolServesAllTests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the timer of the patrol never fires, because no time passes
		var p patrol
		var stacks []string
		var tests []*countingTest
		var first *time.Timer
		for i := range 100 {
			tests = append(tests, &countingTest{TB: t})
			a := &audit{t: tests[i], goroutine: fmt.Sprint(i)}
			a.watchdog.audit = a
			p.join(&a.watchdog)
			defer p.leave(&a.watchdog)
			if i == 0 {
				first = p.timer
			}
			function := [...]string{"github.com/grapevine-go/grapevine/gossip.(*Gossip).WaitFor", "time.Sleep"}[i%2]
			stacks = append(stacks, fmt.Sprintf("goroutine %d [select]:\n%s(0x1)\n\twait.go:1\nmain.Test(0x1)\n\tmain_test.go:1", i, function))
		}
		if p.timer != first {
			t.Error("the tests do not share one timer")
		}

		for lap, want := range []int{0, 0, 1, 1} { // the first lap only finds the call
			p.timer.Stop()
			p.inspect(hungWait/2, stacks)
			for i, test := range tests {
				if want := want * (1 - i%2); test.warnings != want {
					t.Fatalf("after %d laps, test %d has %d warnings, want %d", lap+1, i, test.warnings, want)
				}
			}
		}
	})
}
