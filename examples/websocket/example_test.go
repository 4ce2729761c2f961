package websocket_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"example.com/websocket"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Two nodes connect over WebSockets. Each is mounted at a path of an ordinary HTTP server.
func Example() {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	base := strings.Replace(server.URL, "http", "ws", 1)
	first, err := transport.ParseAddr(base + "/one")
	if err != nil {
		log.Fatal(err)
	}
	keys, err := transport.NewKeyring([]byte(rand.Text())) // A real program reads the key that all nodes share.
	if err != nil {
		log.Fatal(err)
	}

	var nodes []*gossip.Gossip
	for i, path := range []string{"/one", "/two"} {
		t, err := websocket.New(base+path, &websocket.Options{Keys: keys})
		if err != nil {
			log.Fatal(err)
		}
		mux.Handle(path, t)
		g, err := gossip.New(gossip.Config{
			ClusterID: "example",
			NodeID:    gossip.NodeID(i + 1),
			Transport: t, // The node closes the transport when it stops.
			Resolvers: []resolver.Resolver{resolver.Static(first)},
		})
		if err != nil {
			log.Fatal(err)
		}
		defer g.Start(context.Background())()
		nodes = append(nodes, g)
	}
	if err := nodes[0].AddInfo("greeting", []byte("hello from node 1"), 0); err != nil {
		log.Fatal(err)
	}
	info, err := nodes[1].WaitFor(context.Background(), "greeting", nil)
	fmt.Printf("%s %v\n", info.Value, err)
	// Output: hello from node 1 <nil>
}
