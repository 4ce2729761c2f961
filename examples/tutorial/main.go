// The greeter is an HTTP service with discovery, a feature flag and a counter.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
)

var backends = gossip.NewKey("backend", gossip.JSON[string](), &gossip.KeyOptions{Ephemeral: true})
var shout = gossip.NewKey("flag:shout", gossip.JSON[bool](), nil)

type service struct {
	*grapevine.Node
	hits *counter.Counter
}

func start(ctx context.Context, cfg grapevine.Config, url string) (*service, error) {
	cfg.Cluster, cfg.Persist = "greeter", []string{"flag:", "hits:"}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	hits, err := counter.New(node.Gossip, "hits")
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	if err := backends.For(cfg.Name).Put(ctx, node, url, nil); err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return &service{node, hits}, nil
}

func (s *service) greet() string {
	s.hits.Add(1)
	if on, _ := shout.Read(s); on { // A flag that is not set is off.
		return "HELLO!"
	}
	return "hello"
}

func (s *service) status() string {
	var urls []string
	for _, b := range backends.ReadFamily(s) {
		urls = append(urls, b.Value)
	}
	on, _ := shout.Read(s)
	return fmt.Sprintf("hits=%d shout=%t backends=%v", s.hits.Value(), on, urls)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	name, web := os.Getenv("NAME"), os.Getenv("HTTP")
	cfg := grapevine.Config{Name: name, Dir: "data/" + name, Listen: os.Getenv("LISTEN"), Seeds: os.Args[1:]}
	if key := os.Getenv("CLUSTER_KEY"); key != "" { // required, except on loopback
		cfg.Keys = [][]byte{[]byte(key)}
	}
	s, err := start(ctx, cfg, "http://"+web)
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("GET /greet", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, s.greet()) })
	http.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, s.status()) })
	http.HandleFunc("PUT /shout/{state}", func(w http.ResponseWriter, r *http.Request) {
		if err := shout.Put(r.Context(), s, r.PathValue("state") == "on", nil); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	l, err := net.Listen("tcp", web) // The port opens only now that the node has the cluster's data.
	if err != nil {
		log.Fatal(errors.Join(err, s.Close()))
	}
	var server http.Server
	go server.Serve(l)
	go func() { <-s.Done(); stop() }() // If the node fails, Shutdown returns the reason.
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	time.AfterFunc(15*time.Second, func() { server.Close() }) // A stalled request leaves the node 5 s.
	if err := errors.Join(server.Shutdown(ctx), s.Shutdown(ctx)); err != nil {
		log.Fatal(err)
	}
}
