package gossip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

func TestInfosSent(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		for i := range 20 {
			mustAdd(t, a, fmt.Sprint("k", i), "v")
			pass(100 * time.Millisecond)
		}
		pass(time.Second)
		if sent, received := a.Stats().InfosSent, b.Stats().InfosReceived; sent != received || sent < 20 {
			t.Errorf("InfosSent = %d and the peer's InfosReceived = %d, want equal and at least 20", sent, received)
		}
	})
}

func TestCallbacksPending(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, release := start(t, config(net, 1)), make(chan struct{})
		if _, err := g.RegisterCallback("^k", func(string, []byte) { <-release }); err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			mustAdd(t, g, fmt.Sprint("k", i), "v")
		}
		pass(time.Second)
		if n := g.Status().CallbacksPending; n != 4 {
			t.Errorf("with the first call blocked, CallbacksPending = %d, want 4", n)
		}
		close(release)
		pass(time.Second)
		if n := g.Status().CallbacksPending; n != 0 {
			t.Errorf("CallbacksPending = %d, want 0", n)
		}
	})
}

func TestMaxHopsFallsWhenPathsShorten(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		// Node 3 receives node 1's entry through node 2, and then links to node 1.
		first := config(net, 1)
		a := start(t, first)
		mustAdd(t, a, "k", "v")
		second := config(net, 2)
		start(t, second)
		pass(time.Second)
		third := config(net, 3)
		third.Resolvers = []resolver.Resolver{resolver.Static(second.Transport.Addr())}
		c := start(t, third)
		if _, err := c.WaitFor(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := c.WaitFor(t.Context(), gossip.MakeNodeIDKey(1), nil); err != nil {
			t.Fatal(err)
		}
		if hops := c.MaxHops(); hops != 2 {
			t.Errorf("through node 2, MaxHops = %d, want 2", hops)
		}
		pass(time.Minute)
		if links, hops := len(c.Incoming())+len(c.Outgoing()), c.MaxHops(); links != 2 || hops != 1 {
			t.Errorf("with %d links, MaxHops = %d, want 2 links and 1", links, hops)
		}
	})
}
