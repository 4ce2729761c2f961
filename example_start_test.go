package grapevine_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine"
)

// The first node of a cluster has no seeds, and is its only member. This example also appears in
// docs/guide/lifecycle.md.
func ExampleStart() {
	ctx, listen, seeds := context.Background(), "127.0.0.1:0", []string{}
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: listen, Seeds: seeds})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	fmt.Println(len(node.Members()))
	// Output: 1
}

// This example also appears in docs/guide/membership.md.
func ExampleNode_SetMeta() {
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Name: "web-1", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.SetMeta([]byte("draining")); err != nil {
		log.Fatal(err)
	}
	if err := node.Sync(ctx); err != nil {
		log.Fatal(err)
	}
	for _, m := range node.Members() {
		fmt.Println(m.Name, m.State, string(m.Meta()))
	}
	// Output: web-1 alive draining
}
