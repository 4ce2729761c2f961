package engine_test

import (
	"context"
	"fmt"
	"log"

	"example.com/centrifuge/engine"
	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
)

func ExampleAttach() {
	ctx := context.Background()
	cf, err := centrifuge.New(centrifuge.Config{})
	if err != nil {
		log.Fatal(err)
	}
	node, err := grapevine.Start(ctx, grapevine.Config{
		Cluster: "chat",
		Listen:  "127.0.0.1:0", // The other servers list this address in Seeds.
		Setup:   func(node *grapevine.Node) error { return engine.Attach(cf, node) },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Shutdown(ctx)
	if err := cf.Run(); err != nil {
		log.Fatal(err)
	}
	defer cf.Shutdown(ctx)

	_, err = cf.Publish("lobby", []byte(`{"text":"hello"}`)) // reaches the subscribers on all servers
	fmt.Println(err)
	// Output: <nil>
}
