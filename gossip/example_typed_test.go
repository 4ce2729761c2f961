package gossip_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// The pages in docs/guide quote code from this file. Package doccheck verifies that they match.

// All yields every entry under the key's prefix. An entry that cannot be decoded, for example because a newer
// version of the program wrote it, has Err set.
func ExampleKey_All() {
	log.SetFlags(0)
	log.SetOutput(os.Stdout)
	defer log.SetFlags(log.LstdFlags)
	defer log.SetOutput(os.Stderr)
	g, stop := loneNode()
	defer stop()
	load := gossip.NewKey("load", gossip.JSON[float64](), &gossip.KeyOptions{TTL: time.Minute, MaxSize: 32})
	for id, v := range map[string]float64{"1": 0.7, "3": 0.2} {
		if err := load.For(id).Set(g, v); err != nil {
			log.Fatal(err)
		}
	}
	if err := g.AddInfo("load:2", []byte("[0.7, 0.5]"), time.Minute); err != nil {
		log.Fatal(err)
	}

	for id, info := range load.All(g) { // Entries are sorted by key.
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
	type server struct{ Zone string }
	g := exampleNode(gossiptest.NewNetwork(nil, nil), 1)
	servers := gossip.NewKey("server", gossip.JSON[server](), nil)
	if err := servers.ShowAsJSON(g); err != nil {
		log.Fatal(err)
	}

	if err := servers.For("1").Set(g, server{Zone: "eu"}); err != nil {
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

// The callback uses Info.Own to skip the writes of its own node.
func ExampleGossip_RegisterInfoCallback() {
	net := gossiptest.NewNetwork(nil, nil)
	g, other := exampleNode(net, 1), exampleNode(net, 2)
	heard := make(chan string)
	_, err := g.RegisterInfoCallback(gossip.MakePrefixPattern("load"), func(key string, info gossip.Info) {
		if info.Own {
			return
		}
		heard <- fmt.Sprintf("%s is %s, says node %d", key, info.Value, info.NodeID)
	})
	if err != nil {
		log.Fatal(err)
	}

	for _, node := range []*gossip.Gossip{g, other} {
		if err := node.AddInfo(fmt.Sprintf("load:%d", node.GetNodeID()), []byte("0.7"), 0); err != nil {
			log.Fatal(err)
		}
	}
	stop, stopOther := g.Start(context.Background()), other.Start(context.Background())
	fmt.Println(<-heard)
	fmt.Println(stopOther(), stop())
	// Output:
	// load:2 is 0.7, says node 2
	// <nil> <nil>
}
