// Command simulate measures the latency and traffic of the gossip protocol in a simulated cluster: in a steady
// state, from a cold start, or during a fault. It runs the real protocol code, without sockets and in virtual time.
//
//	go run ./examples/simulate -nodes 1000
//	go run ./examples/simulate -nodes 10 -kill 1 -trials 200 -json
//	go run ./examples/simulate -nodes 40 -svg overlay.svg -html play.html
//	go run ./examples/simulate -h
//
// With -svg, it draws the cluster at the end of the last trial, showing all links and one node's broadcast tree.
// With -html, it runs a separate simulation with the same size, seed and network settings, and writes a web page
// that animates it. The page shows each frame in flight and when each node receives an update.
//
// The measurements come from an internal package, so a copy of this command does not build in another module. To write a
// simulation of your own, use package [sim].
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"github.com/grapevine-go/grapevine/examples/simulate/picture"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/measure"
)

// options holds the command-line flags.
type options struct {
	measure.Options
	json   bool
	events string // Path of the event log, or "" for none.
	svg    string // Path of the SVG drawing, or "" for none.
	html   string // Path of the animated page, or "" for none.
}

func main() {
	o, err := parse(os.Args[1:], os.Stderr)
	if err != nil {
		os.Exit(2)
	}
	if err := run(o, os.Stdout, os.Stderr, isTerminal(os.Stderr)); err != nil {
		fmt.Fprintln(os.Stderr, "simulate:", err)
		os.Exit(1)
	}
}

func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

func parse(args []string, errOut io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("simulate", flag.ContinueOnError)
	f.SetOutput(errOut)
	f.IntVar(&o.Nodes, "nodes", 100, "number of nodes")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed of the first trial; each further trial adds 1")
	f.IntVar(&o.Trials, "trials", 1, "number of clusters to simulate")
	f.IntVar(&o.Updates, "updates", 0, "number of updates to measure, each from a different node; 0 means 20, or 2 with -kill")
	f.DurationVar(&o.Latency, "latency", 0, "one-way link latency; 0 means 10ms")
	f.Float64Var(&o.Jitter, "jitter", 0, "maximum deviation from the latency, as a `fraction` of it; 0 means 0.1, negative means none")
	f.Float64Var(&o.Dial, "dial", 0, "extra time to open a connection, in one-way `latencies`; 2 models a handshake")
	f.IntVar(&o.MaxPeers, "maxpeers", 10, "limit on a node's outbound links, and separately on its inbound links")
	f.IntVar(&o.Zones, "zones", 1, "number of zones; the latency is multiplied by 0.1 within a zone and by 3 between zones")
	f.BoolVar(&o.Labels, "labels", false, "with -zones, give each node a zone label")
	f.Float64Var(&o.Loss, "loss", 0, "`fraction` of frames that are lost and retransmitted, once the cluster is stable (with -cold, from the start)")
	f.BoolVar(&o.Datagram, "datagram", false, "do not retransmit lost frames")
	f.DurationVar(&o.Virtual, "virtual", 0, "virtual time for which -churn and -rate run; 0 means 30s for -churn and 10s for -rate")
	f.BoolVar(&o.Cold, "cold", false, "measure the cold start only")
	f.IntVar(&o.Kill, "kill", 0, "crash `n` nodes together while half of the updates are in flight, and write the other half afterward")
	f.BoolVar(&o.Silent, "silent", false, "with -kill: the nodes stop responding without closing their links")
	f.BoolVar(&o.Restart, "restart", false,
		"with -kill: restart the nodes after 2s; with -join: the joining nodes are members that have crashed")
	f.Float64Var(&o.Churn, "churn", 0, "`fraction` of the nodes that crash each second, and restart without data after 2s")
	f.DurationVar(&o.Partition, "partition", 0, "partition the cluster into two halves for this long")
	f.DurationVar(&o.Skew, "skew", 0, "set one node's clock ahead by this much, and behind in a second run")
	f.Float64Var(&o.Rate, "rate", 0, "updates per second that each node writes")
	f.IntVar(&o.Join, "join", 0, "add `n` nodes to the cluster, one at a time")
	f.StringVar(&o.Sponsor, "sponsor", "", "add -updates nodes and measure their first writes, with the contact node in this `state`: known or dead")
	f.BoolVar(&o.Placed, "placed", false,
		"start with the links already in place, instead of letting the cluster form")
	f.IntVar(&o.Eager, "eager", 1, "number of `parents` that push each update to a node: 1, or 2 to trade a second copy for lower latency under frame loss")
	f.BoolVar(&o.json, "json", false, "print the results as one JSON object, on the last line of standard output")
	f.StringVar(&o.events, "events", "", "write every event to this `file`, one JSON object per line")
	f.StringVar(&o.svg, "svg", "", "write a drawing of the final cluster and the last writer's broadcast tree to this `file`")
	f.StringVar(&o.html, "html", "", "write a web page to this `file` that animates cluster formation, an update, a crash and a partition (5 to 100 nodes)")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		err := fmt.Errorf("unexpected argument %q", f.Arg(0))
		fmt.Fprintln(errOut, "simulate:", err)
		return o, err
	}
	return o, nil
}

