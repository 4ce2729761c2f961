package grpctest_test

import (
	"context"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestOnlyDialerKnowsName uses a seed name that DNS does not know but the transport's Dialer does. The nodes must
// connect, although their certificates are valid only for the Punycode form of that name.
func TestOnlyDialerKnowsName(t *testing.T) {
	dnstest.Start(t)
	const name = "bücher.consul:7946"
	secure := testca.New(t).Mutual(t, &x509.Certificate{DNSNames: []string{"xn--bcher-kva.consul"}})
	var first transport.Addr
	dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
		if to == transport.MakeAddr("tcp", name) {
			to = first
		}
		return new(net.Dialer).DialContext(ctx, to.Network(), to.String())
	}
	for _, tt := range []struct {
		transport string
		listen    func() (transport.Transport, error)
	}{
		{transport: "streams", listen: func() (transport.Transport, error) {
			return streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Dialer: dial, TLS: secure})
		}},
		{transport: "gRPC", listen: func() (transport.Transport, error) {
			return grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{Dialer: dial, TLS: secure})
		}},
	} {
		t.Run(tt.transport, func(t *testing.T) {
			var nodes []*gossip.Gossip
			for id := range gossip.NodeID(2) {
				tr, err := tt.listen()
				if err != nil {
					t.Fatal(err)
				}
				if id == 0 {
					first = tr.Addr()
				}
				nodes = append(nodes, nodetest.Start(t, gossip.Config{ClusterID: "test", NodeID: id + 1, Transport: tr,
					Resolvers: []resolver.Resolver{nodetest.MustParse(t, name)}}))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if _, err := nodes[1].WaitFor(ctx, gossip.MakeNodeIDKey(1), nil); err != nil {
				t.Errorf("the second node does not find the first: %v", err)
			}
		})
	}
}
