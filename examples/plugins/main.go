// Command plugins starts three nodes that communicate through a message broker, and shows that they agree.
//
//	go run . mqtt://127.0.0.1:1883
//	go run . redis://127.0.0.1:6379
//	go run . postgres://user:password@127.0.0.1:5432/database
//
// The schemes mqtts and rediss use TLS. A URL may list several hosts, separated by commas. For PostgreSQL's Unix socket,
// use postgres:///database?host=/var/run/postgresql.
//
// With PostgreSQL, the nodes also persist their entries in the database. Every other file of this directory, apart from
// the tests, is a plugin that can be copied alone.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

const cluster = "demo"

func main() {
	verbose := flag.Bool("v", false, "print the logs of the nodes")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: plugins [-v] URL\n\nThe URL names a broker, and begins with mqtt://, mqtts://, redis://, rediss:// or postgres://.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() != 1 {
		flag.Usage()
		os.Exit(2)
	}
	logger := slog.Default()
	if !*verbose {
		logger = slog.New(slog.DiscardHandler)
		logging.Disable() // of the Redis client
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Stdout, logger, flag.Arg(0))
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "plugins:", err)
		os.Exit(1)
	}
}

// run runs the demonstration.
func run(ctx context.Context, out io.Writer, logger *slog.Logger, rawURL string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	b, err := parseBackend(rawURL, cluster)
	if err != nil {
		return err
	}
	var pool *pgxpool.Pool
	if b.database != nil {
		if pool, err = pgxpool.NewWithConfig(ctx, b.database); err != nil {
			return err
		}
		defer pool.Close() // after the nodes have stopped
	}
	keys, err := transport.NewKeyring([]byte(rand.Text())) // a service would give all of its nodes the same secret
	if err != nil {
		return err
	}

	var nodes []node
	defer func() {
		for _, n := range slices.Backward(nodes) {
			err = errors.Join(err, n.Close()) // a service would call Shutdown, which first lets its calls finish
		}
	}()
	for _, name := range []string{"a", "b", "c"} {
		n, err := startNode(ctx, name, b.broker, keys, pool, logger)
		if err != nil {
			return fmt.Errorf("start node %s with %s: %w", name, b.description, err)
		}
		nodes = append(nodes, n)
	}
	fmt.Fprintf(out, "Started three nodes with %s.\n", b.description)

	// The time tells this run's greetings from those that an earlier run has left in the database.
	greeting := "hello at " + time.Now().Format("15:04:05.000")
	if err := greet(ctx, nodes, greeting, &gossip.WriteOptions{Stored: pool != nil}); err != nil {
		return err
	}
	if pool != nil {
		fmt.Fprintf(out, "Each node has written and stored %q.\n", greeting)
	} else {
		fmt.Fprintf(out, "Each node has written %q.\n", greeting)
	}
	if err := agree(ctx, nodes, greeting); err != nil {
		return err
	}
	show(out, nodes)
	fmt.Fprintln(out, "The nodes agree.")
	return nil
}

// A node is a running member of the cluster.
type node struct {
	*grapevine.Node
	name string
}

// startNode starts a node that encrypts its traffic with keys, so that the broker cannot read it. If pool is nil, the node
// persists nothing.
func startNode(ctx context.Context, name string, broker msgtransport.Broker, keys *transport.Keyring, pool *pgxpool.Pool,
	logger *slog.Logger) (node, error) {
	var store storage.Store
	var persist []string
	if pool != nil {
		s, err := OpenPostgresStore(ctx, pool, cluster+"/"+name)
		if err != nil {
			return node{}, err
		}
		store, persist = s, []string{"greeting:"}
	}

	links, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", name), broker, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return node{}, err
	}
	n, err := grapevine.Start(ctx, grapevine.Config{
		Cluster:   cluster,
		Name:      name,
		Transport: links, // the node closes it, even if Start fails
		Seeds:     []string{"broker:a"},
		Store:     store,
		Persist:   persist,
		Logger:    logger,
	})
	return node{Node: n, name: name}, err
}

// greet lets each node write an entry.
func greet(ctx context.Context, nodes []node, greeting string, opts *gossip.WriteOptions) error {
	for _, n := range nodes {
		if err := n.Put(ctx, "greeting:"+n.name, []byte(greeting), opts); err != nil {
			return fmt.Errorf("write on node %s: %w", n.name, err)
		}
	}
	return nil
}

