// Rooms runs one node that subscribes to many topics, for the compatibility tests.
//
//	rooms <number> <address> <unused directory> <seed address>...
//
// For each line "<round>" of standard input, it publishes one event on each topic. It prints "is <round> <count>" once
// it has received that round on all topics. A gap, a repeated round or a key that events.IsKey does not recognize is fatal.
// It shuts down when standard input is closed.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/events"
)

const (
	rooms = 400
	name  = "user/ann%40example.com" // of the first topic, which has an alias in keys
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: rooms number address directory [seed address ...]")
	}
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "released", Name: "r" + os.Args[1], Listen: os.Args[2], Seeds: os.Args[4:]})
	check(err)
	bus, topics := events.For(node.Gossip), []string{name}
	for i := 1; i < rooms; i++ {
		topics = append(topics, fmt.Sprint("room/", i))
	}
	var mu sync.Mutex // guards received
	received := map[string]int{}
	for _, topic := range topics {
		all, err := bus.Subscribe(ctx, topic, &events.SubscribeOptions{Replay: true})
		check(err)
		go func() {
			seen := map[string]bool{}
			for e := range all {
				payload, err := e.Value()
				round := string(payload)
				if err != nil || seen[round] {
					log.Fatalf("%s: unexpected event %q, %v", topic, round, err)
				}
				seen[round] = true
				mu.Lock()
				received[round]++
				if received[round] == rooms {
					fmt.Println("is", round, rooms)
				}
				mu.Unlock()
			}
		}()
	}
	fmt.Println("at", node.Addr())
	for {
		var round string
		if _, err := fmt.Scanln(&round); err != nil {
			break
		}
		for _, topic := range topics {
			check(bus.Publish(ctx, topic, []byte(round), nil))
		}
	}
	for key := range node.Infos(events.KeyPrefix) {
		if !events.IsKey(key) {
			log.Fatalf("the key %q is not recognized as an event's", key)
		}
	}
	check(node.Shutdown(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
