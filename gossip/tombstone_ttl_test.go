package gossip_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestTombstoneTTLIsRaisedNodeByNode raises TombstoneTTL from a day to a week in a rolling restart of three nodes.
// Node 4 is down from before the change until three days after it, and misses a deletion. The other nodes must
// still have the tombstone when it returns.
func TestTombstoneTTLIsRaisedNodeByNode(t *testing.T) {
	skipIfShort(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var (
			disks [5]storage.Memory
			nodes [5]*gossip.Gossip
			stops [5]func() error
		)
		run := func(id gossip.NodeID, ttl time.Duration) {
			cfg := withSlowTimers(persistentConfig(net, id, &disks[id]))
			cfg.Timers.TombstoneTTL = ttl
			nodes[id], stops[id] = startStop(t, cfg)
		}
		for id := range gossip.NodeID(4) {
			run(id+1, 0)
		}
		mustAdd(t, nodes[4], "kept:deleted", "v")
		mustAdd(t, nodes[4], "kept:stays", "v")
		pass(3 * time.Hour)
		mustStop(t, stops[4])
		if err := nodes[1].Delete(t.Context(), "kept:deleted", noWait); err != nil {
			t.Fatal(err)
		}

		const week = 7 * gossip.DefaultTombstoneTTL
		for id := range gossip.NodeID(3) {
			pass(time.Hour)
			mustStop(t, stops[id+1])
			run(id+1, week)
		}
		pass(3 * 24 * time.Hour)
		if n := nodes[1].Status().Deletions; n == 0 {
			t.Error("node 1 has no tombstone after three days")
		}
		run(4, week)
		pass(10 * time.Minute)
		for id, g := range nodes[1:] {
			wantInfo(t, g, "kept:deleted", "")
			wantInfo(t, g, "kept:stays", "v")
			mustStop(t, stops[id+1])
		}
	})
}
