// Command service is a server that can be deployed without losing anything. It passes each job that it is sent to a
// random member, which counts the job and announces it to all. Run it in two terminals, and send it jobs:
//
//	go run ./examples/service -listen 127.0.0.1:7946 -http 127.0.0.1:8080 127.0.0.1:7946
//	go run ./examples/service -listen 127.0.0.1:7947 -http 127.0.0.1:8081 127.0.0.1:7946
//	curl -X POST 127.0.0.1:8080/jobs/hello
//
// The function run has all the code for starting, readiness and shutdown. kubernetes.yaml has the matching settings.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
)

func main() {
	slog.SetDefault(slog.New(slog.NewJSONHandler(os.Stdout, nil)))
	cfg := grapevine.Config{Cluster: "jobs", Logger: slog.Default()}
	flag.StringVar(&cfg.Name, "name", "", "unique `name` of the node (default: its address)")
	flag.StringVar(&cfg.Listen, "listen", ":7946", "`address` for other nodes")
	web := flag.String("http", ":8080", "`address` for HTTP")
	flag.Parse()
	cfg.Seeds = flag.Args()

	listener, err := net.Listen("tcp", *web)
	if err == nil {
		slog.Info("listening for HTTP", "addr", listener.Addr().String())
		err = run(cfg, listener)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "service:", err)
		os.Exit(1)
	}
}

// run serves HTTP on listener from the moment that the node is ready, until the process is asked to stop.
func run(cfg grapevine.Config, listener net.Listener) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	cfg.WaitReady, cfg.Setup = true, register // register adds the handlers before others can call the node.
	node, err := grapevine.Start(ctx, cfg)    // Start returns once the node has the cluster's data.
	if err != nil {
		return err
	}
	http.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.CheckReady(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	var server http.Server
	go server.Serve(listener)
	go func() { <-node.Done(); stop() }() // If the node fails, Shutdown returns the reason.
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return errors.Join(server.Shutdown(ctx), node.Shutdown(ctx))
}
