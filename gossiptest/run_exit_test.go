package gossiptest

import (
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestSeedsOutliveTheProcess ends a process in its twelfth run, and repeats that run with only the variables that it has printed.
func TestSeedsOutliveTheProcess(t *testing.T) {
	const child = "GOSSIPTEST_ENDS_THE_PROCESS"
	ways := map[string]func(){
		"log.Fatal": func() { log.Fatal("no configuration") },
		"os.Exit":   func() { os.Exit(3) },
		"kill": func() {
			self, _ := os.FindProcess(os.Getpid())
			self.Kill()
			for { // a run that blocked could end before the signal arrives
				os.Getpid()
			}
		},
	}
	if way := os.Getenv(child); way != "" {
		seeds := map[uint64]bool{}
		Run(t, func(s *Sim) {
			seeds[s.Seed()] = true
			if len(seeds) == 12 || s.Seed() == 7 {
				fmt.Printf("ends with seed %d\n", s.Seed())
				ways[way]()
			}
		})
		return
	}
	for _, name := range []string{"BASE", "RUNS", "SEED"} {
		t.Setenv("GOSSIPTEST_"+name, "")
	}
	line := regexp.MustCompile(`^gossiptest: ` + t.Name() + ` runs with (.*)\n(ends with seed \d+\n)`)
	for way := range ways {
		if testing.Short() && way != "os.Exit" {
			continue
		}
		for _, variables := range []string{"GOSSIPTEST_RUNS=12", "GOSSIPTEST_BASE=1799137600 GOSSIPTEST_RUNS=12", "GOSSIPTEST_SEED=7"} {
			text, code := again(t, strings.Fields(child+"="+way+" "+variables)...)
			printed := line.FindStringSubmatch(text)
			if code == 0 || printed == nil {
				t.Fatalf("after %s with %s, the process exits with %d, want a failure and one line in advance:\n%s", way, variables, code, text)
			}
			if text, _ = again(t, strings.Fields(child+"="+way+" "+printed[1])...); !strings.Contains(text, printed[2]) {
				t.Errorf("%s does not repeat the run that %s%s", printed[1], printed[2], text)
			}
		}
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
		if seed := fmt.Sprint("has failed with GOSSIPTEST_SEED=", seedOf(t.Name(), 0)); !strings.Contains(text, seed) || strings.Count(text, "data is lost") != 1 {
			t.Errorf("after the %s of a replay, want the first failure once, with its seed:\n%s", way, text)
		}
	}
}
