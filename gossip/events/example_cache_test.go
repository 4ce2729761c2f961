package events_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// flush removes a key from the caches of all nodes. The empty key stands for all keys.
var flush = events.NewTopic("flush", gossip.JSON[string](), nil)

// keepFresh applies the flushes of all nodes to the cache, until ctx is done or the node stops.
func keepFresh(ctx context.Context, bus *events.Bus, cache Cache) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	flushes, err := flush.Subscribe(ctx, bus, nil)
	if err != nil {
		return err
	}
	// If this program crashed before any peer had its events, the peers got no gap.
	if err := flush.Publish(ctx, bus, ""); err != nil {
		return err
	}
	go clearEvery(ctx, 10*time.Minute, cache) // in case such a program never restarts
	for e := range flushes {
		if key, err := e.Value(); err == nil && key != "" {
			cache.Delete(key)
		} else {
			cache.Clear() // some events were missed, or a program has started
		}
	}
	return nil
}

// clearEvery limits how long a value can be stale. A cache whose values expire does not need it.
func clearEvery(ctx context.Context, d time.Duration, cache Cache) {
	for {
		select {
		case <-time.After(d):
			cache.Clear()
		case <-ctx.Done():
			return
		}
	}
}

// A Cache holds copies of values from a database. It must be safe for concurrent use.
type Cache interface {
	Delete(key string)
	Clear()
}

// A demoCache reports each call.
type demoCache chan string

func (c demoCache) Delete(key string) { c <- "deleted " + key }
func (c demoCache) Clear()            { c <- "cleared" }

// Remove a key from the caches of all nodes.
func Example() {
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	bus, cache := events.For(node.Gossip), make(demoCache)

	go func() { // on every node
		if err := keepFresh(ctx, bus, cache); err != nil {
			log.Fatal(err)
		}
	}()
	fmt.Println(<-cache)

	if err := flush.Publish(ctx, bus, "user:7"); err != nil { // on any node
		log.Fatal(err)
	}
	fmt.Println(<-cache)
	// Output:
	// cleared
	// deleted user:7
}
