package grapevine_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// startAlone starts a node without seeds.
func startAlone(ctx context.Context, name string) *grapevine.Node {
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Name: name, Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	return node
}

// Two nodes that were started without seeds become one cluster.
func ExampleNode_Join() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, other := startAlone(ctx, "a"), startAlone(ctx, "b")
	defer node.Close()
	defer other.Close()
	address := other.Addr()

	peer, err := node.Join(ctx, address)
	if err != nil {
		log.Fatal(err) // wraps gossip.ErrUnreachable, gossip.ErrOtherCluster, ...
	}
	fmt.Println("joined", peer.Name)
	// Output: joined b
}

// A node asks all members a question.
func Example_query() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	has := calls.NewMethod("cache.has", gossip.JSON[string](), gossip.JSON[bool](), nil)
	node, other := startAlone(ctx, "a"), startAlone(ctx, "b")
	for n, cached := range map[*grapevine.Node]string{node: "user:1", other: "user:7"} {
		defer n.Close()
		err := has.Handle(n, func(_ context.Context, _ calls.Caller, key string) (bool, error) { return key == cached, nil })
		if err != nil {
			log.Fatal(err)
		}
	}
	if _, err := node.Join(ctx, other.Addr()); err != nil {
		log.Fatal(err)
	}

	query := has.Query(ctx, node, "user:7", nil)
	for member, found := range query.Answers() {
		if found {
			fmt.Println(member.Name, "has it")
		}
	}
	if err := query.Wait(); err != nil {
		log.Fatal(err) // says who did not answer
	}
	// Output: b has it
}

// A node announces an event to the subscribers on all nodes.
func Example_events() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	flush := events.NewTopic("cache.flush", gossip.JSON[string](), nil)
	node, other := startAlone(ctx, "a"), startAlone(ctx, "b")
	defer node.Close()
	defer other.Close()
	if _, err := node.Join(ctx, other.Addr()); err != nil {
		log.Fatal(err)
	}

	flushes, err := flush.Subscribe(ctx, other, nil)
	if err != nil {
		log.Fatal(err)
	}
	if err := flush.Publish(ctx, node, "user:7"); err != nil {
		log.Fatal(err)
	}
	for e := range flushes {
		key, err := e.Value() // err reports missed events
		fmt.Println(key, err)
		break
	}
	// Output: user:7 <nil>
}
