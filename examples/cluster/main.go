// Command cluster runs a cluster of real nodes in one process, in three zones, connected by TCP over loopback. It reports
// how quickly the nodes discover each other, spread an update, and recover when some are killed. It then serves a live
// page until it is interrupted, where you can write values, publish events, make calls, kill nodes and partition the network.
//
//	go run ./examples/cluster
//	go run ./examples/cluster -nodes 50 -for 30s -kill 5 -json
//	go run ./examples/cluster -grpc
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"
)

type options struct {
	nodes     int
	kill      int
	runFor    time.Duration // How long to run. Zero means until interrupted.
	json      bool
	grpc      bool
	stableFor time.Duration // How long the links must be unchanged to count as stable. Only tests change it.
}

// report holds the measurements that -json prints.
type report struct {
	Nodes         int     `json:"nodes"`
	Converged     bool    `json:"converged"`       // Whether every node discovered every other node.
	ConvergeMS    float64 `json:"converge_ms"`     // Time from startup to convergence.
	Links         int     `json:"links"`           // Number of links in the cluster.
	UpdateMS      float64 `json:"update_ms"`       // Time for one update to reach every node.
	UpdateHopsMax int     `json:"update_hops_max"` // Largest number of hops that the update took to reach a node.
	UpdateCopies  float64 `json:"update_copies"`   // Average number of times that each node received the update.
	Killed        int     `json:"killed"`
	Recovered     bool    `json:"recovered"`  // Whether the survivors reconnected and dropped all dead links.
	RecoverMS     float64 `json:"recover_ms"` // Time from the kill to recovery.
}

func main() {
	opts, err := parse(os.Args[1:], os.Stderr)
	if err != nil {
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, opts, os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
		os.Exit(1)
	}
}

func parse(args []string, errOut io.Writer) (options, error) {
	o := options{stableFor: 300 * time.Millisecond}
	flags := flag.NewFlagSet("cluster", flag.ContinueOnError)
	flags.SetOutput(errOut)
	flags.IntVar(&o.nodes, "nodes", 5, "number of nodes to run")
	flags.IntVar(&o.kill, "kill", 0, "kill `n` nodes after the cluster has converged, by closing their sockets")
	flags.DurationVar(&o.runFor, "for", 0, "stop after this `duration`; 0 runs until interrupted")
	flags.BoolVar(&o.json, "json", false, "print the measurements as one JSON object, on the last line of standard output")
	flags.BoolVar(&o.grpc, "grpc", false, "connect the nodes with gRPC instead of the default transport")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	var err error
	switch {
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case o.nodes < 1:
		err = fmt.Errorf("-nodes %d: must be at least 1", o.nodes)
	case o.kill < 0 || o.kill >= o.nodes:
		err = fmt.Errorf("-kill %d of %d nodes: must not be negative, and at least one node must survive", o.kill, o.nodes)
	case o.runFor < 0:
		err = fmt.Errorf("-for %v: must not be negative", o.runFor)
	}
	if err != nil {
		fmt.Fprintln(errOut, "cluster:", err)
	}
	return o, err
}

// run runs a cluster and writes a progress report to out. With -json, it writes the progress report to errOut
// instead, and the measurements to out.
func run(ctx context.Context, o options, out, errOut io.Writer) error {
	progress := out
	if o.json {
		progress = errOut
	}
	if o.runFor > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.runFor)
		defer cancel()
	}
	c, err := newCluster(o, progress)
	if err != nil {
		return err
	}
	rep := report{Nodes: o.nodes}
	err = show(ctx, c, o, &rep)
	switch {
	case err != nil:
	case o.runFor == 0:
		err = c.servePage(ctx)
	default:
		<-ctx.Done()
	}
	err = errors.Join(err, c.stop())
	if o.json {
		line, jerr := json.Marshal(rep)
		if jerr != nil {
			return jerr
		}
		fmt.Fprintf(out, "%s\n", line)
	}
	return err
}

func show(ctx context.Context, c *cluster, o options, rep *report) error {
	if err := c.converge(ctx, rep); err != nil {
		return err
	}
	c.settle(ctx)
	c.drawLinks(rep)
	if err := c.update(ctx, rep); err != nil {
		return err
	}
	if o.kill > 0 || o.runFor == 0 { // The live page can kill nodes too.
		if err := c.waitReady(ctx); err != nil {
			return err
		}
	}
	if o.kill == 0 {
		rep.Recovered = true // No node was killed, so there is nothing to recover from.
		return nil
	}
	return c.killAndRecover(ctx, o.kill, rep)
}
