package grpctransport_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// withTenant returns options for a node that sends a tenant header on every link and requires the same header from
// its peers.
func withTenant(tenant string) *grpctransport.Options {
	send := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
		open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		return open(metadata.AppendToOutgoingContext(ctx, "tenant", tenant), desc, cc, method, opts...)
	}
	// Deny by default. On a shared server, list the methods that need no header, not those that need it.
	public := map[string]bool{"/grpc.health.v1.Health/Check": true}
	check := func(ctx context.Context, method string) error {
		if !public[method] && !slices.Contains(metadata.ValueFromIncomingContext(ctx, "tenant"), tenant) {
			return status.Error(codes.PermissionDenied, "another tenant")
		}
		return nil
	}
	checkLink := func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if err := check(s.Context(), info.FullMethod); err != nil {
			return err
		}
		return next(srv, s)
	}
	checkCall := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if err := check(ctx, info.FullMethod); err != nil { // clients that are not nodes use the unary method Gossip
			return nil, err
		}
		return next(ctx, req)
	}
	return &grpctransport.Options{
		DialOptions:   []grpc.DialOption{grpc.WithChainStreamInterceptor(send)},
		ServerOptions: []grpc.ServerOption{grpc.ChainStreamInterceptor(checkLink), grpc.ChainUnaryInterceptor(checkCall)},
	}
}

// This example sends a header on every link, and uses it to reject the nodes of another tenant.
func ExampleOptions_headers() {
	shop, err := grpctransport.Listen("127.0.0.1:0", withTenant("shop"))
	if err != nil {
		log.Fatal(err)
	}
	defer shop.Close()
	go func() { // in a real program, the gossip node does this
		for {
			link, err := shop.Accept()
			if err != nil {
				return
			}
			link.Close()
		}
	}()

	for _, tenant := range []string{"shop", "bank"} {
		peer, err := grpctransport.Listen("127.0.0.1:0", withTenant(tenant))
		if err != nil {
			log.Fatal(err)
		}
		defer peer.Close()
		link, err := peer.Dial(context.Background(), shop.Addr())
		if err == nil {
			_, err = link.Recv() // a rejection is reported by the first Recv
		}
		fmt.Println(tenant, "is refused:", errors.Is(err, transport.ErrUnauthorized))
	}
	// Output:
	// shop is refused: false
	// bank is refused: true
}
