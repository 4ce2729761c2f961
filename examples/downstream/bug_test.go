package flags_test

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"example.com/flags"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestRestart is a regression test: a server that has crashed must get back from its peers the flags that it had
// set itself. It was derived from a failure of TestFlagsConverge, by pasting the fault from the failure report and
// simplifying the rest.
func TestRestart(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 5, newServer)
		s.Faults(fault.Fault{Kind: fault.Silence, At: 10650 * time.Millisecond, For: 10 * time.Millisecond, Nodes: []int{4}})
		s.RunFor(4 * time.Second)
		if err := c.App(4).Set("feature4", flags.Flag{On: true, Percent: 4}); err != nil {
			s.Fatal(err)
		}
		c.Converged(10*time.Second, (*server).seen)
	})
}

// TestHistoricalBug reintroduces the bug in own_bug.go, and checks that the tests catch it and produce a useful
// report.
func TestHistoricalBug(t *testing.T) {
	if testing.Short() {
		t.Skip("recompiles the package and shrinks a failure")
	}
	text := withBug(t, "^TestFlagsConverge$", "GOSSIPTEST_SAVE=0")
	t.Logf("with the bug:\n%s", text)
	for _, part := range []string{
		`--- FAIL: TestFlagsConverge`,
		`seed \d+ \(run \d+ of 100\), \d+ steps, trace [0-9a-f]{16}\n`,
		`not converged within 10s: \d different states on 5 hosts\n`,
		`diff for n\d( n\d)* \(-n\d \+n\d\):\n`,        // The hosts that disagree.
		`\n *-.*(feature\d+|Dark).*{On: true, .*},?\n`, // The missing flag.
		`the last \d of \d+ frames to n\d`,
		`minimal faults that reproduce the failure \([12] of 12 kept, \d+ replays in `,
		`\n +(crash|silence|restart) at \S+( for \S+)? nodes \d`,
		`as Go:\n +s\.Faults\(\s*fault\.Fault\{Kind: fault\.`,
		`replay: GOSSIPTEST_SEED=\d+ go test -tags historicalbug -run '\^TestFlagsConverge\$' \.\n`,
	} {
		if !regexp.MustCompile(part).MatchString(text) {
			t.Errorf("no %s", part)
		}
	}

	seed := regexp.MustCompile(`GOSSIPTEST_SEED=\d+`).FindString(text)
	again := withBug(t, "^TestFlagsConverge$", seed, "GOSSIPTEST_SHRINK=0")
	trace := regexp.MustCompile(`\d different states on 5 hosts`)
	if got, want := trace.FindString(again), trace.FindString(text); got == "" || got != want {
		t.Errorf("%s gives %q, want %q:\n%s", seed, got, want, again)
	}

	if text := withBug(t, "^TestRestart$", "GOSSIPTEST_SAVE=0", "GOSSIPTEST_SHRINK=0"); !strings.Contains(text, "--- FAIL: TestRestart") {
		t.Errorf("the test made of the failure does not fail:\n%s", text)
	}
}

// withBug runs one of this package's tests with the bug enabled, checks that it fails, and returns its output.
func withBug(t *testing.T, test string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags", "historicalbug", "-count=1", "-timeout=5m", "-run", test, ".")
	clean := slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "GOSSIPTEST_") })
	cmd.Env = append(append(clean, "GOSSIPTEST_SHRINK=4m"), env...) // On a busy machine, shrinking may need more than the default 20 s.
	out, err := cmd.CombinedOutput()
	if _, ok := errors.AsType[*exec.ExitError](err); !ok {
		t.Fatalf("go test -tags historicalbug -run %s: %v, want a failure\n%s", test, err, out)
	}
	return string(out)
}
