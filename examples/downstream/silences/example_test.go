package silences_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"example.com/flags/silences"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

func Example() {
	net := gossiptest.NewNetwork(nil, nil)
	g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: 1, Transport: net.Listen("")})
	if err != nil {
		log.Fatal(err)
	}
	stop := g.Start(context.Background())
	s := silences.New(g, new(storage.Memory)) // Use filestore.Open for a Store on disk.
	if err := s.Set(context.Background(), "1", "disk full", time.Now().Add(time.Hour)); err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.Muted("disk full"), s.Muted("disk on fire"))
	if err := stop(); err != nil {
		log.Fatal(err)
	}
	// Output: true false
}
