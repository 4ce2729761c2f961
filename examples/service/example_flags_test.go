package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine"
)

func Example_confirmedWrite() {
	ctx := context.Background()
	var node *grapevine.Node
	var seeds []string
	for range 3 {
		var err error
		node, err = grapevine.Start(ctx, grapevine.Config{Cluster: "flags", Listen: "127.0.0.1:0", Seeds: seeds,
			WaitReady: len(seeds) > 0, Setup: confirmFlags, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()
		seeds = append(seeds, node.Addr())
	}

	ctx, cancel := context.WithTimeout(ctx, 15*time.Second) // long enough to detect a crash
	defer cancel()
	confirmed, missing, err := setFlag(ctx, node, "flag:beta", []byte("on"), 2) // at least two of three
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(confirmed), "confirmed,", len(missing), "missing")
	// Output: 3 confirmed, 0 missing
}
