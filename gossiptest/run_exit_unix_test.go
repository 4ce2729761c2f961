//go:build unix

package gossiptest

import (
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

func TestSeedOutlivesTheProcess(t *testing.T) {
	const child, base = "GOSSIPTEST_ENDS_THE_PROCESS", "1799137600"
	signal := func(pid int, s syscall.Signal) {
		syscall.Kill(pid, s)
		for { // a run that blocked could end before the signal arrives
			syscall.Getpid()
		}
	}
	ways := map[string]func(){
		"log.Fatal": func() { log.Fatal("no configuration") },
		"os.Exit":   func() { os.Exit(3) },
		"SIGTERM":   func() { signal(os.Getpid(), syscall.SIGTERM) },
		"SIGKILL":   func() { signal(os.Getpid(), syscall.SIGKILL) },
		"group":     func() { signal(-os.Getpid(), syscall.SIGKILL) },
		"passes":    func() {},
	}
	seed := seedOf(t.Name()+" from "+base, 2)
	if way := os.Getenv(child); way != "" {
		if err := syscall.Setpgid(0, 0); err != nil { // so that the group has no process of the parent test
			t.Fatal(err)
		}
		Run(t, func(s *Sim) {
			if s.Seed() == seed {
				ways[way]()
			}
		})
		return
	}
	for way := range ways {
		text, code := again(t, child+"="+way, "GOSSIPTEST_BASE="+base, "GOSSIPTEST_RUNS=3", "GOSSIPTEST_SEED=")
		if way == "passes" {
			if code != 0 || strings.Contains(text, "gossiptest:") {
				t.Errorf("a test that passes exits with %d, and prints:\n%s", code, text)
			}
		} else if want := fmt.Sprintf("replay: GOSSIPTEST_SEED=%d go test", seed); code == 0 || strings.Count(text, want) != 1 {
			t.Errorf("after %s, the process exits with %d, want a failure and %q:\n%s", way, code, want, text)
		}
	}
}

func TestExitNoteNamesEachRunningTest(t *testing.T) {
	const child = "GOSSIPTEST_ENDS_SEVERAL_TESTS"
	if os.Getenv(child) != "" {
		t.Run("finished", func(t *testing.T) { Run(t, func(*Sim) {}) })
		other := &runner{name: `TestOther/a\c`} // stands for a parallel test; a shell would take \c for the end of the text
		other.setExitNote(attempt{seed: 7})
		t.Run("exits", func(t *testing.T) { Run(t, func(*Sim) { os.Exit(3) }) })
		return
	}
	text, _ := again(t, child+"=1")
	if !strings.Contains(text, `TestOther/a\c was running with seed 7`) || !strings.Contains(text, "/exits was running") || strings.Contains(text, "/finished") {
		t.Errorf("want the seeds of exactly the tests that were running:\n%s", text)
	}
}

// A replay with fewer faults ends the process, so the failure that is being shrunk never gets its report.
func TestFirstFailureOutlivesTheProcess(t *testing.T) {
	const child = "GOSSIPTEST_ENDS_WHILE_SHRINKING"
	ways := map[string]func(){
		"exit": func() { os.Exit(3) },
		"hang": func() {
			var mu sync.Mutex
			for range 2 {
				mu.Lock()
			}
		},
	}
	if way := os.Getenv(child); way != "" {
		r := newRunner(t, settings{runs: 1, shrink: true}, func(s *Sim) {
			c := NewCluster(s, 2, newIdle)
			s.Faults(crashOf(0, time.Second))
			s.RunFor(5 * time.Second)
			if c.Host(0).Run() == 1 {
				ways[way]()
			}
			s.Error("data is lost")
		})
		r.hangTimeout = 50 * time.Millisecond
		r.runSeeds()
		return
	}
	for way := range ways {
		text, _ := again(t, child+"="+way)
		if !strings.Contains(text, "had already failed") || strings.Count(text, "data is lost") != 1 || strings.Count(text, "replay: ") != 1 {
			t.Errorf("after the %s of a replay, want the first failure and one command:\n%s", way, text)
		}
	}
}
