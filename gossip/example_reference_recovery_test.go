package gossip_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// Pages in docs quote code from this file. Package doccheck verifies that they match.

// checkStore returns nil if the node is ready and its store accepts writes.
func checkStore(ctx context.Context, node *grapevine.Node) error {
	if err := node.CheckReady(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	opts := &gossip.WriteOptions{Stored: true, TTL: time.Minute}
	if err := node.Put(ctx, "config:store-check", nil, opts); err != nil { // Config.Persist, if set, must cover the key.
		return err
	}
	return node.Status().StoreError
}

// After a recovery, an operator checks the node's store, and lists the entries that one node has written.
func Example_checkStore() {
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{
		Cluster: "demo", Name: "web-1", Listen: "127.0.0.1:0", Dir: dir, Persist: []string{"config:"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	fmt.Println(checkStore(ctx, node))

	copyID := gossip.MakeNodeID("web-1")
	for key, info := range node.Infos("") {
		if info.NodeID == copyID {
			log.Printf("%s, written at %v", key, info.Stamp)
		}
	}
	// Output: <nil>
}

// A node that has a name and a directory rejoins its cluster after a restart, even if its seeds are down.
func Example_restart() {
	cfg := grapevine.Config{Cluster: "demo"}
	cfg.Name = "web-1"
	cfg.Dir = "data/web-1"
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
}

// All nodes have the same seeds, such as one DNS name that lists them all.
func Example_seeds() {
	cfg := grapevine.Config{Cluster: "demo"}
	cfg.Seeds = []string{"db-gossip:7946"}
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
}
