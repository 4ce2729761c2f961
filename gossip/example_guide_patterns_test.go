package gossip_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// This example shows some of the patterns of docs/patterns.md.
func Example_guidePatterns() {
	ctx := context.Background()
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: memnet.New(clock.System(), nil).Listen("a")})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(ctx)()

	err = g.Put(ctx, "worker:a", []byte("idle"), &gossip.WriteOptions{Ephemeral: true})
	if err != nil {
		log.Fatal(err)
	}

	load := gossip.NewKey("load", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Minute, SkipUnchanged: true})
	for _, percent := range []int{70, 70, 70, 80} { // Only the first and the last are sent.
		if err := load.For("a").Put(ctx, g, percent, nil); err != nil {
			log.Fatal(err)
		}
	}

	view, err := load.View(g, nil)
	if err != nil {
		log.Fatal(err)
	}
	var version uint64
	var names []string
	if v := view.Version(); v != version {
		version, names = v, slices.Sorted(maps.Keys(maps.Collect(view.All())))
	}
	fmt.Println(names, version > 0)
	// Output: [a] true
}
