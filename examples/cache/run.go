package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
)

// run serves HTTP on listener until the process is asked to stop. It follows the recipe in docs/lifecycle.md,
// but has no private port, because a node that always bootstraps needs no operator.
func (c *cache) run(cfg grapevine.Config, listener net.Listener) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if key := os.Getenv("CLUSTER_KEY"); key != "" { // required, except on loopback
		cfg.Keys = [][]byte{[]byte(key)}
	}
	var server http.Server
	cfg.Setup = func(node *grapevine.Node) error {
		if err := errors.Join(c.join(node), node.Bootstrap()); err != nil { // A cache need not wait for seeds that are down.
			return err
		}
		server.Handler = c.routes(node)
		go server.Serve(listener)
		return nil
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return err
	}
	go func() { <-node.Done(); stop() }() // If the node fails, Shutdown returns the reason.
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	time.AfterFunc(15*time.Second, func() { server.Close() }) // A stalled request leaves the node 5 s.
	return errors.Join(server.Shutdown(ctx), node.Shutdown(ctx))
}

// whenReady answers 503 unless the node is ready. Some load balancers send requests to all servers if none is ready.
func whenReady(node *grapevine.Node, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if node.CheckReady() != nil {
			http.Error(w, "not ready", http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}
