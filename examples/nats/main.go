// Command nats assembles three nodes from plugins of its own: a transport and a resolver on NATS, and a store on Redis. It
// restarts the broker, and shows that the nodes agree again.
//
//	go run .
//	go run . -nats nats://127.0.0.1:4222 -redis redis://127.0.0.1:6379
//
// The plugins are in transport.go, resolver.go and store.go. Each of these files can be copied alone.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/nats-io/nats.go"
)

const cluster = "demo"

func main() {
	natsURL := flag.String("nats", "", "the `URL` of a NATS broker with JetStream, such as nats://127.0.0.1:4222 (default: an embedded broker)")
	redisURL := flag.String("redis", "", "the `URL` of a Redis server, such as redis://127.0.0.1:6379 (default: temporary files)")
	verbose := flag.Bool("v", false, "print the logs of the nodes")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	// An empty URL usually comes from a variable that is not set, so it must not select the default.
	flag.Visit(func(f *flag.Flag) {
		if f.Value.String() == "" {
			fmt.Fprintf(os.Stderr, "nats: -%s: the URL is empty; give a URL, or omit the flag\n", f.Name)
			os.Exit(1)
		}
	})
	logger := slog.New(slog.DiscardHandler)
	if *verbose {
		logger = slog.Default()
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Stdout, logger, *natsURL, *redisURL)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "nats:", err)
		os.Exit(1)
	}
}

// A node is a running gossip node with its plugins.
type node struct {
	*gossip.Gossip
	name string
	stop func() error // stops the node, and closes its transport and resolver
}

// startNode assembles a node from the plugins, and starts it.
func startNode(ctx context.Context, natsURL, name string, store storage.Store, logger *slog.Logger) (_ *node, err error) {
	logErrors := nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		logger.Warn("NATS client error", "self_name", name, "err", err)
	})

	adapter, err := OpenBroker(natsURL, cluster, logErrors)
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("nats", name), adapter, nil)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil { // otherwise the node closes its transport
			links.Close()
		}
	}()
	seeds, err := OpenResolver(natsURL, cluster, logErrors)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			seeds.Close()
		}
	}()

	g, err := gossip.New(gossip.Config{
		ClusterID: cluster,
		Name:      name,
		Transport: links,
		Resolvers: []resolver.Resolver{seeds},
		Store:     store,
		KeepInfos: []string{"greeting:"},
		Logger:    logger,
	})
	if err != nil {
		return nil, err
	}
	withdraw, err := seeds.Register(ctx, links.Addr())
	if err != nil {
		return nil, err
	}

	stopNode := g.Start(context.WithoutCancel(ctx))
	stop := func() error {
		defer seeds.Close()
		if err := withdraw(); err != nil {
			logger.Warn("the address remains until it expires", "self_name", name, "err", err)
		}
		return stopNode() // a service would first call g.Shutdown, to finish its calls and leave the cluster
	}
	return &node{Gossip: g, name: name, stop: stop}, nil
}

// run runs the demonstration. An empty URL selects the embedded broker or temporary files.
func run(ctx context.Context, out io.Writer, logger *slog.Logger, natsURL, redisURL string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	servers, err := openServers(ctx, out, natsURL, redisURL)
	if err != nil {
		return err
	}
	defer servers.close()

	var nodes []*node
	defer func() {
		for _, n := range slices.Backward(nodes) {
			err = errors.Join(err, n.stop())
		}
	}()
	for _, name := range []string{"a", "b", "c"} {
		store, err := servers.openStore(name)
		if err != nil {
			return err
		}
		n, err := startNode(ctx, servers.natsURL, name, store, logger)
		if err != nil {
			return fmt.Errorf("start node %s with the broker at %s: %w", name, servers.natsHost, err)
		}
		nodes = append(nodes, n)
	}

	// The time tells this run's greetings from those that an earlier run has left in Redis.
	greeting := "hello at " + time.Now().Format("15:04:05.000")
	if err := greet(ctx, out, nodes, greeting); err != nil {
		return err
	}
	if err := agree(ctx, out, nodes, greeting); err != nil {
		return err
	}
	if servers.broker == nil {
		fmt.Fprintln(out, "The broker is not embedded, so it is not restarted.")
		return nil
	}

	servers.broker.stop()
	fmt.Fprintln(out, "Stopped the broker.")
	greeting = "hello again"
	if err := greet(ctx, out, nodes, greeting); err != nil {
		return err
	}
	show(out, nodes)
	if err := servers.broker.start(); err != nil {
		return err
	}
	fmt.Fprintln(out, "Restarted the broker.")
	return agree(ctx, out, nodes, greeting)
}

// greet lets each node write an entry, and waits until the node has stored it.
func greet(ctx context.Context, out io.Writer, nodes []*node, greeting string) error {
	for _, n := range nodes {
		if err := n.Put(ctx, "greeting:"+n.name, []byte(greeting), &gossip.WriteOptions{Stored: true}); err != nil {
			return fmt.Errorf("write on node %s: %w", n.name, err)
		}
	}
	fmt.Fprintf(out, "Each node has written and stored %q.\n", greeting)
	return nil
}

// agree waits until each node has the greeting of every node.
func agree(ctx context.Context, out io.Writer, nodes []*node, greeting string) error {
	start := time.Now()
	isCurrent := func(info gossip.Info) bool { return string(info.Value) == greeting }
	for _, reader := range nodes {
		for _, writer := range nodes {
			if _, err := reader.WaitFor(ctx, "greeting:"+writer.name, isCurrent); err != nil {
				return fmt.Errorf("wait on node %s for the greeting of node %s: %w", reader.name, writer.name, err)
			}
		}
	}
	show(out, nodes)
	fmt.Fprintf(out, "The nodes agree after %v.\n", time.Since(start).Round(time.Millisecond))
	return nil
}

// show prints the entries that each node holds.
func show(out io.Writer, nodes []*node) {
	for _, n := range nodes {
		fmt.Fprintf(out, "  node %s has", n.name)
		for key, info := range n.Infos("greeting:") {
			fmt.Fprintf(out, " %s=%q", key, info.Value)
		}
		fmt.Fprintln(out)
	}
}
