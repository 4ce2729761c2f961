package gossiptest_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// A rolling update replaces the only pod of a service. The new pod finds the old one through a DNS name that lists both.
func ExampleDeployment() {
	var t *testing.T // the argument of the test function
	gossiptest.Run(t, rollingUpdate)
}

func rollingUpdate(s *gossiptest.Sim) {
	d := gossiptest.NewDeployment(s)
	cfg := grapevine.Config{Cluster: "shop", Seeds: []string{"gossip.shop.svc"}}

	d.SetDNS("gossip.shop.svc", "10.1.0.1")
	old := d.Start("10.1.0.1", cfg)
	node, err := old.Wait(time.Minute)
	if err != nil {
		s.Fatal(err)
	}
	if err := node.Put(s.Context(), "flag:pay", []byte("on"), nil); err != nil {
		s.Fatal(err)
	}

	d.SetDNS("gossip.shop.svc", "10.1.0.1", "10.1.0.2")
	node, err = d.Start("10.1.0.2", cfg).Wait(time.Minute)
	if err != nil {
		s.Fatal(err)
	}
	if err := old.Stop(); err != nil {
		s.Error(err)
	}
	if _, err := node.GetInfo("flag:pay"); err != nil {
		s.Error(err)
	}
}
