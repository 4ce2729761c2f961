package gossip_test

import (
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Admission checks the name in each peer's certificate. Binding each name to one node ID prevents a member from
// impersonating another node.
func ExampleAdmission() {
	t := gossiptest.NewNetwork(nil, nil).Listen("web-1") // A real service would use a transport with TLS.

	g, err := gossip.New(gossip.Config{
		ClusterID: "shop",
		Name:      "web-1.gossip.example", // This must match the node's certificate.
		Transport: t,
		Admission: gossip.Admission{
			Names:  []string{"*.gossip.example"},
			NodeID: gossip.MakeNodeID, // A peer's ID must be derived from its certificate name.
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(g.GetNodeID() == gossip.MakeNodeID("web-1.gossip.example"))
	// Output:
	// true
}
