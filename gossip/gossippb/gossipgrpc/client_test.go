package gossipgrpc_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestClientSeesEveryInfo checks that a generated client that joins a node with 200 entries receives all of them.
func TestClientSeesEveryInfo(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	listener, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	node, err := gossip.New(nodetest.Seeded(t, gossip.Config{ClusterID: "demo", NodeID: 1, Transport: listener}))
	if err != nil {
		t.Fatal(err)
	}
	stop := node.Start(ctx)
	defer stop()
	missing := map[string]bool{}
	for i := range 200 {
		key := fmt.Sprintf("load:%d", i)
		if err := node.AddInfo(key, []byte("0.7"), time.Hour); err != nil {
			t.Fatal(err)
		}
		missing[key] = true
	}
	if err := node.Sync(ctx); err != nil {
		t.Fatal(err)
	}

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := gossipgrpc.NewGossipClient(conn).Connect(ctx)
	if err != nil {
		t.Fatal(err)
	}
	hello := &gossippb.Hello{MinVersion: 1, MaxVersion: 1, ClusterId: "demo", Instance: 1, Reason: gossippb.Reason_JOIN, Leaf: true}
	if err := stream.Send(&gossippb.Request{Hello: hello, MarksEnd: true}); err != nil {
		t.Fatal(err)
	}
	for len(missing) > 0 {
		in, err := stream.Recv()
		if err != nil { // the node closes a silent link after a few seconds
			t.Fatalf("the stream ended before these entries arrived: %v: %v", slices.Sorted(maps.Keys(missing)), err)
		}
		for key := range in.GetDelta() {
			delete(missing, key)
		}
	}
}
