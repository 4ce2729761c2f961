package grpctest_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestNodesJoinByOneDNSName starts six gRPC nodes together, all with one seed name that resolves to their six
// addresses in random order. They must form one cluster. GRAPEVINE_FULL=1 repeats this 200 times. The test is
// limited to Linux, where all of 127.0.0.0/8 is usable without configuration.
func TestNodesJoinByOneDNSName(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	starts := 3
	if os.Getenv("GRAPEVINE_FULL") == "1" {
		starts = 200
	}
	names := dnstest.Start(t)
	var took []time.Duration
	for i := range starts {
		begin := time.Now()
		if err := startOneName(t, names); err != nil {
			t.Errorf("start %d: %v", i, err)
		}
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	t.Logf("%d starts of 6 nodes: one network after %v at the median, after %v at most", starts,
		took[starts/2], took[starts-1])
}

// startOneName starts six nodes, and returns once each node knows all others, or with an error
// after a minute.
func startOneName(t *testing.T, names *dnstest.Server) error {
	const nodes = 6
	var ips []string
	var listeners []net.Listener
	port := "0"
	for i := range nodes {
		ips = append(ips, fmt.Sprint("127.0.0.", 2+i))
		l, err := net.Listen("tcp", net.JoinHostPort(ips[i], port))
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ = net.SplitHostPort(l.Addr().String())
		listeners = append(listeners, l)
	}
	names.Set("gossip.test", ips...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all []*gossip.Gossip
	for i, l := range listeners {
		tr, err := grpctransport.Listen("", &grpctransport.Options{Listener: l})
		if err != nil {
			t.Fatal(err)
		}
		seeds, err := resolver.Parse("gossip.test:" + port)
		if err != nil {
			t.Fatal(err)
		}
		g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: gossip.NodeID(i + 1),
			Transport: tr, Resolvers: []resolver.Resolver{seeds}})
		stop := g.Start(t.Context())
		defer nodetest.MustStop(t, stop)
		all = append(all, g)
	}
	for i, g := range all {
		for j := range all {
			if _, err := g.WaitFor(ctx, gossip.MakeNodeIDKey(gossip.NodeID(j+1)), nil); err != nil {
				return fmt.Errorf("node %d does not know node %d: %w", i+1, j+1, err)
			}
		}
	}
	return nil
}
