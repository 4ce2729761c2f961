package counter_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func Example() {
	tr := memnet.New(clock.System(), nil).Listen("a")
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: tr})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(context.Background())()

	hits, err := counter.New(g, "hits")
	if err != nil {
		log.Fatal(err)
	}
	hits.Add(1)
	hits.Add(2)
	fmt.Println(hits.Value())
	// Output: 3
}

func ExampleNewExpiring() {
	tr := memnet.New(clock.System(), nil).Listen("a")
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: tr})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(context.Background())()

	// Each hour has its own counter, which can be read for a day after the hour has ended.
	hour := time.Now().UTC().Format("2006-01-02T15")
	logins, err := counter.NewExpiring(g, "logins:"+hour, 25*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	logins.Add(1)
	fmt.Println(logins.Value())
	// Output: 1
}
