package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// The pages limits.md, logs.md and from-others.md in docs quote code from this file. Package doccheck
// verifies that they match.

// A node logs to standard error, and refuses a write that would exceed Limits.Bytes.
func Example_limitReached() {
	ctx, cfg := context.Background(), grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"}
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	cfg.Configure = func(c *gossip.Config) { c.Limits.Bytes = 500_000 }
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	report := make([]byte, 600_000)
	switch err := node.Put(ctx, "report:7", report, nil); {
	case errors.Is(err, gossip.ErrLimit):
		fmt.Println("the report does not fit") // Nothing was written. Delete entries, or raise the limit.
	case err != nil:
		log.Fatal(err)
	}
	// Output: the report does not fit
}

// A node writes a key, and reads it back.
func Example_putAndGet() {
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	if err := node.Put(ctx, "config:color", []byte("red"), nil); err != nil {
		log.Fatal(err)
	}
	color, err := node.GetInfo("config:color") // This reads the local replica.
	fmt.Println(string(color), err)
	// Output: red <nil>
}
