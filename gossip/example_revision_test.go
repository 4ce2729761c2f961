package gossip_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
)

// Behind a load balancer, a client writes on one node and reads on another. It carries the revision in a header.
func ExampleGossip_WaitRevision() {
	network := memnet.New(clock.System(), nil)
	start := func(name string) (node *gossip.Gossip, stop func() error) {
		node, err := gossip.New(gossip.Config{ClusterID: "demo", Name: name, Transport: network.Listen(name),
			Resolvers: []resolver.Resolver{network.Resolver()}})
		if err != nil {
			log.Fatal(err)
		}
		return node, node.Start(context.Background())
	}
	a, stop := start("a")
	defer stop()
	b, stop := start("b")
	defer stop()

	write := func(ctx context.Context, node *gossip.Gossip, w http.ResponseWriter, key string, value []byte) error {
		if err := node.Put(ctx, key, value, nil); err != nil {
			return err
		}
		revision, err := node.Revision(ctx, key) // After Put or Delete. The client sends the header back.
		if err != nil {
			return err
		}
		w.Header().Set("Revision", revision)
		return nil
	}
	read := func(ctx context.Context, node *gossip.Gossip, r *http.Request, key string) ([]byte, error) {
		if revision := r.Header.Get("Revision"); revision != "" { // On any node. Give ctx a deadline.
			if err := node.WaitRevision(ctx, key, revision); err != nil {
				return nil, err // Respond with 400 for gossip.ErrConfig, and otherwise with 503.
			}
		}
		return node.GetInfo(key)
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	response, request := httptest.NewRecorder(), httptest.NewRequest("GET", "/silences/7", nil)
	if err := write(ctx, a, response, "silence:7", []byte("disk full")); err != nil {
		log.Fatal(err)
	}
	request.Header.Set("Revision", response.Header().Get("Revision"))
	value, err := read(ctx, b, request, "silence:7")
	fmt.Println(string(value), err)
	// Output: disk full <nil>
}
