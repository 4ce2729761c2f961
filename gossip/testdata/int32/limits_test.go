// Package int32_test is meant for a 32-bit GOARCH. Run it with "make modules ONLY=platforms".
package int32_test

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func listen(t *testing.T) *streamtransport.Transport {
	t.Helper()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	return tr
}

// TestLargestCounts checks that nodes replicate an entry if every limit on a count is the largest int.
func TestLargestCounts(t *testing.T) {
	const most = math.MaxInt32
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	transports := []*streamtransport.Transport{listen(t), listen(t)}
	var nodes []*gossip.Gossip
	for i, tr := range transports {
		g, err := gossip.New(gossip.Config{
			NodeID: gossip.NodeID(i + 1), ClusterID: "test", Transport: tr, MaxPeers: most,
			Resolvers: []resolver.Resolver{resolver.Static(transports[0].Addr())},
			Limits:    gossip.Limits{Infos: most, Origins: most, Tombstones: most, Commands: most, WriteRate: most},
		})
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() { g.Run(ctx) })
		nodes = append(nodes, g)
	}
	arrived := make(chan struct{})
	nodes[1].RegisterCallback("^color$", func(string, []byte) { close(arrived) })
	if err := nodes[0].AddInfo("color", []byte("red"), 0); err != nil {
		t.Fatal(err)
	}
	select {
	case <-arrived:
	case <-ctx.Done():
		t.Error("the entry did not reach the second node")
	}
}

// TestSizesDoNotWrap checks that New rejects a key and a value whose combined size exceeds the largest int.
func TestSizesDoNotWrap(t *testing.T) {
	_, err := gossip.New(gossip.Config{NodeID: 1, Transport: listen(t), Limits: gossip.Limits{Value: math.MaxInt32}})
	if !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("New with a Limits.Value above Limits.Frame: error %v, want ErrConfig", err)
	}
}
