package gossiptest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// ordersEnv is the environment variable that enables TestOrdersConverge, which is meant to fail.
const ordersEnv = "GOSSIPTEST_ORDERS"

// TestOrdersConverge is a user's test, in 25 lines, of a service that has a bug.
func TestOrdersConverge(t *testing.T) {
	if os.Getenv(ordersEnv) == "" {
		return // only for TestSameFailure
	}
	Run(t, func(s *Sim) {
		c := NewCluster(s, 5, newOrders(5))
		s.Network(NetworkModel{Latency: 10 * time.Millisecond, Jitter: 0.8, Loss: 0.02})
		s.Chaos(fault.Chaos{
			Count: 12, Within: 20 * time.Second,
			Kinds: []fault.Kind{fault.Partition, fault.OneWay, fault.Crash, fault.Pause},
		})
		for i := range 10 {
			s.At(time.Duration(i)*2*time.Second, func() {
				c.App(i%5).Put(fmt.Sprint("order/", i), "paid")
			})
		}
		s.RunFor(30 * time.Second)
		c.Converged(10*time.Second, func(o *orders) any {
			return o.Snapshot()
		})
	})
}

// TestSameFailure checks that a failure report is identical, except for wall times, with one CPU, with two, and
// under the race detector. It also checks the copy of the report in docs/simulator.md. The race detector is used only
// with GRAPEVINE_FULL=1, because that build is slow.
func TestSameFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("shrinks a failure in two child processes")
	}
	if os.Getenv(ordersEnv) != "" {
		return
	}
	plain, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	children := []struct{ binary, procs string }{{plain, "1"}, {plain, "2"}}
	if os.Getenv("GRAPEVINE_FULL") == "1" {
		race := filepath.Join(t.TempDir(), "race.test")
		if out, err := exec.Command("go", "test", "-race", "-c", "-o", race, ".").CombinedOutput(); err != nil {
			t.Fatalf("go test -race -c: %v\n%s", err, out)
		}
		children = append(children, struct{ binary, procs string }{race, "1"}, struct{ binary, procs string }{race, "2"})
	}
	walls := regexp.MustCompile(`replays in [0-9a-zµ.]+\)|^--- FAIL: TestOrdersConverge \([0-9.]+s\)`)
	var first string
	for i, c := range children {
		cmd := exec.Command(c.binary, "-test.run=^TestOrdersConverge$")
		cmd.Dir = t.TempDir() // for saved failures
		cmd.Env = append(os.Environ(), ordersEnv+"=1", "GOMAXPROCS="+c.procs, "GOSSIPTEST_SHRINK=10m")
		out, err := cmd.Output()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
			t.Fatalf("child %d: %v, want exit status 1:\n%s", i+1, err, out)
		}
		t.Logf("child %d: %v of processor time", i+1, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
		text := walls.ReplaceAllString(string(out), "(wall time)")
		if first == "" {
			first = text
			t.Log(string(out))
		}
		if d := cmp.Diff(strings.Split(first, "\n"), strings.Split(text, "\n")); d != "" {
			t.Errorf("GOMAXPROCS=%s %s (+) gives another text than GOMAXPROCS=1 (-) on %s:\n%s", c.procs, filepath.Base(c.binary), runtime.GOARCH, d)
		}
	}
	docs, err := os.ReadFile(filepath.Join("..", "docs", "simulator.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, shown, _ := strings.Cut(string(docs), "```\n--- FAIL: TestOrdersConverge")
	shown, _, _ = strings.Cut("--- FAIL: TestOrdersConverge"+shown, "```")
	// The page uses a typical file name, in the root package of a module.
	shown = strings.Replace(shown, "orders_test.go:", "run_reproducible_test.go:", 1)
	shown = strings.Replace(shown, "$' .\n", "$' github.com/grapevine-go/grapevine/gossiptest\n", 1)
	for line := range strings.Lines(walls.ReplaceAllString(shown, "(wall time)")) {
		if line = strings.TrimSpace(line); line != "..." && !strings.Contains(first, line) {
			t.Errorf("docs/simulator.md shows this line, which is not printed: %s", line)
		}
	}
	for _, part := range []string{"not converged within 10s", "minimal faults that reproduce the failure (1 of 12 kept", "s.Faults(fault.Fault{", "replay: GOSSIPTEST_SEED=", "saved, and replayed first from now on: testdata"} {
		if !strings.Contains(first, part) {
			t.Errorf("no %q in\n%s", part, first)
		}
	}
}

// TestConcurrentWritesPassTheCheck has goroutines of one host write at the same instants. The Go scheduler
// orders the writes, so two runs of a seed differ, which is not the fault of the application.
func TestConcurrentWritesPassTheCheck(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "")
	RunSeeds(t, scaled(defaultRuns, 2), func(s *Sim) {
		c := NewCluster(s, 2, newMember)
		for i := range 5 {
			go func() {
				for range 50 {
					time.Sleep(100 * time.Millisecond)
					_ = c.App(0).AddInfo(fmt.Sprint("k", i), fmt.Append(nil, s.Now()), 0)
				}
			}()
		}
		s.RunFor(10 * time.Second)
	})
}

// TestConcurrentWaitsPassTheCheck has two goroutines of a test begin to wait at the same instant, for different
// durations. The Go scheduler decides which is first, and that must not make two runs differ. The goroutines exchange their
// durations in the second run, which has the same effect.
func TestConcurrentWaitsPassTheCheck(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "")
	first, second := time.Second, 2*time.Second
	RunSeeds(t, 1, func(s *Sim) {
		first, second = second, first
		var wg sync.WaitGroup
		wg.Go(func() { s.RunFor(second) })
		s.RunFor(first)
		wg.Wait()
	})
}
