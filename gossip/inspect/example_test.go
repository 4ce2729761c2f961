package inspect_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// This example mounts the status page on a server's mux and reads one entry as JSON.
func Example() {
	g, err := gossip.New(gossip.Config{
		ClusterID: "shop", NodeID: 1, Name: "web-1", Transport: gossiptest.NewNetwork(nil, nil).Listen("web-1"),
	})
	if err != nil {
		log.Fatal(err)
	}
	stop := g.Start(context.Background())
	defer stop()
	if err := g.AddInfo("flag:checkout", []byte("on"), 0); err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.Handle("/debug/gossip/", inspect.Handler(g, &inspect.Options{Private: true, HideValues: []string{"secret:"}}))
	server := httptest.NewServer(mux) // Private requires a listener that only operators can reach.
	defer server.Close()

	resp, err := http.Get(server.URL + "/debug/gossip/info.json?key=flag:checkout")
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	var info struct {
		Value  struct{ Text string }
		Origin gossip.NodeID
	}
	if err := json.NewDecoder(resp.Body).Decode(&info); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s, written by node %d\n", info.Value.Text, info.Origin)
	// Output:
	// on, written by node 1
}
