package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

// The pages in docs quote code from this file. Package doccheck verifies that they match.

// exampleNode returns a node on the in-memory network net. The node is not running yet.
func exampleNode(net *gossiptest.Network, id gossip.NodeID) *gossip.Gossip {
	g, err := gossip.New(gossip.Config{
		ClusterID: "example",
		NodeID:    id,
		Transport: net.Listen(""),
		Resolvers: []resolver.Resolver{net.Resolver()},
	})
	if err != nil {
		log.Fatal(err)
	}
	return g
}

// A write is visible immediately on the local node, and shortly afterward on the others.
func Example_infos() {
	ctx := context.Background()
	g, stop := loneNode()
	defer stop()

	key := gossip.MakeKey("load", "1")
	if err := g.AddInfo(key, []byte("0.7"), time.Minute); err != nil {
		log.Fatal(err)
	}
	val, err := g.GetInfo(key)
	fmt.Printf("%s is %s, %v\n", key, val, err)

	for key, info := range g.Infos("load:") { // Entries are sorted by key.
		fmt.Printf("%s is %s: node %d, for %v\n", key, info.Value, info.NodeID, info.TTL)
	}

	if err := g.Delete(ctx, key, nil); err != nil {
		log.Fatal(err)
	}
	_, err = g.GetInfo(key)
	fmt.Println("gone:", errors.Is(err, gossip.ErrNotFound))
	// Output:
	// load:1 is 0.7, <nil>
	// load:1 is 0.7: node 1, for 1m0s
	// gone: true
}

// This example shows how to handle each error that AddInfo can return.
func Example_refusals() {
	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	report := func(key string, val []byte, ttl time.Duration) {
		err := g.AddInfo(key, val, ttl)
		switch {
		case err == nil: // The write is queued.
		case errors.Is(err, gossip.ErrTooLarge): // Store the value elsewhere and publish its location.
			fmt.Println(err)
		case errors.Is(err, gossip.ErrLimit): // Too many calls are queued. Retry later.
			fmt.Println("busy:", err)
		case errors.Is(err, gossip.ErrStopped): // The node has stopped or left the cluster.
			fmt.Println("stopped:", err)
		default: // ErrBadKey, ErrConfig and ErrNoNodeID indicate a bug in the program.
			fmt.Println(err)
		}
	}
	report("picture", make([]byte, 2<<20), 0)
	report("", nil, 0)
	report("load:1", nil, -time.Second)
	// Output:
	// add info "picture": gossip: too large: 2097152 bytes exceed Limits.Value (1048576)
	// add info "": gossip: bad key: empty
	// add info "load:1": gossip: bad configuration: negative ttl -1s
}

// The callback only signals that something has changed. The goroutine that receives the signal reads the current
// values.
func Example_callbacks() {
	net := gossiptest.NewNetwork(nil, nil)
	writer, g := exampleNode(net, 1), exampleNode(net, 2)
	stopWriter, stop := writer.Start(context.Background()), g.Start(context.Background())

	changed := make(chan struct{}, 1)
	unregister, err := g.RegisterCallback(gossip.MakePrefixPattern("flag"), func(string, []byte) {
		select {
		case changed <- struct{}{}:
		default: // A signal is already pending.
		}
	})
	if err != nil {
		log.Fatal(err)
	}

	if err := writer.AddInfo(gossip.MakeKey("flag", "dark-mode"), []byte("on"), 0); err != nil {
		log.Fatal(err)
	}
	<-changed
	for key, info := range g.Infos("flag:") {
		fmt.Printf("%s is %s\n", key, info.Value)
	}
	unregister()
	fmt.Println(stop(), stopWriter())
	// Output:
	// flag:dark-mode is on
	// <nil> <nil>
}

// A node publishes a descriptor, which any node can then read.
func Example_descriptors() {
	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	err := g.SetNodeDescriptor(&gossip.NodeDescriptor{
		Locality: &gossippb.Locality{Tiers: []*gossippb.Tier{{Key: "zone", Value: "eu-1"}}},
		Attrs:    &gossippb.Attributes{Attrs: []string{"ssd"}},
		Build:    "v1.4.2",
	})
	if err != nil {
		log.Fatal(err)
	}

	desc, err := g.GetNodeDescriptor(1)
	if err != nil {
		log.Fatal(err)
	}
	addr, err := g.GetNodeIDAddress(1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(desc.Build, desc.Attrs.Attrs, addr.Network(), addr)
	// Output: v1.4.2 [ssd] mem n1
}

// To remove a node from the cluster, delete its entries, call Leave, and then stop it.
func Example_leave() {
	net := gossiptest.NewNetwork(nil, nil)
	one, two := exampleNode(net, 1), exampleNode(net, 2)
	stopOne, stopTwo := one.Start(context.Background()), two.Start(context.Background())
	linked := make(chan struct{})
	_, err := one.RegisterCallback(gossip.MakePrefixPattern(gossip.KeyNodeIDPrefix), func(key string, _ []byte) {
		if key == gossip.MakeNodeIDKey(2) {
			close(linked)
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	<-linked

	leave := func(g *gossip.Gossip, stop func() error) error {
		key := gossip.MakeKey("load", strconv.FormatUint(uint64(g.GetNodeID()), 10))
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := g.Delete(ctx, key, nil); err != nil {
			return err
		}
		peers, err := g.Leave(ctx)
		fmt.Println("peers that confirmed:", peers)
		return errors.Join(err, stop())
	}
	fmt.Println(leave(two, stopTwo))
	// Sync makes the updates that node 1 has already received visible to reads.
	if err := one.Sync(context.Background()); err != nil {
		log.Fatal(err)
	}
	_, err = one.GetNodeDescriptor(2)
	fmt.Println("gone:", errors.Is(err, gossip.ErrNotFound))
	fmt.Println(stopOne())
	// Output:
	// peers that confirmed: 1
	// <nil>
	// gone: true
	// <nil>
}
