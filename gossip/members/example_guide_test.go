package members_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// This example receives the events of all members in a loop.
func Example_follow() {
	follow := func(ctx context.Context, g *gossip.Gossip, tell func(members.Event)) error {
		view, err := members.New(g, nil)
		if err != nil {
			return err
		}
		stop, err := view.Start(ctx)
		if err != nil {
			return err
		}
		defer stop()
		for e := range view.Watch(ctx) {
			tell(e) // "node 3 failed"
		}
		return nil
	}

	g, err := gossip.New(gossip.Config{NodeID: 1, Transport: memnet.New(nil, nil).Listen("n1")})
	if err != nil {
		log.Fatal(err)
	}
	stop := g.Start(context.Background())
	ctx, cancel := context.WithCancel(context.Background())
	err = follow(ctx, g, func(e members.Event) {
		fmt.Println(e)
		cancel()
	})
	fmt.Println(err, stop())
	// Output:
	// node 1 joined
	// <nil> <nil>
}

// This example attaches metadata to a node and reads it from membership events.
func Example_meta() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	g, err := gossip.New(gossip.Config{NodeID: 1, Transport: memnet.New(nil, nil).Listen("n1")})
	if err != nil {
		log.Fatal(err)
	}
	view, err := members.New(g, nil)
	if err != nil {
		log.Fatal(err)
	}
	events := view.Watch(ctx)
	go view.Run(ctx)
	meta := []byte("\xffbytes")
	metaOf := func(m members.Member) ([]byte, error) {
		attrs := m.Descriptor().GetAttrs().GetAttrs()
		if len(attrs) == 0 {
			return nil, nil
		}
		return base64.StdEncoding.DecodeString(attrs[0])
	}

	err = g.SetNodeDescriptor(&gossip.NodeDescriptor{
		Attrs: &gossippb.Attributes{Attrs: []string{base64.StdEncoding.EncodeToString(meta)}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(ctx)()
	for e := range events {
		meta, err := metaOf(e.Member)
		fmt.Printf("%v: %q, %v\n", e, meta, err)
		cancel()
	}
	// Output: node 1 joined: "\xffbytes", <nil>
}

// This example finds the owners of a key among the members of a running node.
func Example_owners() {
	cfg := grapevine.Config{Cluster: "shop", Name: "web-1", Transport: memnet.New(nil, nil).Listen("")}
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	for _, m := range members.Owners(node.Members(), "user:7", 2, nil) { // the owner, and then one fallback
		fmt.Println(m.Name)
	}
	// Output: web-1
}
