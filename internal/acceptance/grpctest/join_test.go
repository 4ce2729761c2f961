//go:build unix

package grpctest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestLargeStateIsTransferredOnceGRPC joins a node to three others that hold 20,000 entries. It connects to all
// three during the transfer, but must receive few duplicates.
func TestLargeStateIsTransferredOnceGRPC(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	const infos = 20_000
	c := startCluster(t, 3)
	defer c.stop(t)
	done := c.waitForInfos(t, gossip.MakePrefixPattern("state"), infos)
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 256)
	for i := range infos {
		_, _ = random.Read(value) // never fails
		if err := c.nodes[0].AddInfo(fmt.Sprint("state:", i), value, time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	<-done
	tr, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	g := nodetest.New(t, gossip.Config{
		ClusterID: "bench", NodeID: 4, Transport: tr,
		Resolvers: []resolver.Resolver{resolver.Static(c.addrs...)},
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stop := g.Start(context.Background())
	defer nodetest.MustStop(t, stop)
	for g.Stats().InfosTaken < infos && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(200 * time.Millisecond) // duplicates may still be in flight
	if s := g.Stats(); s.InfosTaken < infos || s.InfosReceived > infos*11/10 {
		t.Errorf("of %d entries, %d have come, in %d copies; want all, and 1.1 copies at most", infos, s.InfosTaken, s.InfosReceived)
	}
}
