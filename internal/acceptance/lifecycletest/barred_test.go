package lifecycletest

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// TestBannedNodeStaysOut bans a node. The node must stop, be refused when it restarts, and rejoin only after Unbar.
func TestBannedNodeStaysOut(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		first := start(t, nodetest.ConfigWithResolver(network, 1))
		second := start(t, nodetest.ConfigWithResolver(network, 2))
		third, stop := startStop(t, nodetest.ConfigWithResolver(network, 3))
		pass(10 * time.Second)
		if err := first.Bar(3, "the machine was stolen"); err != nil {
			t.Fatal(err)
		}
		pass(100 * time.Millisecond)
		if !nodetest.IsClosed(third.Done()) {
			t.Fatal("the banned node is still running")
		}
		if err := stop(); !errors.Is(err, gossip.ErrBarred) || !strings.Contains(err.Error(), "the machine was stolen") {
			t.Errorf("Run of the banned node: %v, want ErrBarred with the reason", err)
		}
		pass(time.Minute)

		third, stop = startStop(t, nodetest.ConfigWithResolver(network, 3))
		pass(10 * time.Second)
		if !nodetest.IsClosed(third.Done()) {
			t.Error("the banned node keeps running after a restart")
		}
		if err := stop(); !errors.Is(err, gossip.ErrBarred) {
			t.Errorf("second Run of the banned node: %v, want ErrBarred", err)
		}
		if _, err := second.Gossip(t.Context(), nodetest.NewCaller(3, 1).Request()); !errors.Is(err, gossip.ErrBarred) {
			t.Errorf("a call of the banned node: %v, want ErrBarred", err)
		}

		if err := second.Unbar(3); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		third = start(t, nodetest.ConfigWithResolver(network, 3))
		pass(10 * time.Second)
		if _, err := third.GetInfo(gossip.MakeNodeIDKey(1)); err != nil {
			t.Errorf("after Unbar, the node is missing an entry: %v", err)
		}
		if err := first.Bar(0, ""); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Bar(0) = %v, want ErrConfig", err)
		}
	})
}

// TestBannedNodeIsDisconnected bans a peer that ignores the ban. The node must close its
// link to that peer.
func TestBannedNodeIsDisconnected(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		first := start(t, nodetest.ConfigWithResolver(network, 1))
		nodetest.NewPeer(t, network).Connect(transport.MakeAddr("mem", "n1"), hello(nil))
		pass(100 * time.Millisecond)
		if ids := first.Incoming(); !slices.Contains(ids, 9) {
			t.Fatalf("links from %v, want one from node 9", ids)
		}
		if err := first.Bar(9, ""); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		if ids := first.Incoming(); slices.Contains(ids, 9) {
			t.Errorf("the node still has a link to the banned node: %v", ids)
		}
		if got := first.Stats().Refused.Barred; got != 1 {
			t.Errorf("Stats counts %d refusals of banned nodes, want 1", got)
		}
	})
}
