package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/grapevine-go/grapevine/storage/filestore"
)

// Pass the Store to a node in Config.Store, and close it after the node has stopped.
func Example() {
	dir, err := os.MkdirTemp("", "example") // a real service would use a directory such as /var/lib/flags
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	store, err := filestore.Open(filepath.Join(dir, "gossip"))
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	ctx := context.Background()
	fmt.Println(store.Put(ctx, "gossip.incarnation", []byte("7")))
	value, err := store.Get(ctx, "gossip.incarnation")
	fmt.Printf("%s %v\n", value, err)

	_, err = filestore.Open(filepath.Join(dir, "gossip"))
	fmt.Println(errors.Is(err, filestore.ErrInUse))
	// Output:
	// <nil>
	// 7 <nil>
	// true
}
