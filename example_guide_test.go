package grapevine_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// The pages in docs/guide quote code from this file. Package doccheck verifies that they match.

// A write is visible immediately on the local node, and shortly afterward on the others.
func Example_entries() {
	run := func(ctx context.Context, listen string, seeds []string) error {
		node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: listen, Seeds: seeds})
		if err != nil {
			return err
		}
		defer node.Close()

		if err := node.Put(ctx, "load:1", []byte("0.7"), &gossip.WriteOptions{TTL: time.Minute}); err != nil {
			return err
		}
		val, err := node.GetInfo("load:1")
		fmt.Printf("load:1 is %s, %v\n", val, err)

		for key, info := range node.Infos("load:") { // Entries are sorted by key.
			fmt.Printf("%s is %s, for %v\n", key, info.Value, info.TTL)
		}
		return nil
	}
	if err := run(context.Background(), "127.0.0.1:0", nil); err != nil {
		log.Fatal(err)
	}
	// Output:
	// load:1 is 0.7, <nil>
	// load:1 is 0.7, for 1m0s
}

// An entry under a persisted prefix survives a restart of the only node.
func Example_persistedEntries() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "grapevine")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	run := func(listen string, seeds []string) error {
		node, err := grapevine.Start(ctx, grapevine.Config{
			Cluster: "demo", Listen: listen, Seeds: seeds,
			Dir: dir, Persist: []string{"silence:", "config:"},
		})
		if err != nil {
			return err
		}
		defer node.Close()
		_, err = node.GetInfo("config:mode")
		fmt.Println("found:", err == nil)
		return node.Put(ctx, "config:mode", []byte("fast"), &gossip.WriteOptions{Stored: true})
	}
	for range 2 {
		if err := run("127.0.0.1:0", nil); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// found: false
	// found: true
}

// Each member of the list carries its node's metadata.
func Example_memberMetadata() {
	cfg := grapevine.Config{Cluster: "demo", Name: "web-1", Listen: "127.0.0.1:0", Meta: []byte("eu-1")}
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	for _, m := range node.Members() {
		fmt.Printf("%s is in zone %s\n", m.Name, m.Meta())
	}
	// Output: web-1 is in zone eu-1
}
