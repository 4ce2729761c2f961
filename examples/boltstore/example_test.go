package boltstore

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
)

// Pass the Store to a node as Config.Store, and close it after the node has stopped.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := Open(filepath.Join(dir, "gossip.db"))
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	ctx := context.Background()
	fmt.Println(store.Put(ctx, "gossip.incarnation", []byte("7")))
	value, err := store.Get(ctx, "gossip.incarnation")
	fmt.Printf("%s %v\n", value, err)
	// Output:
	// <nil>
	// 7 <nil>
}
