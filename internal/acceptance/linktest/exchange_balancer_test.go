package linktest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestGossipBehindBalancer alternates requests between two nodes, as a load balancer would. The caller and the
// nodes must receive all of each other's writes.
func TestGossipBehindBalancer(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes := []*gossip.Gossip{start(t, config(net, 1)), start(t, config(net, 2))}
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		for i := range 20 {
			mustAdd(t, nodes[i/2%2], fmt.Sprint("k", i), fmt.Sprint(i))
			c.Call(t, nodes[i%2], c.Write(fmt.Sprint("c", i%3), fmt.Sprint(i), time.Now()))
			pass(time.Duration(i%4) * 7 * time.Millisecond)
		}
		pass(time.Second)
		c.Call(t, nodes[0], c.Request())
		for i := range 20 {
			if got := c.Infos[fmt.Sprint("k", i)]; got != fmt.Sprint(i) {
				t.Errorf("the caller has k%d = %q", i, got)
			}
		}
		for i := 17; i < 20; i++ {
			for _, g := range nodes {
				wantInfo(t, g, fmt.Sprint("c", i%3), fmt.Sprint(i))
			}
		}
		var covered uint64
		for _, r := range c.Last.GetRanges() {
			if r.GetNodeId() == c.ID {
				covered = r.GetTo()
			}
		}
		if covered != c.Seq {
			t.Errorf("node 1 has the caller's writes up to %d, want %d", covered, c.Seq)
		}
	})
}

// TestGossipRedirects checks that a node at capacity returns a redirect target, but still applies the entries in
// the request.
func TestGossipRedirects(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.MaxPeers = 1
		a, b := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		if n := c.Call(t, a, c.Write("k", "v", time.Now())); n != 0 ||
			c.Last.GetAlternate().GetAddress() != "n2" || c.Last.GetMaxSeq() != 0 {
			t.Errorf("the response is %v, want an alternate and no entries", c.Last)
		}
		pass(100 * time.Millisecond)
		wantInfo(t, b, "k", "v")
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
			t.Errorf("Incoming = %v, want the link", got)
		}
		c.Call(t, b, c.Request())
		if c.Infos["node:1"] == "" {
			t.Errorf("the alternate answers %v", c.Last)
		}
		if s := b.Status().Links; len(s) != 2 || !s[1].Caller || s[1].Peer.NodeID != 50 ||
			!s[1].Admitted || s[1].Incarnation != 1 {
			t.Errorf("Status().Links = %+v", s)
		}
	})
}

// TestGossipPagesBehindBalancer checks that a caller behind a load balancer receives all entries even if they need
// several responses.
func TestGossipPagesBehindBalancer(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes := []*gossip.Gossip{start(t, config(net, 1)), start(t, config(net, 2))}
		const infos = 200
		for i := range infos {
			mustAdd(t, nodes[i%2], fmt.Sprint("k", i), strings.Repeat("v", 1000))
		}
		pass(time.Second)
		c := nodetest.NewCaller(50, 1)
		for i := range 12 {
			c.Call(t, nodes[i%2], c.Request())
		}
		if got := len(c.Infos); got < infos {
			t.Errorf("after 12 requests, the caller has %d entries, want all %d", got, infos)
		}
	})
}
