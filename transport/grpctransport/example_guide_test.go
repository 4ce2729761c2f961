package grpctransport_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// docs/cluster.md quotes code from this file. Package doccheck verifies that they match.

// A node can share the program's gRPC server. Stop the node before the server.
func Example_sharedServer() {
	keys, err := transport.NewKeyring([]byte(rand.Text())) // A program with certificates calls transport.LoadTLS instead.
	if err != nil {
		log.Fatal(err)
	}
	start := func(name string, secure *tls.Config, seeds ...string) (node *grapevine.Node, stop func()) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		advertise := listener.Addr().String() // A listener on all interfaces has no address that peers can dial.

		server := grpc.NewServer(grpc.Creds(credentials.NewTLS(secure))) // Any client that the server verifies can join the cluster.
		t, err := grpctransport.Register(server, transport.MakeAddr("tcp", advertise), &grpctransport.Options{TLS: secure})
		if err != nil {
			log.Fatal(err)
		}
		go server.Serve(listener) // The program first registers its own services too.
		node, err = grapevine.Start(context.Background(), grapevine.Config{Cluster: "example", Name: name, Transport: t, Seeds: seeds})
		if err != nil {
			log.Fatal(err)
		}
		return node, func() {
			// Stop the node first. Each link is a gRPC stream, and GracefulStop waits for all streams to finish.
			if err := node.Close(); err != nil {
				log.Print(err)
			}
			server.GracefulStop()
		}
	}
	a, stop := start("a", keys.TLS())
	defer stop()
	if err := a.Put(context.Background(), "color", []byte("blue"), nil); err != nil {
		log.Fatal(err)
	}
	b, stop := start("b", keys.TLS(), a.Addr())
	defer stop()
	color, err := b.GetInfo("color")
	fmt.Println(string(color), err)
	// Output: blue <nil>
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
