package quic_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/examples/quic"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Two nodes that share a key exchange an entry over QUIC.
func Example() {
	ctx := context.Background()
	keys, err := transport.NewKeyring([]byte(rand.Text()))
	if err != nil {
		log.Fatal(err)
	}
	start := func(id gossip.NodeID, seeds ...transport.Addr) (*gossip.Gossip, transport.Addr, func() error) {
		t, err := quic.Listen("127.0.0.1:0", keys.TLS(), nil)
		if err != nil {
			log.Fatal(err)
		}
		g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: id, Transport: t,
			Resolvers: []resolver.Resolver{resolver.Static(seeds...)}})
		if err != nil {
			log.Fatal(err)
		}
		return g, t.Addr(), g.Start(ctx)
	}
	first, addr, stop := start(1)
	defer stop()
	second, _, stop := start(2, addr)
	defer stop()

	if err := first.AddInfo("greeting", []byte("hello"), 0); err != nil {
		log.Fatal(err)
	}
	info, err := second.WaitFor(ctx, "greeting", nil)
	fmt.Println(string(info.Value), err)
	// Output: hello <nil>
}
