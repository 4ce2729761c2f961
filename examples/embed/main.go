// Command embed is a minimal program that embeds a gossip node. The README shows its serve function. Run it in two
// terminals:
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

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// serve publishes this node's load and prints every node's load, until ctx is canceled or the node fails.
func serve(ctx context.Context, out io.Writer, id gossip.NodeID, listen string, seeds ...resolver.Resolver) error {
	t, err := grpctransport.Listen(listen, nil)
	if err != nil {
		return err
	}
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: id, Transport: t, Resolvers: seeds})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	stop := g.Start(context.WithoutCancel(ctx)) // The node outlives ctx, so shutdown code can still write.
	show := func(key string, load []byte) { fmt.Fprintf(out, "%s is %s\n", key, load) }
	if _, err := g.RegisterCallback(gossip.MakePrefixPattern("load"), show); err != nil {
		return errors.Join(err, stop())
	}
	key := gossip.MakeKey("load", strconv.FormatUint(uint64(id), 10))
	if err := g.AddInfo(key, []byte("0.7"), time.Hour); err != nil {
		return errors.Join(err, stop())
	}
	select { // A real server would do its work here.
	case <-ctx.Done():
	case <-g.Done(): // The node has failed, and stop returns the reason.
	}
	return stop()
}

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "embed:", err)
		os.Exit(1)
	}
}

// run parses the command line (a node ID, a listen address and any number of seed addresses) and calls serve.
func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) < 2 {
		return errors.New("usage: embed node-id listen-address [seed-address ...]")
	}
	id, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return fmt.Errorf("node ID: %w", err)
	}
	seeds, err := resolver.ParseAll(args[2:], nil)
	if err != nil {
		return err
	}
	return serve(ctx, out, gossip.NodeID(id), args[1], seeds...)
}
