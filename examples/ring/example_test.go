package ring_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/ring"
)

// Two instances run on one node. A key can have at most two replicas, even if more are requested.
func Example() {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "ring", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	r, err := ring.New(node.Gossip)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	loaded := make(chan bool, 2)
	for _, name := range []string{"a", "b"} {
		load := func() error { loaded <- true; return nil }
		go func() { ended <- r.Serve(ctx, name, ring.Instance{Addr: name + ":80", Zone: name}, load, nil) }()
	}
	<-loaded
	<-loaded
	for len(r.Replicas("user-7", 2)) < 2 { // Wait until both instances are active in the ring.
		time.Sleep(time.Millisecond)
	}
	fmt.Println(len(r.Replicas("user-7", 1)), len(r.Replicas("user-7", 3)))
	cancel()
	fmt.Println(<-ended, <-ended, <-ended, node.Close())
	// Output:
	// 1 2
	// <nil> <nil> <nil> <nil>
}
