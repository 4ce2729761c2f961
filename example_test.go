package grapevine_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

// One node writes a key and another reads it. The example uses an in-memory network, where a real server would call
// grpctransport.Listen.
func Example() {
	ctx := context.Background()
	net := gossiptest.NewNetwork(nil, nil)
	node := func(id gossip.NodeID, address string) *gossip.Gossip {
		g, err := gossip.New(gossip.Config{
			ClusterID: "example",
			NodeID:    id,
			Transport: net.Listen(address),
			Resolvers: []resolver.Resolver{net.Resolver()},
		})
		if err != nil {
			log.Fatal(err)
		}
		return g
	}
	one, two := node(1, "one"), node(2, "two")
	stopOne, stopTwo := one.Start(ctx), two.Start(ctx)

	if err := one.AddInfo("feature/search", []byte("on"), time.Hour); err != nil {
		log.Fatal(err)
	}
	info, err := two.WaitFor(ctx, "feature/search", nil)
	fmt.Printf("%s %v\n", info.Value, err)
	fmt.Println(stopOne(), stopTwo())
	// Output:
	// on <nil>
	// <nil> <nil>
}
