package durabilitytest

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The tests in this file use the default TombstoneTTL, where the others in this package scale time down.

// TestRemovedEntryStaysRemovedAfterClusterOutage replaces an entry with one that expires while node 3 is down, and
// then stops all nodes for a week, which is longer than TombstoneTTL. The old entry must not reappear.
// TestDeletionSurvivesLongShutdown checks the same for a deletion.
func TestRemovedEntryStaysRemovedAfterClusterOutage(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [3]storage.Memory
		nodes, stop := nodetest.StartPersistent(t, net, stores[:])
		nodetest.MustAdd(t, nodes[2], "kept:ends", "old")
		nodetest.MustAdd(t, nodes[2], "kept:stays", "v")
		nodetest.Pass(3 * time.Hour)
		stop(2)
		nodetest.Must(t, nodes[0].AddInfo("kept:ends", []byte("new"), time.Hour))
		nodetest.Pass(10 * time.Minute)
		stop(1)
		stop(0)
		time.Sleep(7 * 24 * time.Hour)

		nodes, stop = nodetest.StartPersistent(t, net, stores[:])
		nodetest.Pass(time.Second)
		for i, g := range nodes {
			nodetest.WantInfo(t, g, "kept:ends", "")
			nodetest.WantInfo(t, g, "kept:stays", "v")
			stop(i)
		}
	})
}

// TestPartitionedNodeAppliesMissedDeletion partitions a node for 50 hours, during which the others delete an entry.
// After the partition heals, the node must apply the old tombstone and notify its watch, and the entry that it
// wrote while partitioned must reach the others.
func TestPartitionedNodeAppliesMissedDeletion(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes := make([]*gossip.Gossip, 4)
		var last transport.Addr
		for i := range nodes[1:] {
			cfg := nodetest.WithSlowTimers(nodetest.ConfigWithResolver(net, gossip.NodeID(i+1)))
			last = cfg.Transport.Addr()
			nodes[i+1] = nodetest.Start(t, cfg)
		}
		for _, g := range nodes[1:] {
			nodetest.WaitCaughtUp(t, g)
		}
		nodetest.MustAdd(t, nodes[1], "deleted", "v")
		nodetest.MustAdd(t, nodes[3], "stays", "v")
		nodetest.Pass(time.Minute)
		net.Partition([]transport.Addr{last})
		nodetest.Pass(time.Hour)
		nodetest.MustDelete(t, nodes[2], "deleted")
		nodetest.MustAdd(t, nodes[3], "alone", "v")
		nodetest.Pass(50 * time.Hour)
		deleted := make(chan bool, 1)
		events, err := nodes[3].Watch(t.Context(), "^deleted$", nil)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for e := range events {
				if e.Kind == gossip.Deleted {
					deleted <- true
				}
			}
		}()
		net.Heal()
		nodetest.Pass(10 * time.Minute)
		for _, g := range nodes[1:] {
			nodetest.WantInfo(t, g, "deleted", "")
			nodetest.WantInfo(t, g, "stays", "v")
			nodetest.WantInfo(t, g, "alone", "v")
		}
		if len(deleted) != 1 {
			t.Errorf("a watch sees %d deletions, want 1", len(deleted))
		}
	})
}

// TestTombstoneTTLIsRaisedNodeByNode raises TombstoneTTL from a day to a week in a rolling restart of three nodes.
// Node 4 is down from before the change until three days after it, and misses a deletion. The other nodes must
// still have the tombstone when it returns.
func TestTombstoneTTLIsRaisedNodeByNode(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var (
			disks [5]storage.Memory
			nodes [5]*gossip.Gossip
			stops [5]func() error
		)
		run := func(id gossip.NodeID, ttl time.Duration) {
			cfg := nodetest.WithSlowTimers(nodetest.PersistentConfig(net, id, &disks[id]))
			cfg.Timers.TombstoneTTL = ttl
			nodes[id], stops[id] = nodetest.StartStop(t, cfg)
		}
		for id := range gossip.NodeID(4) {
			run(id+1, 0)
		}
		nodetest.MustAdd(t, nodes[4], "kept:deleted", "v")
		nodetest.MustAdd(t, nodes[4], "kept:stays", "v")
		nodetest.Pass(3 * time.Hour)
		nodetest.MustStop(t, stops[4])
		if err := nodes[1].Delete(t.Context(), "kept:deleted", nodetest.NoWait); err != nil {
			t.Fatal(err)
		}

		const week = 7 * gossip.DefaultTombstoneTTL
		for id := range gossip.NodeID(3) {
			nodetest.Pass(time.Hour)
			nodetest.MustStop(t, stops[id+1])
			run(id+1, week)
		}
		nodetest.Pass(3 * 24 * time.Hour)
		if n := nodes[1].Status().Deletions; n == 0 {
			t.Error("node 1 has no tombstone after three days")
		}
		run(4, week)
		nodetest.Pass(10 * time.Minute)
		for id, g := range nodes[1:] {
			nodetest.WantInfo(t, g, "kept:deleted", "")
			nodetest.WantInfo(t, g, "kept:stays", "v")
			nodetest.MustStop(t, stops[id+1])
		}
	})
}
