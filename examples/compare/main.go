// Command compare benchmarks Grapevine against other ways of distributing data, using the workloads in
// docs/benchmarks.md:
//
//	go run . -workload burst            # 16 nodes; one writes 10,000 entries as fast as it can
//	go run . -workload paced            # 16 nodes; one writes 1,000 entries per second for 5 seconds
//	go run . -workload one -nodes 100   # the latency of one entry at a time
//	go run . -workload idle -nodes 100  # the cost of an idle cluster
//	go run . -workload join -infos 100000
//	go run . -workload prefix -infos 1000000  # the first read by prefix on one node
//	go run . -workload event -nodes 32  # the latency and size of 100-byte events, beside serf
//	go run . -workload calls            # calls and acknowledged writes, beside grpc-go, net/rpc and NATS
//
// The systems run in turn in one process, repeated -rounds times, so that background load on the machine affects
// them all equally. The program logs the result of each run to standard error as soon as it has it. At the end, it
// prints the median and range of each measurement to standard output, as a Markdown table. Set
// GODEBUG=madvdontneed=0 to keep page faults out of the measurements: see the function touch.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"time"
)

type flags struct {
	workload string
	systems  string
	nodes    int
	infos    int
	rounds   int
	values   string
	hold     string
	wait     time.Duration
	events   int
	calls    int
	interval time.Duration
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("compare: ")
	var f flags
	flag.StringVar(&f.workload, "workload", "burst", "burst, paced, one, idle, join, prefix, event or calls")
	flag.StringVar(&f.systems, "systems", "", "comma-separated `names` of the systems to run (default all): "+
		names(runsOf(flags{workload: "burst"}))+"; for the event workload: "+names(runsOf(flags{workload: "event"})))
	flag.IntVar(&f.events, "events", 50, "number of events for the event workload")
	flag.DurationVar(&f.interval, "interval", 500*time.Millisecond, "time between two events")
	flag.IntVar(&f.calls, "calls", 2000, "number of sequential calls; concurrent callers make ten times as many")
	flag.IntVar(&f.nodes, "nodes", 16, "number of nodes")
	flag.IntVar(&f.infos, "infos", 10_000, "number of entries for the burst, join and prefix workloads")
	flag.IntVar(&f.rounds, "rounds", 3, "number of times to run each system")
	flag.StringVar(&f.values, "values", "random", "contents of the 256-byte values: random, text or zeros")
	flag.DurationVar(&f.wait, "wait", 0, "how long the burst and paced workloads wait for deliveries after the last write (default 50µs per delivery, and at least 10s)")
	flag.StringVar(&f.hold, "hold", "", "internal to the join workload: run a populated cluster of this `system` until standard input is closed")
	profile := flag.String("cpuprofile", "", "write a CPU profile to this `file`")
	flag.Parse()
	if *profile != "" {
		must(pprof.StartCPUProfile(try(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	if f.hold != "" {
		hold(f)
		return
	}
	run(f, os.Stdout)
}

// must exits the program if err is not nil.
func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func try[T any](v T, err error) T {
	must(err)
	return v
}

// A systemRun is the chosen workload, applied to one system.
type systemRun struct {
	name    string
	measure func() []figure
}

// runsOf returns a run for each system that the workload of f applies to.
func runsOf(f flags) (all []systemRun) {
	if f.workload == "event" {
		for _, s := range eventSystems {
			all = append(all, systemRun{s.name, func() []figure { return measureEvents(f, s) }})
		}
		return all
	}
	if f.workload == "calls" {
		for _, s := range callSystems {
			all = append(all, systemRun{s.name, func() []figure { return measureCalls(f, s) }})
		}
		return all
	}
	work, ok := workloads[f.workload]
	if !ok {
		log.Fatalf("unknown workload %q", f.workload)
	}
	for _, s := range systems {
		all = append(all, systemRun{s.name, func() []figure { return work(f, s) }})
	}
	return all
}

func run(f flags, out io.Writer) {
	all := runsOf(f)
	chosen := all
	if f.systems != "" {
		chosen = nil
		for name := range strings.SplitSeq(f.systems, ",") {
			i := slices.IndexFunc(all, func(s systemRun) bool { return s.name == name })
			if i < 0 {
				log.Fatalf("unknown system %q; choose from %s", name, names(all))
			}
			chosen = append(chosen, all[i])
		}
	}
	results := make(map[string]map[string][]float64) // Indexed by system name, then by figure name.
	var figures []string
	for round := range f.rounds {
		for _, s := range chosen {
			log.SetPrefix("compare: " + s.name + ": ")
			if results[s.name] == nil {
				results[s.name] = make(map[string][]float64)
			}
			var line []string
			for _, x := range s.measure() {
				line = append(line, fmt.Sprintf("%s: %.4g", x.name, x.value))
				if !slices.Contains(figures, x.name) {
					figures = append(figures, x.name)
				}
				results[s.name][x.name] = append(results[s.name][x.name], x.value)
			}
			if len(line) > 0 {
				log.Printf("round %d of %d: %s", round+1, f.rounds, strings.Join(line, "; "))
			}
		}
	}
	fmt.Fprintf(out, "| %s, %d nodes, %s values | %s |\n|%s\n", f.workload, f.nodes, f.values, strings.Join(figures, " | "), strings.Repeat("---|", len(figures)+1))
	for _, s := range chosen {
		fmt.Fprintf(out, "| %s |", s.name)
		for _, name := range figures {
			fmt.Fprintf(out, " %s |", summary(results[s.name][name]))
		}
		fmt.Fprintln(out)
	}
}

func names(runs []systemRun) string {
	var all []string
	for _, s := range runs {
		all = append(all, s.name)
	}
	return strings.Join(all, ", ")
}

func summary(values []float64) string {
	if len(values) == 0 {
		return "–"
	}
	slices.Sort(values)
	return fmt.Sprintf("%.3g (%.3g–%.3g)", values[len(values)/2], values[0], values[len(values)-1])
}
