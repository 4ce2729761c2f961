package grpcresolver_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func Example() {
	ctx := context.Background()
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: memnet.New(clock.System(), nil).Listen("a")})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(ctx)()

	// Each backend publishes its address for as long as it runs.
	api := gossip.NewKey("api", gossip.JSON[string](), &gossip.KeyOptions{Ephemeral: true})
	if err := api.For("backend-1").Put(ctx, g, "127.0.0.1:8080", nil); err != nil {
		log.Fatal(err)
	}

	// By default, a server disconnects clients that send a keepalive more often than every five minutes.
	server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}))
	defer server.Stop()

	// A client spreads its calls over all backends. The keepalive closes connections to machines that have lost power.
	conn, err := grpc.NewClient("gossip:///api",
		grpc.WithResolvers(grpcresolver.New(g, api, func(addr string) string { return addr })),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	fmt.Println(conn.Target())
	// Output: gossip:///api
}
