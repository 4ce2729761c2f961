package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// The pages in docs quote code from this file. Package doccheck verifies that they match.

// A node from grapevine.Start writes typed and ephemeral entries, and refuses a write that exceeds a limit.
func Example_startedNode() {
	ctx, cfg := context.Background(), grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"}
	cfg.Configure = func(c *gossip.Config) { c.Limits.Bytes = 50 << 20 }
	limitBytes := cfg.Configure
	cfg.Configure = func(c *gossip.Config) { limitBytes(c); c.Limits.WriterBytes = 10_000 }
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	load := gossip.NewKey("load", gossip.JSON[float64](), &gossip.KeyOptions{TTL: time.Minute})
	if err := load.For("1").Put(ctx, node, 0.7, nil); err != nil { // This writes the key "load:1".
		log.Fatal(err)
	}
	for id, info := range load.ReadFamily(node) {
		if info.Err != nil { // The value could not be decoded.
			log.Print(info.Err)
			continue
		}
		fmt.Printf("load of %s is %v\n", id, info.Value)
	}

	err = node.Put(ctx, "worker:a", []byte("idle"), &gossip.WriteOptions{Ephemeral: true})
	fmt.Println(err)

	report := make([]byte, 20_000)
	err = node.Put(ctx, "report:7", report, nil)
	if limit, ok := errors.AsType[*gossip.LimitError](err); ok {
		fmt.Printf("%s is %d, and the write needs %d\n", limit.Limit, limit.Max, limit.Need)
	}
	// Output:
	// load of 1 is 0.7
	// <nil>
	// Limits.WriterBytes is 10000, and the write needs 20208
}

// A node publishes its load, and sends only the changes.
func Example_skipUnchanged() {
	ctx := context.Background()
	node, stop := loneNode()
	defer stop()
	load := gossip.NewKey("load", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Minute, SkipUnchanged: true})
	for _, percent := range []int{70, 70, 70, 80} { // Only the first and the last are sent.
		if err := load.For("a").Put(ctx, node, percent, nil); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(load.For("a").Read(node))
	// Output: 80 <nil>
}

// Adverts that wait longer share more frames with other data, which suits slow or metered links.
func Example_slowLinks() {
	cfg := grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"}
	cfg.Configure = func(c *gossip.Config) { c.Timers.Advert = 200 * time.Millisecond }
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	fmt.Println(len(node.Members()), "member")
	// Output: 1 member
}

// A shorter ping interval detects failures sooner.
func Example_fastDetection() {
	cfg := grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"}
	cfg.Configure = func(c *gossip.Config) { c.Timers.Ping = 500 * time.Millisecond }
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	fmt.Println(len(node.Members()), "member")
	// Output: 1 member
}
