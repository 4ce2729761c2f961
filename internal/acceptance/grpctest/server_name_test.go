package grpctest_test

import (
	"context"
	"crypto/x509"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestNodeJoinsByNameInCertificate makes a node join by a DNS name. The certificate is valid for
// that name, and for no IP address.
func TestNodeJoinsByNameInCertificate(t *testing.T) {
	dnstest.Start(t).Set("db.test", "127.0.0.1")
	secure := testca.New(t).Mutual(t, &x509.Certificate{DNSNames: []string{"db.test"}})
	node := func(id gossip.NodeID, seeds ...resolver.Resolver) (*gossip.Gossip, string) {
		tr, err := grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{TLS: secure})
		if err != nil {
			t.Fatal(err)
		}
		return nodetest.Start(t, gossip.Config{ClusterID: "test", NodeID: id, Transport: tr,
			Resolvers: seeds}), tr.Addr().String()
	}
	_, address := node(1)
	seed, err := resolver.Parse("db.test" + address[len("127.0.0.1"):])
	if err != nil {
		t.Fatal(err)
	}
	two, _ := node(2, seed)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := two.WaitFor(ctx, gossip.MakeNodeIDKey(1), nil); err != nil {
		t.Error(err)
	}
}
