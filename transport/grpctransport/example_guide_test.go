package grpctransport_test

import (
	"context"
	"fmt"
	"log"
	"net"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// The pages in docs/guide quote code from this file. Package doccheck verifies that they match.

// A node can share the program's gRPC server. Stop the node before the server.
func Example_sharedServer() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer() // The program also registers its own services here.

	t, err := grpctransport.Register(server, transport.MakeAddr("tcp", listener.Addr().String()), nil)
	if err != nil {
		log.Fatal(err)
	}
	g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: 1, Transport: t})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		if err := server.Serve(listener); err != nil {
			log.Print(err)
		}
	}()
	stop := g.Start(context.Background())

	// Stop the node first. Each link is a gRPC stream, and GracefulStop waits for all streams to finish.
	fmt.Println(stop())
	server.GracefulStop()
	// Output: <nil>
}

// Larger flow-control windows raise the throughput of links with a long round trip. A link to a peer that has stopped
// receiving then buffers about 4 MiB.
func Example_largeWindows() {
	opts := &grpctransport.Options{
		DialOptions:   []grpc.DialOption{grpc.WithInitialWindowSize(4 << 20), grpc.WithInitialConnWindowSize(8 << 20)},
		ServerOptions: []grpc.ServerOption{grpc.InitialWindowSize(4 << 20), grpc.InitialConnWindowSize(8 << 20)},
	}
	t, err := grpctransport.Listen("127.0.0.1:0", opts)
	if err != nil {
		log.Fatal(err)
	}
	defer t.Close()

	_, err = t.Dial(context.Background(), t.Addr()) // A real program passes t to gossip.New instead.
	fmt.Println(err)
	// Output: <nil>
}