// run runs the simulation and prints the results to out, one per line, or as a JSON object with -json. If terminal
// is true, it shows a progress bar on errOut.
func run(o options, out, errOut io.Writer, terminal bool) (err error) {
	if o.events != "" {
		// o.Check only needs to see that an event log is requested, so give it a placeholder. Creating the file now
		// would truncate an existing one even if the options turn out to be invalid.
		o.Events = io.Discard
	}
	if err := o.Check(); err != nil {
		return err
	}
	if o.html != "" {
		if err := film(o); err != nil {
			return err
		}
	}
	if o.events != "" {
		file, ferr := os.Create(o.events)
		if ferr != nil {
			return ferr
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		o.Events = file
	}
	if o.svg != "" {
		o.Done = func(s *sim.Swarm) { err = errors.Join(err, draw(o.svg, s)) }
	}
	if terminal {
		o.Progress = bar(errOut, max(o.Trials, 1))
	}
	res, failed := measure.Run(o.Options)
	if terminal {
		fmt.Fprint(errOut, "\r\x1b[K") // Erase the progress bar.
	}
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	line, err := json.Marshal(res)
	if err != nil {
		return err
	}
	if o.json {
		_, err = fmt.Fprintf(out, "%s\n", line)
		return err
	}
	v := reflect.ValueOf(res)
	for i := range v.NumField() {
		fmt.Fprintf(out, "%-30s %v\n", v.Type().Field(i).Tag.Get("json"), v.Field(i))
	}
	return nil
}

// bar returns a callback that redraws a progress bar on w at the start of each phase of a trial.
func bar(w io.Writer, trials int) func(trial int, what string) {
	const (
		width  = 20
		phases = 6 // Number of phases in a trial without faults. Extra phases do not advance the bar.
	)
	last, phase := -1, 0
	return func(trial int, what string) {
		phase = min(phase+1, phases-1)
		if trial != last {
			last, phase = trial, 0
		}
		done := width * (trial*phases + phase) / (trials * phases)
		fmt.Fprintf(w, "\r\x1b[K[%s%s] trial %d of %d: %s", strings.Repeat("#", done),
			strings.Repeat(".", width-done), trial+1, trials, what)
	}
}

// draw writes an SVG drawing of the cluster to the named file.
func draw(name string, s *sim.Swarm) error {
	return create(name, func(w io.Writer) error { return picture.Overlay(w, s, picture.Origin(s)) })
}

func film(o options) error {
	f, err := picture.Record(picture.Options{
		Nodes: o.Nodes, Seed: o.Seed, Latency: o.Latency, Jitter: o.Jitter, Dial: o.Dial, MaxPeers: o.MaxPeers,
	})
	if err != nil {
		return err
	}
	return create(o.html, func(w io.Writer) error { return picture.Page(w, f) })
}

func create(name string, f func(io.Writer) error) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(f(file), file.Close())
}
