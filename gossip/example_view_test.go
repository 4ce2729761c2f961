package gossip_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/gossip"
)

// A program recomputes a summary, the number of servers in each zone, whenever an entry changes.
func ExampleKey_View() {
	g, stop := loneNode()
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	type server struct {
		Zone  string
		Tasks int
	}
	servers := gossip.NewKey("server", gossip.JSON[server](), &gossip.KeyOptions{Ephemeral: true})

	// SkipGone hides entries whose writer has failed, left or restarted.
	view, err := servers.View(g, &gossip.ViewOptions[server]{SkipGone: true})
	if err != nil {
		log.Fatal(err)
	}
	for name, zone := range map[string]string{"a": "eu", "b": "eu", "c": "us"} {
		if err := servers.For(name).Put(ctx, g, server{Zone: zone}, nil); err != nil {
			log.Fatal(err)
		}
	}

	changes, err := view.Changes(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for changed := range changes { // The first batch lists all entries, and later ones the changes.
		zones := make(map[string]int)
		for _, s := range view.All() {
			zones[s.Zone]++
		}
		fmt.Println(changed, zones)
		break // A real server would keep looping.
	}

	err = view.Update(ctx, "a", func(s server, found bool) (server, error) {
		s.Tasks++
		return s, nil
	})
	a, ok := view.Get("a")
	fmt.Println(a, ok, err)
	// Output:
	// [a b c] map[eu:2 us:1]
	// {eu 1} true <nil>
}
