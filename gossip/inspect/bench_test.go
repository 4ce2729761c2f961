package inspect_test

import (
	"net/http/httptest"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// BenchmarkPage renders the page for a cluster of 200 nodes, all of which run in this process.
func BenchmarkPage(b *testing.B) {
	net := gossiptest.NewNetwork(nil, nil)
	var nodes []*gossip.Gossip
	for id := range gossip.NodeID(200) {
		g := create(b, net, id+1)
		defer g.Start(b.Context())()
		nodes = append(nodes, g)
	}
	for _, g := range nodes {
		if err := g.WaitReady(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	h := inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }})
	for _, target := range []string{"/", "/?infos=no", "/?key=node:1"} {
		b.Run(target[1:], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				h.ServeHTTP(httptest.NewRecorder(), localRequest(target))
			}
		})
	}
}
