package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

// docs/durability.md quotes code from this file. Package doccheck verifies that they match.

// Entries under the prefixes in KeepInfos survive a restart of the whole cluster.
func Example_keepInfos() {
	serve := func(dir string, t transport.Transport, seeds ...resolver.Resolver) error {
		store, err := filestore.Open(dir)
		if err != nil {
			return err
		}
		defer store.Close()
		g, err := gossip.New(gossip.Config{
			ClusterID: "example", NodeID: 1, Transport: t, Resolvers: seeds,
			Store: store, KeepInfos: []string{"silence:", "config:"},
		})
		if err != nil {
			return errors.Join(err, t.Close())
		}
		stop := g.Start(context.Background())
		// Once the node is ready, it holds both its persisted entries and those of its peers.
		if err := g.WaitReady(context.Background()); err != nil {
			return errors.Join(err, stop())
		}
		if val, err := g.GetInfo("silence:disk"); err == nil {
			fmt.Printf("silenced by %s\n", val)
		} else if err := g.AddInfo("silence:disk", []byte("ann"), time.Hour); err != nil {
			return errors.Join(err, stop())
		}
		return stop()
	}

	dir, err := os.MkdirTemp("", "")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	for range 2 {
		net := gossiptest.NewNetwork(nil, nil)
		if err := serve(dir, net.Listen("n1"), net.Resolver()); err != nil {
			log.Fatal(err)
		}
	}
	// Output: silenced by ann
}

// An application loads its own data with the original versions, so that it cannot overwrite newer values.
func Example_versions() {
	type entry struct {
		value   []byte
		updated time.Time // The time of the last change serves as the version.
		ttl     time.Duration
	}
	load := func(ctx context.Context, g *gossip.Gossip, entries map[string]entry) error {
		return g.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
			for key, e := range entries {
				if !yield(key, gossip.Info{Value: e.value, Stamp: e.updated, TTL: e.ttl}) {
					return
				}
			}
		})
	}

	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	stop := g.Start(context.Background())
	if err := g.AddInfo("a", []byte("written now"), 0); err != nil {
		log.Fatal(err)
	}
	yesterday := time.Now().Add(-24 * time.Hour)
	if err := load(context.Background(), g, map[string]entry{
		"a": {value: []byte("written yesterday"), updated: yesterday},
		"b": {value: []byte("written yesterday"), updated: yesterday},
		"c": {value: []byte("expired"), updated: yesterday, ttl: time.Hour},
	}); err != nil {
		log.Fatal(err)
	}
	for _, key := range []string{"a", "b", "c"} {
		val, err := g.GetInfo(key)
		fmt.Printf("%s: %s %v\n", key, val, err)
	}
	if err := stop(); err != nil {
		log.Fatal(err)
	}
	// Output:
	// a: written now <nil>
	// b: written yesterday <nil>
	// c:  get info "c": gossip: not found
}

// A key has been given a version in the wrong time zone, and rejects correct versions until it is repaired.
func ExampleWriteOptions_repair() {
	net, ctx := gossiptest.NewNetwork(nil, nil), context.Background()
	node, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: 1, Transport: net.Listen("n1")})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Start(ctx)()
	put := func(color string, version time.Time) {
		err := node.Put(ctx, "config:color", []byte(color), &gossip.WriteOptions{Version: version})
		isBlocked := errors.Is(err, gossip.ErrOldVersion)
		if err != nil && !isBlocked {
			log.Fatal(err)
		}
		value, _ := node.GetInfo("config:color")
		fmt.Printf("%s, blocked: %t\n", value, isBlocked)
	}
	put("red", time.Now().Add(9*time.Hour))
	put("blue", time.Now())

	err = node.Put(ctx, "config:color", []byte("blue"), &gossip.WriteOptions{Version: time.Now(), Repair: true})
	if err != nil {
		log.Fatal(err)
	}
	put("green", time.Now())
	// Output:
	// red, blocked: false
	// red, blocked: true
	// green, blocked: false
}

// A default in the reader's code needs no write, so it cannot end the retention of a deletion.
func Example_defaultValue() {
	net := gossiptest.NewNetwork(nil, nil)
	node, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: 1, Transport: net.Listen("n1")})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Start(context.Background())()

	color, err := node.GetInfo("config:color")
	if errors.Is(err, gossip.ErrNotFound) {
		color, err = []byte("blue"), nil
	}
	fmt.Println(string(color), err)
	// Output: blue <nil>
}
