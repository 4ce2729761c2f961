package streamtransport_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// This example connects two nodes over TCP.
func ExampleListen() {
	one, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		log.Fatal(err)
	}
	two, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		log.Fatal(err)
	}
	heard := make(chan string, 1)
	for i, t := range []*streamtransport.Transport{one, two} {
		g, err := gossip.New(gossip.Config{
			ClusterID: "example",
			NodeID:    gossip.NodeID(i + 1),
			Transport: t, // the node closes the transport when it stops
			Resolvers: []resolver.Resolver{resolver.Static(one.Addr())},
		})
		if err != nil {
			log.Fatal(err)
		}
		if i == 0 {
			_, err = g.RegisterCallback("greeting", func(_ string, value []byte) { heard <- string(value) })
		} else {
			err = g.AddInfo("greeting", []byte("hello from node 2"), 0)
		}
		if err != nil {
			log.Fatal(err)
		}
		stop := g.Start(context.Background())
		defer func() {
			if err := stop(); err != nil {
				log.Fatal(err)
			}
		}()
	}
	fmt.Println(<-heard)
	// Output: hello from node 2
}
