package calls_test

import (
	"context"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// BenchmarkCounting measures the cheapest calls, in which the counters have their largest share.
func BenchmarkCounting(b *testing.B) {
	caller := gossiptest.NewNode(b, nil)
	other := gossiptest.NewNode(b, &gossiptest.NodeOptions{Network: caller.Network})
	if _, err := other.WaitJoined(b.Context()); err != nil {
		b.Fatal(err)
	}
	for i, n := range []*gossiptest.Node{other, caller} {
		must(b, calls.For(n.Gossip).Handle("nop", func(context.Context, calls.Caller, []byte) ([]byte, error) {
			return nil, nil
		}, nil))
		b.Run([]string{"self", "peer"}[i], func(b *testing.B) {
			e := calls.For(other.Gossip)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := e.Call(b.Context(), n.GetNodeID(), "nop", nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
