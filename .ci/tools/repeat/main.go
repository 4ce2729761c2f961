// Repeat runs each quick test and example many times with -short, to find those that fail rarely:
//
//	repeat [-runs=1000] [-budget=25m] <file>
//
// Each line of the file has the path of a test binary, a tab, and the directory of its package. ".ci/full flakes" writes
// such a file.
//
// Repeat first measures each test, in a process of its own. It then repeats as many as fit into the budget, cheapest
// first. It measures CPU time, so that a busy machine selects about the same tests as an idle one. It prints the output
// and the rate of every failure, and exits with status 1 if there was one.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	sampleRuns = 10                    // the number of runs over which a test's cost is averaged
	maxCost    = 30 * time.Millisecond // the CPU time per run up to which a test is quick
	warmUp     = 50 * time.Millisecond // the CPU time that the first run may need to start the process and fill caches
	maxOutput  = 4000                  // the number of bytes that are printed of a failed test's output

	// A test is left out because it sleeps if a run takes longer than maxElapsed plus maxSlowdown times its CPU time. The
	// second term allows for waiting for a CPU on a busy machine.
	maxElapsed  = 100 * time.Millisecond
	maxSlowdown = 50
)

// A test is a top-level test or an example, with the results of its runs so far.
type test struct {
	binary, dir, name string

	cost     time.Duration // the CPU time of one run; zero if the test is not quick
	skipped  bool          // the test skips itself
	runs     int
	failures int
}

func main() {
	log.SetFlags(0)
	runs := flag.Int("runs", 1000, "`number` of runs of each quick test")
	budget := flag.Duration("budget", 25*time.Minute, "CPU `time` for all repetitions")
	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: repeat [-runs=number] [-budget=time] file")
	}
	tests, err := list(flag.Arg(0))
	if err != nil {
		log.Fatal(err)
	}
	forEach(tests, func(_ int, t *test) { t.measure() })
	quick := choose(tests, *budget/time.Duration(max(*runs, 1)))
	forEach(quick, func(i int, t *test) {
		if i%50 == 0 {
			fmt.Printf("--- test %d of %d, which takes %v\n", i+1, len(quick), t.cost.Round(10*time.Microsecond))
		}
		t.run(*runs - t.runs)
	})

	status := 0
	for _, t := range tests {
		if t.failures > 0 {
			fmt.Printf("%s in %s failed %d of %d runs\n", t.name, t.dir, t.failures, t.runs)
			status = 1
		}
	}
	fmt.Printf("ran %d tests %d times each\n", len(quick), *runs)
	os.Exit(status)
}

// list returns the tests of the binaries that the file at path names.
func list(path string) ([]*test, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var tests []*test
	for line := range strings.Lines(string(text)) {
		binary, dir, _ := strings.Cut(strings.TrimSpace(line), "\t")
		cmd := exec.Command(binary, "-test.short", "-test.list=^(Test|Example)")
		cmd.Dir, cmd.Stderr = dir, os.Stderr
		names, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("list the tests in %s: %v", dir, err)
		}
		for name := range strings.FieldsSeq(string(names)) {
			tests = append(tests, &test{binary: binary, dir: dir, name: name})
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("%s names no binary that has tests", path)
	}
	return tests, nil
}

// choose returns the cheapest tests whose costs add up to at most budget, and prints how many it has left out.
func choose(tests []*test, budget time.Duration) []*test {
	ran := slices.DeleteFunc(slices.Clone(tests), func(t *test) bool { return t.skipped })
	quick := slices.DeleteFunc(slices.Clone(ran), func(t *test) bool { return t.cost == 0 })
	slices.SortStableFunc(quick, func(a, b *test) int { return cmp.Compare(a.cost, b.cost) })
	n := 0
	for ; n < len(quick) && quick[n].cost <= budget; n++ {
		budget -= quick[n].cost
	}
	if n == 0 {
		log.Fatal("no test fits into the budget")
	}
	fmt.Printf("repeating the %d tests that take at most %v; leaving out %d above the budget, %d slow ones and %d skipped ones\n",
		n, quick[n-1].cost.Round(10*time.Microsecond), len(quick)-n, len(ran)-len(quick), len(tests)-len(ran))
	return quick[:n]
}

// forEach calls f for each test, with twice as many concurrent calls as there are CPUs. The tests then preempt each other,
// which varies the order of their goroutines.
func forEach(tests []*test, f func(i int, t *test)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, 2*runtime.NumCPU())
	for i, t := range tests {
		slots <- struct{}{}
		wg.Go(func() {
			f(i, t)
			<-slots
		})
	}
	wg.Wait()
}

// measure sets t.cost if t is quick.
func (t *test) measure() {
	if t.run(1) > maxCost+warmUp || t.skipped {
		return
	}
	begin := time.Now()
	cost := t.run(sampleRuns) / sampleRuns
	elapsed := time.Since(begin) / sampleRuns
	if sleeps := elapsed > maxElapsed+maxSlowdown*cost; cost <= maxCost && !sleeps {
		t.cost = max(cost, 1)
	}
}

// run runs t up to n times, and returns the CPU time. It stops early if the process crashes or hangs.
func (t *test) run(n int) (cpu time.Duration) {
	count := n
	if strings.HasPrefix(t.name, "Example") {
		count = 1 // -test.count does not apply to examples
	}
	for ; n > 0; n -= count {
		cmd := exec.Command(t.binary, "-test.short", "-test.v", "-test.timeout=10m", "-test.run=^"+t.name+"$", fmt.Sprint("-test.count=", count))
		cmd.Dir = t.dir
		output, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			log.Fatalf("run %s in %s: %v", t.name, t.dir, err)
		}
		cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		t.record(string(output), err)
	}
	return cpu
}

// record counts the runs in the output of a process that has ended with err, and prints the test's first failure.
func (t *test) record(output string, err error) {
	runs := strings.Split(output, "=== RUN   "+t.name+"\n")[1:]
	t.runs += len(runs)
	t.skipped = err == nil && strings.Count(output, "--- SKIP: "+t.name+" (") == len(runs)
	if err == nil {
		return
	}
	failed := slices.DeleteFunc(runs, func(run string) bool {
		return strings.Contains(run, "--- PASS: "+t.name+" (") || strings.Contains(run, "--- SKIP: "+t.name+" (")
	})
	if len(failed) == 0 { // the process has failed outside the test, as in TestMain
		failed = []string{output[max(0, len(output)-maxOutput):]}
	}
	if t.failures == 0 {
		fmt.Printf("--- FAIL: %s in %s, %d times: %v\n%s\n", t.name, t.dir, len(failed), err, failed[0][:min(len(failed[0]), maxOutput)])
	}
	t.failures += len(failed)
}
