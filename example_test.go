package grapevine_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine"
)

// One node writes a key, and a node that joins later reads it.
func Example() {
	ctx := context.Background()
	one, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer one.Close()
	if err := one.Put(ctx, "flag:search", []byte("on"), nil); err != nil {
		log.Fatal(err)
	}

	two, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0", Seeds: []string{one.Addr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer two.Close()
	value, err := two.GetInfo("flag:search")
	fmt.Println(string(value), err, len(two.Members()))
	// Output: on <nil> 2
}
