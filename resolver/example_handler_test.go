package resolver_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// In this example, a node serves its own address and those of its peers over HTTP, so that new nodes can find the
// cluster.
func ExampleHandler() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	start := func(id gossip.NodeID, seeds ...resolver.Resolver) (*gossip.Gossip, transport.Transport, func() error) {
		t, err := streamtransport.Listen("127.0.0.1:0", nil)
		if err != nil {
			log.Fatal(err)
		}
		g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: id, Transport: t, Resolvers: seeds})
		if err != nil {
			log.Fatal(err)
		}
		return g, t, g.Start(ctx)
	}
	first, t, stop := start(1)
	defer stop()

	peers := resolver.Func(func(context.Context) ([]transport.Addr, error) {
		addrs := []transport.Addr{t.Addr()}
		for _, l := range first.Status().Links {
			addrs = append(addrs, l.Peer.Addr)
		}
		return addrs, nil
	})
	mux := http.NewServeMux()
	mux.Handle("/peers", resolver.Handler(peers))
	server := httptest.NewServer(mux) // in production, serve this behind a load balancer
	defer server.Close()

	seed, err := resolver.Parse("http-lb=" + server.URL + "/peers")
	if err != nil {
		log.Fatal(err)
	}
	second, _, stop := start(2, seed)
	defer stop()
	_, err = second.WaitFor(ctx, gossip.MakeNodeIDKey(1), nil)
	fmt.Println("node 2 knows node 1:", err == nil)
	// Output: node 2 knows node 1: true
}
