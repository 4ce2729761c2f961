package gossip_test

import (
	"context"
	"errors"
	"expvar"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// A readiness probe reports ready once the node holds the cluster's data.
func Example_readiness() {
	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	http.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := g.CheckReady(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	stop := g.Start(context.Background())
	fmt.Println(g.WaitReady(context.Background()))
	resp := httptest.NewRecorder()
	http.DefaultServeMux.ServeHTTP(resp, httptest.NewRequest(http.MethodGet, "/ready", nil))
	fmt.Println(resp.Code, stop())
	// Output:
	// <nil>
	// 200 <nil>
}

// An Observer reports events that need an operator's attention.
func Example_observer() {
	refused := expvar.NewInt("gossip_refused")
	observer := &gossip.Observer{
		Refused: func(err *gossip.RefusedError) {
			refused.Add(1)
			if errors.Is(err, gossip.ErrOtherCluster) {
				slog.Error("peer belongs to another cluster", "err", err)
			}
		},
		InfoRefused: func(key string, err error) { slog.Error("entry refused", "key", key, "err", err) },
	}
	t := gossiptest.NewNetwork(nil, nil).Listen("n1")
	g, err := gossip.New(gossip.Config{NodeID: 1, Transport: t, Logger: slog.Default(), Observer: observer})
	if err != nil {
		log.Fatal(err)
	}
	expvar.Publish("gossip", expvar.Func(func() any { return g.Stats() }))
	fmt.Println(g.CheckReady())
	// Output: gossip: not ready: it is starting
}

// A program waits until the node has the cluster's entries before it relies on reads.
func ExampleGossip_WaitReady() {
	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	stop := g.Start(context.Background())
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := g.WaitReady(ctx); err != nil {
		log.Fatal(errors.Join(err, stop())) // The error gives a refusal, or what the node was waiting for.
	}
	fmt.Println(g.CheckReady())
	fmt.Println(stop())
	// Output:
	// <nil>
	// <nil>
}
