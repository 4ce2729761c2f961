package grapevine_test

import (
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func TestSeedInNetworkOfTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(nil, nil)
		for i, name := range []string{"a", "b"} {
			n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "c", Name: name, Transport: network.Listen(name), Seeds: []string{"mem:a"}})
			if err != nil {
				t.Fatal(err)
			}
			defer n.Close()
			if got := n.Members(); len(got) != i+1 {
				t.Errorf("node %s has the members %v, want %d", name, got, i+1)
			}
		}
	})
}
