package gossip_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestGossipBehindBalancer alternates requests between two nodes, as a load balancer would. The caller and the
// nodes must receive all of each other's writes.
func TestGossipBehindBalancer(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes := []*gossip.Gossip{start(t, config(net, 1)), start(t, config(net, 2))}
		pass(time.Second)
		c := newCaller(50, 1)
		for i := range 20 {
			mustAdd(t, nodes[i/2%2], fmt.Sprint("k", i), fmt.Sprint(i))
			c.call(t, nodes[i%2], c.write(fmt.Sprint("c", i%3), fmt.Sprint(i), time.Now()))
			pass(time.Duration(i%4) * 7 * time.Millisecond)
		}
		pass(time.Second)
		c.call(t, nodes[0], c.request())
		for i := range 20 {
			if got := c.infos[fmt.Sprint("k", i)]; got != fmt.Sprint(i) {
				t.Errorf("the caller has k%d = %q", i, got)
			}
		}
		for i := 17; i < 20; i++ {
			for _, g := range nodes {
				wantInfo(t, g, fmt.Sprint("c", i%3), fmt.Sprint(i))
			}
		}
		var covered uint64
		for _, r := range c.last.GetRanges() {
			if r.GetNodeId() == c.id {
				covered = r.GetTo()
			}
		}
		if covered != c.seq {
			t.Errorf("node 1 has the caller's writes up to %d, want %d", covered, c.seq)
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
		c := newCaller(50, 1)
		if n := c.call(t, a, c.write("k", "v", time.Now())); n != 0 ||
			c.last.GetAlternate().GetAddress() != "n2" || c.last.GetMaxSeq() != 0 {
			t.Errorf("the response is %v, want an alternate and no entries", c.last)
		}
		pass(100 * time.Millisecond)
		wantInfo(t, b, "k", "v")
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
			t.Errorf("Incoming = %v, want the link", got)
		}
		if c.call(t, b, c.request()); c.infos["node:1"] == "" {
			t.Errorf("the alternate answers %v", c.last)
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
		c := newCaller(50, 1)
		for i := range 12 {
			c.call(t, nodes[i%2], c.request())
		}
		if got := len(c.infos); got < infos {
			t.Errorf("after 12 requests, the caller has %d entries, want all %d", got, infos)
		}
	})
}
