//go:build ignore

// Storecost compares what writes, deletions, starts and joins cost with two builds of itself: one with the latest release, and one with the current code.
// .ci/released/cost builds it in examples/plugins, which has the store on PostgreSQL.
//
//	storecost [-run=regexp] RELEASED CURRENT PLACE
//
// PLACE is a directory, or the URL of a database. The two builds take turns in short steps, so that a change in the machine's speed
// affects both. A build is suspended during the other's turn, so that it pays for its own background work.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"
)

func main() {
	run := flag.String("run", "", "run only the measurements that match this regular expression")
	isWorker := flag.Bool("work", false, "run a node on the store that the arguments name")
	flag.Parse()
	if *isWorker {
		check(work(context.Background(), flag.Arg(0), flag.Arg(1)))
		return
	}
	runtime.LockOSThread() // a worker is killed when the thread that has started it exits
	fmt.Printf("%-15s %10s %10s %6s %14s %5s   %s\n", "", "released", "current", "ratio", "quartiles", "CPU", "Get/Put/Delete/List, released and current")
	for _, m := range []struct {
		name    string
		measure func(*pair)
	}{
		{"write", func(p *pair) { p.writes(0, 10*time.Second) }},
		{"write_sustained", func(p *pair) { p.writes(90*time.Second, 60*time.Second) }},
		{"burst_10000", func(p *pair) { p.bursts(10_000, 20) }},
		{"delete_10000", func(p *pair) { p.deletions(10_000, 20) }},
		{"join_100000", func(p *pair) { p.joins(100_000, 12) }},
		{"start_1000", func(p *pair) { p.starts(1000, 0, 100) }},
		{"start_1000_busy", func(p *pair) { p.starts(1000, 20, 60) }},
		{"start_100000", func(p *pair) { p.starts(100_000, 0, 12) }},
		{"burst_100000", func(p *pair) { p.bursts(100_000, 1) }},
		{"burst_1000000", func(p *pair) { p.bursts(1_000_000, 1) }},
		{"start_1000000", func(p *pair) { p.starts(1_000_000, 0, 2) }},
	} {
		if !regexp.MustCompile(*run).MatchString(m.name) {
			continue
		}
		p := &pair{processes: [2]*process{launch(flag.Arg(0), m.name+"-released"), launch(flag.Arg(1), m.name+"-current")}}
		p.both("start", 0)
		m.measure(p)
		p.report(m.name)
		for _, process := range p.processes {
			process.kill()
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A process is a worker, which is suspended between requests.
type process struct {
	cmd *exec.Cmd
	in  *json.Encoder
	out *json.Decoder
}

func launch(program, name string) *process {
	cmd := exec.Command(program, "-work", flag.Arg(2), name)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	check(err)
	out, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	return &process{cmd: cmd, in: json.NewEncoder(in), out: json.NewDecoder(out)}
}

func (p *process) call(r request) (c cost) {
	check(p.cmd.Process.Signal(syscall.SIGCONT))
	check(p.in.Encode(r))
	check(p.out.Decode(&c))
	check(p.cmd.Process.Signal(syscall.SIGSTOP))
	return c
}

func (p *process) kill() {
	check(p.cmd.Process.Kill())
	_ = p.cmd.Wait() // reports the signal
}

// A pair is a worker of each build, and the costs that have been recorded for them.
type pair struct {
	processes [2]*process
	first     int // the index of the process that has the next turn

	totals     [2]cost
	ratios     []float64 // of the current build's time to the released one's, for each turn
	operations int
}

// both sends a request to each process.
func (p *pair) both(op string, count int) (costs [2]cost) {
	for _, i := range []int{p.first, 1 - p.first} {
		costs[i] = p.processes[i].call(request{Op: op, Count: count})
	}
	return costs
}

// record adds the costs of a turn in which each process has performed the given number of operations. The other process begins the next.
func (p *pair) record(costs [2]cost, operations int) {
	for i, c := range costs {
		t := &p.totals[i]
		t.Time += c.Time
		t.CPU += c.CPU
		t.Gets += c.Gets
		t.Puts += c.Puts
		t.Deletes += c.Deletes
		t.Lists += c.Lists
	}
	p.ratios = append(p.ratios, float64(costs[1].Time)/float64(costs[0].Time))
	p.operations += operations
	p.first = 1 - p.first
}

// writes measures writes with Stored that follow each other, on a node with 10,000 entries. Each turn is long enough for a merge.
func (p *pair) writes(warmUp, length time.Duration) {
	const entries, turn = 10_000, 64
	p.both("burst", entries)
	for began := time.Now(); time.Since(began) < warmUp+length; {
		p.both("rewind", turn)
		if costs := p.both("write", turn); time.Since(began) > warmUp {
			p.record(costs, turn)
		}
	}
}

// bursts measures how long it takes to add entries, and to wait until all are stored.
func (p *pair) bursts(entries, turns int) {
	for range turns {
		p.record(p.both("burst", entries), 1)
	}
}

// deletions measures how long it takes to delete entries, and to wait until all deletions are stored.
func (p *pair) deletions(entries, turns int) {
	p.both("burst", entries*turns)
	for range turns {
		p.record(p.both("delete", entries), 1)
	}
}

// joins measures how long a node without a store takes to catch up. Half of the given number of keys have been deleted, which is
// within the budget for tombstones, so both builds send the same records.
//
// The first departure makes the current build mark the recent deletions as exposed, and store them again. That work belongs to no
// join, so the turn that it overlaps is not recorded.
func (p *pair) joins(keys, turns int) {
	p.both("burst", keys)
	p.both("delete", keys/2)
	for range 2 {
		p.both("join", 0)
		p.both("leave", 0)
	}
	for range turns {
		p.record(p.both("join", 0), 1)
		p.both("leave", 0)
	}
}

// starts measures starts. The first run stores its last 60 entries one by one. Each later one makes the given number of such writes, and
// stops long before it may delete a segment.
func (p *pair) starts(entries, writes, turns int) {
	const singles = 60
	p.both("burst", entries-singles)
	p.both("write", singles)
	for range turns {
		p.both("stop", 0)
		p.record(p.both("start", 0), 1)
		p.both("rewind", writes)
		p.both("write", writes)
	}
}

// report prints the mean time of an operation, the ratio of those means, the quartiles of the turns' ratios, the ratio of the CPU times,
// and the calls per operation.
func (p *pair) report(name string) {
	n := float64(p.operations)
	mean := func(c cost) string { return fmt.Sprintf("%.2f ms", c.Time.Seconds()*1000/n) }
	calls := func(c cost) string {
		return fmt.Sprintf("%.2f/%.2f/%.2f/%.2f", float64(c.Gets)/n, float64(c.Puts)/n, float64(c.Deletes)/n, float64(c.Lists)/n)
	}
	released, current := p.totals[0], p.totals[1]
	slices.Sort(p.ratios)
	quartile := func(i int) float64 { return p.ratios[len(p.ratios)*i/4] }
	fmt.Printf("%-15s %10s %10s %6.2f %.2f %.2f %.2f %5.2f   %s  %s\n", name, mean(released), mean(current),
		float64(current.Time)/float64(released.Time), quartile(1), quartile(2), quartile(3),
		float64(current.CPU)/float64(released.CPU), calls(released), calls(current))
}
