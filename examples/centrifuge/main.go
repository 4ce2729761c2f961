// Command centrifuge is a WebSocket chat whose servers share their messages and rooms without Redis. By default it starts
// three servers, and prints their URLs. To run one server per process, give each its addresses and those of some others:
//
//	centrifuge -http 127.0.0.1:8003 -listen 127.0.0.1:7947 127.0.0.1:7946
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"example.com/centrifuge/engine"
	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
)

func main() {
	addrs := flag.String("http", "127.0.0.1:8000,127.0.0.1:8001,127.0.0.1:8002", "HTTP `addresses`, separated by commas; each gets a server")
	listen := flag.String("listen", "127.0.0.1:7946", "gossip `address` of the first server; any others use free ports on loopback")
	flag.Parse()
	cfg := grapevine.Config{Cluster: "chat", Listen: *listen, Seeds: flag.Args()}
	if key := os.Getenv("CLUSTER_KEY"); key != "" { // required, except on loopback
		cfg.Keys = [][]byte{[]byte(key)}
	}
	if err := run(strings.Split(*addrs, ","), cfg); err != nil {
		log.Fatal(err)
	}
}

// run runs a server at each HTTP address, until the process is asked to stop or a server fails.
func run(addrs []string, cfg grapevine.Config) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	for _, addr := range addrs {
		s, startErr := start(ctx, addr, cfg)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, s.stop()) }()
		go func() { <-s.node.Done(); stop() }() // If the node fails, its Shutdown returns the reason.
		fmt.Printf("http://%s gossips on %s\n", s.http.Addr, s.node.Addr())

		cfg.Listen = "127.0.0.1:0"
		cfg.Seeds = append(cfg.Seeds, s.node.Addr())
	}
	<-ctx.Done()
	stop() // A second signal ends the process immediately.
	return nil
}

// A server is one instance of the chat.
type server struct {
	node *grapevine.Node
	cf   *centrifuge.Node
	http *http.Server
}

// start starts a server. It accepts clients only after its node has joined, so that they see who is already in a room.
func start(ctx context.Context, addr string, cfg grapevine.Config) (*server, error) {
	cf, err := newChat()
	if err != nil {
		return nil, err
	}
	cfg.Setup = func(node *grapevine.Node) error { return engine.Attach(cf, node) }
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}

	s := &server{node: node, cf: cf, http: &http.Server{Handler: routes(cf), ReadHeaderTimeout: 10 * time.Second}}
	if err := cf.Run(); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, errors.Join(err, s.stop())
	}
	s.http.Addr = listener.Addr().String()
	go s.http.Serve(listener)
	return s, nil
}

// stop refuses new clients, tells the others to reconnect, and then leaves the cluster. Each step has its own deadline,
// so that slow clients cannot take the time that the node needs to hand over its last messages.
func (s *server) stop() error {
	within := func(step func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		return step(ctx)
	}
	return errors.Join(s.http.Close(), within(s.cf.Shutdown), within(s.node.Shutdown))
}
