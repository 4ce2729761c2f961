package events_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func startNode() (g *gossip.Gossip, stop func() error) {
	tr := memnet.New(clock.System(), nil).Listen("a")
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: tr})
	if err != nil {
		log.Fatal(err)
	}
	return g, g.Start(context.Background())
}

// Remove a key from the caches of all nodes.
func Example() {
	ctx := context.Background()
	g, stop := startNode()
	defer stop()
	cache := map[string]string{"user:7": "Ada", "user:8": "Grace"}

	flush := events.NewTopic("flush", gossip.JSON[string](), nil)
	flushes, err := flush.Subscribe(ctx, events.For(g), nil) // on every node
	if err != nil {
		log.Fatal(err)
	}
	if err := flush.Publish(ctx, events.For(g), "user:7"); err != nil { // on any node
		log.Fatal(err)
	}
	for e := range flushes {
		if key, err := e.Value(); err == nil {
			delete(cache, key)
		} else {
			clear(cache) // some events were missed
		}
		break // a real program keeps reading
	}
	fmt.Println(cache)
	// Output: map[user:8:Grace]
}
