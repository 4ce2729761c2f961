package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// If Config.NodeID is not set, the node's ID is derived from its name.
func Example_name() {
	t := gossiptest.NewNetwork(nil, nil).Listen("n1")
	host := "web-1" // A real program would call os.Hostname.
	g, err := gossip.New(gossip.Config{ClusterID: "example", Name: host, Transport: t})
	if err != nil {
		log.Fatal(err)
	}
	stop := g.Start(context.Background())
	id := gossip.MakeNodeID("web-1")
	fmt.Printf("node %d is %q\n", id, g.NodeName(id))
	fmt.Println(id == g.GetNodeID(), stop())
	// Output:
	// node 3455875367268260 is "web-1"
	// true <nil>
}

// With KeepNodeID, a node saves its ID in the Store and keeps it when its host name changes.
func Example_keepNodeID() {
	serve := func(host string, store storage.Store, t transport.Transport, seeds ...resolver.Resolver) (gossip.NodeID, error) {
		g, err := gossip.New(gossip.Config{
			ClusterID: "example", Name: host, Transport: t, Resolvers: seeds,
			Store: store, KeepNodeID: true,
		})
		if err != nil {
			return 0, errors.Join(err, t.Close())
		}
		stop := g.Start(context.Background())
		err = g.WaitReady(context.Background())
		return g.GetNodeID(), errors.Join(err, stop())
	}

	store := new(storage.Memory) // A real program would call filestore.Open.
	var ids [2]gossip.NodeID
	for i, host := range []string{"c7b3a1", "f09e22"} { // A container gets a new host name on each start.
		net := gossiptest.NewNetwork(nil, nil)
		var err error
		if ids[i], err = serve(host, store, net.Listen(host), net.Resolver()); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(ids[0] != 0, ids[0] == ids[1])
	// Output: true true
}
