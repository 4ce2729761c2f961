package gossip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestDeleteOfEntryInFlight deletes a key on one node while an earlier write to it is still in flight from another.
// The deletion must win, also in the second round, when the key already has a tombstone.
func TestDeleteOfEntryInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		nodetest.WaitCaughtUp(t, b)
		pass(time.Minute)
		net.SetLatency(50 * time.Millisecond)
		for range 2 {
			mustAdd(t, a, "k", "v")
			pass(10 * time.Millisecond)
			nodetest.MustDelete(t, b, "k")
			pass(time.Second)
			for _, g := range []*gossip.Gossip{a, b} {
				wantInfo(t, g, "k", "")
			}
		}
	})
}

// TestFullNodeDeletesAbsentInfo deletes an absent key on a node that is at Limits.Infos. The deletion must not
// count as a refused write.
func TestFullNodeDeletesAbsentInfo(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Infos = 8
		g := start(t, cfg)
		for key := range 'z' {
			mustAdd(t, g, fmt.Sprint(key), "v")
		}
		pass(time.Second)
		before := g.Stats().InfosRefused
		for range 2 {
			nodetest.MustDelete(t, g, "absent")
			pass(time.Second)
		}
		if got := g.Stats().InfosRefused; before == 0 || got != before {
			t.Errorf("%d entries are refused before the deletes, and %d after them; want some, and the same", before, got)
		}
	})
}
