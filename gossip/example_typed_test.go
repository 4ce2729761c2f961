package gossip_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// ReadFamily yields every entry under the key's prefix. An entry that cannot be decoded, for example because a newer
// version of the program wrote it, has Err set.
func ExampleKey_ReadFamily() {
	ctx := context.Background()
	log.SetFlags(0)
	log.SetOutput(os.Stdout)
	defer log.SetFlags(log.LstdFlags)
	defer log.SetOutput(os.Stderr)
	g, stop := loneNode()
	defer stop()
	load := gossip.NewKey("load", gossip.JSON[float64](), &gossip.KeyOptions{TTL: time.Minute, MaxSize: 32})
	for id, v := range map[string]float64{"1": 0.7, "3": 0.2} {
		if err := load.For(id).Put(ctx, g, v, nil); err != nil {
			log.Fatal(err)
		}
	}
	if err := g.Put(ctx, "load:2", []byte("[0.7, 0.5]"), nil); err != nil {
		log.Fatal(err)
	}

	for id, info := range load.ReadFamily(g) { // Entries are sorted by key.
		if info.Err != nil { // The value could not be decoded.
			log.Print(info.Err)
			continue
		}
		fmt.Printf("load of %s is %v\n", id, info.Value)
	}
	// Output:
	// load of 1 is 0.7
	// decode "load:2" written by node 1: json: cannot unmarshal array into Go value of type float64
	// load of 3 is 0.2
}

// After a call to ShowAsJSON, GetInfosAsJSON includes the decoded values of the typed key.
func ExampleKey_ShowAsJSON() {
	ctx := context.Background()
	type server struct{ Zone string }
	g, stop := loneNode()
	defer stop()
	servers := gossip.NewKey("server", gossip.JSON[server](), nil)
	if err := servers.ShowAsJSON(g); err != nil {
		log.Fatal(err)
	}

	if err := servers.For("1").Put(ctx, g, server{Zone: "eu"}, nil); err != nil {
		log.Fatal(err)
	}
	text, err := g.GetInfosAsJSON()
	if err != nil {
		log.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, `text"`) || strings.Contains(line, `"Zone"`) {
			fmt.Println(strings.TrimSpace(line))
		}
	}
	// Output:
	// "text": "{\"Zone\":\"eu\"}",
	// "Zone": "eu"
}
