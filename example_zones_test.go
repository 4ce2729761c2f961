package grapevine_test

import (
	"context"
	"log"
	"os"

	"github.com/grapevine-go/grapevine"
)

// Nodes that know their availability zone send little traffic to other zones.
func ExampleConfig_zone() {
	cfg := grapevine.Config{Cluster: "production"}
	cfg.Keys = [][]byte{[]byte(os.Getenv("CLUSTER_KEY"))}
	cfg.Seeds = []string{"gossip.example.com:7946"}
	cfg.Zone = "eu-west-1a"
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
}

// A node behind NAT or a firewall dials two hubs, and is never dialed itself.
func ExampleConfig_dialOnly() {
	cfg := grapevine.Config{Cluster: "production", Keys: [][]byte{[]byte(os.Getenv("CLUSTER_KEY"))}}
	cfg.DialOnly = true
	cfg.Name = "shop-17"
	cfg.Seeds = []string{"hub-1.example.com:7946", "hub-2.example.com:7946", "hub-3.example.com:7946"}
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
}