// agree waits until each node has the greeting of every node.
func agree(ctx context.Context, nodes []node, greeting string) error {
	isCurrent := func(info gossip.Info) bool { return string(info.Value) == greeting }
	for _, reader := range nodes {
		for _, writer := range nodes {
			if _, err := reader.WaitFor(ctx, "greeting:"+writer.name, isCurrent); err != nil {
				return fmt.Errorf("wait on node %s for the greeting of node %s: %w", reader.name, writer.name, err)
			}
		}
	}
	return nil
}

// show prints the entries that each node holds.
func show(out io.Writer, nodes []node) {
	for _, n := range nodes {
		fmt.Fprintf(out, "  node %s has", n.name)
		for key, info := range n.Infos("greeting:") {
			fmt.Fprintf(out, " %s=%q", key, info.Value)
		}
		fmt.Fprintln(out)
	}
}

// A backend is the server that a URL names.
type backend struct {
	description string // contains no password
	broker      msgtransport.Broker
	database    *pgxpool.Config // nil unless the server is PostgreSQL
}

var errInvalidURL = errors.New("invalid URL: want SCHEME://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]...], with special characters percent-encoded")

// parseBackend does not connect to the server. It returns none of the parsers' errors, because they can quote the password.
func parseBackend(rawURL, cluster string) (backend, error) {
	scheme, rest, ok := strings.Cut(rawURL, "://")
	if !ok {
		return backend{}, errInvalidURL
	}
	var user string // with the password and the '@'
	if i := strings.LastIndex(rest, "@"); i >= 0 {
		user, rest = rest[:i+1], rest[i+1:]
	}
	// Each of these characters ends a password early for some parser, which then takes its parts for a host, a port or a path.
	isPostgres := scheme == "postgres" || scheme == "postgresql"
	if strings.ContainsAny(user, "/?#") || isPostgres && strings.Count(user, "@") > 1 {
		return backend{}, errInvalidURL
	}
	hosts, tail := rest, ""
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		hosts, tail = rest[:i], rest[i:]
	}

	if isPostgres {
		_, query, _ := strings.Cut(tail, "?")
		parameters, _ := url.ParseQuery(query)
		isNameless := func(host string) bool { return host == "" || host[0] == ':' }
		if slices.ContainsFunc(strings.Split(hosts, ","), isNameless) && parameters.Get("host") == "" {
			return backend{}, errInvalidURL // the client would choose a server on this machine
		}
		return parsePostgres(rawURL, cluster)
	}
	port, ok := map[string]string{"mqtt": "1883", "mqtts": "8883", "redis": "6379", "rediss": "6379"}[scheme]
	if !ok {
		return backend{}, errors.New("unknown scheme: the URL must begin with mqtt://, mqtts://, redis://, rediss:// or postgres://")
	}
	var addrs, urls []string // for each host, because these clients take only one in a URL
	for host := range strings.SplitSeq(hosts, ",") {
		u, err := url.Parse(scheme + "://" + user + host + tail)
		if err != nil || u.Hostname() == "" {
			return backend{}, errInvalidURL
		}
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
		addrs, urls = append(addrs, u.Host), append(urls, u.String())
	}

	if scheme == "mqtt" || scheme == "mqtts" {
		opts := mqtt.NewClientOptions()
		for _, u := range urls {
			opts.AddBroker(u)
		}
		return backend{description: "the MQTT broker at " + strings.Join(addrs, ","), broker: MQTT(opts, cluster)}, nil
	}
	opts, err := redis.ParseURL(urls[0])
	if err != nil {
		return backend{}, errors.New("invalid Redis URL: check its database number and its parameters")
	}
	return backend{description: "Redis at " + strings.Join(addrs, ","), broker: Redis(opts, cluster, addrs[1:]...)}, nil
}

// parsePostgres leaves the hosts to the client, which knows lists and sockets.
func parsePostgres(rawURL, cluster string) (backend, error) {
	config, err := pgxpool.ParseConfig(rawURL)
	if err != nil {
		return backend{}, errors.New("invalid PostgreSQL URL: check its port, its parameters and the files that they name")
	}
	c := config.ConnConfig
	var addrs []string
	for _, host := range append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port}}, c.Fallbacks...) {
		_, addr := pgconn.NetworkAddress(host.Host, host.Port)
		addrs = append(addrs, addr)
	}
	addrs = slices.Compact(addrs) // the client may try a host with and without TLS
	broker := Postgres(c, cluster)

	// With these settings, the stores' pool finds the primary among several hosts without the help of the stores.
	if len(addrs) > 1 {
		c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 3*time.Second)
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	return backend{description: "PostgreSQL at " + strings.Join(addrs, ","), broker: broker, database: config}, nil
}
