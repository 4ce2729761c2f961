// Command embed is a minimal program that embeds a gossip node. Run it in two terminals:
//
//	go run ./examples/embed 1 127.0.0.1:7946
//	go run ./examples/embed 2 127.0.0.1:7947 127.0.0.1:7946
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// serve publishes this node's load and prints every node's load, until ctx is canceled or the node fails.
func serve(ctx context.Context, out io.Writer, name, listen string, seeds []string) (err error) {
	cfg := grapevine.Config{Cluster: "demo", Name: name, Listen: listen, Seeds: seeds}
	if key := os.Getenv("CLUSTER_KEY"); key != "" { // required, except on loopback
		cfg.Keys = [][]byte{[]byte(key)}
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // If the node has failed, Close returns the reason.
	if err := node.Put(ctx, "load:"+name, []byte("0.7"), &gossip.WriteOptions{TTL: time.Hour}); err != nil {
		return err
	}
	events, err := node.Watch(ctx, "load:", nil)
	if err != nil {
		return err
	}
	for e := range events {
		if e.Kind == gossip.Added || e.Kind == gossip.Updated {
			fmt.Fprintf(out, "%s is %s\n", e.Key, e.Info.Value)
		}
	}
	return nil
}

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, context.Cause(ctx)) {
		fmt.Fprintln(os.Stderr, "embed:", err)
		os.Exit(1)
	}
}

// run parses the command line (a node ID, a listen address and any number of seed addresses) and calls serve.
func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) < 2 {
		return errors.New("usage: embed node-id listen-address [seed-address ...]")
	}
	if _, err := strconv.ParseUint(args[0], 10, 64); err != nil {
		return fmt.Errorf("node ID: %w", err)
	}
	return serve(ctx, out, args[0], args[1], args[2:])
}
