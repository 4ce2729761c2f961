package persisttest

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestStandaloneNodeJoinsCluster runs a node without seeds for three hours, and then restarts it with a resolver
// for a cluster that is two days old. The node must keep the entry that it wrote alone.
func TestStandaloneNodeJoinsCluster(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		for id := range gossip.NodeID(3) {
			start(t, withSlowTimers(nodetest.PersistentConfig(net, id+1, new(storage.Memory))))
		}
		pass(48 * time.Hour)
		cfg := withSlowTimers(nodetest.PersistentConfig(net, 9, &disk))
		net.Partition([]transport.Addr{cfg.Transport.Addr()})
		cfg.Resolvers = nil
		g, stop := startStop(t, cfg)
		mustAdd(t, g, "kept:own", "v")
		pass(3 * time.Hour)
		wantInfo(t, g, "kept:own", "v")
		mustStop(t, stop)
		pass(10 * time.Second)
		net.Heal()
		g = start(t, withSlowTimers(nodetest.PersistentConfig(net, 9, &disk)))
		pass(10 * time.Minute)
		wantInfo(t, g, "kept:own", "v")
	})
}

// TestOnlyPersistingNodeReturnsLate stops all nodes. The nodes without a Store restart empty, and the only node
// with a Store follows 30 hours later. It must keep its entry.
func TestOnlyPersistingNodeReturnsLate(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		_, stop1 := startStop(t, withSlowTimers(nodetest.ConfigWithResolver(net, 1)))
		_, stop2 := startStop(t, withSlowTimers(nodetest.ConfigWithResolver(net, 2)))
		g, stop3 := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		pass(time.Minute)
		mustAdd(t, g, "kept:k", "v")
		pass(3 * time.Hour)
		mustStop(t, stop1)
		mustStop(t, stop2)
		mustStop(t, stop3)
		start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 1)))
		start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 2)))
		pass(30 * time.Hour)
		g = start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		pass(10 * time.Minute)
		wantInfo(t, g, "kept:k", "v")
	})
}

// missDeletion starts three nodes, of which node 3 persists entries in disk. It then stops node 3, deletes
// "kept:deleted" on another node, and lets 50 hours pass. It returns the two nodes that are still running.
func missDeletion(t *testing.T, net *gossiptest.Network, disk storage.Store) (others []*gossip.Gossip) {
	t.Helper()
	for id := range gossip.NodeID(2) {
		others = append(others, start(t, withSlowTimers(nodetest.ConfigWithResolver(net, id+1))))
	}
	g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, disk)))
	nodetest.WaitCaughtUp(t, g)
	mustAdd(t, g, "kept:deleted", "v")
	pass(3 * time.Hour)
	mustStop(t, stop)
	nodetest.MustDelete(t, others[0], "kept:deleted")
	pass(50 * time.Hour)
	return others
}

// TestOnlyPersistingNodeMissesDeletion restarts the only node with a Store after it has missed a deletion for two
// days. The deleted entry must not reappear.
func TestOnlyPersistingNodeMissesDeletion(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		others := missDeletion(t, net, &disk)
		g := start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		pass(10 * time.Minute)
		for _, x := range append(others, g) {
			wantInfo(t, x, "kept:deleted", "")
		}
	})
}

// TestPersistingNodeGetsResolversBeforeStart calls SetResolvers between New and Start on a node with persisted
// entries. It must rejoin like any restarted node and keep its entries.
func TestPersistingNodeGetsResolversBeforeStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 1)))
		start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 2)))
		g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		nodetest.WaitCaughtUp(t, g)
		mustAdd(t, g, "kept:k", "v")
		pass(3 * time.Hour)
		mustStop(t, stop)
		cfg := withSlowTimers(nodetest.PersistentConfig(net, 3, &disk))
		resolvers := cfg.Resolvers
		cfg.Resolvers = nil
		g = nodetest.New(t, cfg)
		if err := g.SetResolvers(resolvers); err != nil {
			t.Fatal(err)
		}
		stop = g.Start(t.Context())
		pass(10 * time.Minute)
		wantInfo(t, g, "kept:k", "v")
		mustStop(t, stop)
	})
}

// TestLeaveRightAfterLongDowntime restarts a node that has missed a deletion for two days, and makes it leave
// before it has compared its Store with the cluster, as when a deployment is rolled back. The deleted entry must
// not reappear on the next start.
func TestLeaveRightAfterLongDowntime(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		others := missDeletion(t, net, &disk)
		g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		for len(g.Status().Links) == 0 {
			pass(time.Millisecond)
		}
		if _, err := g.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		pass(2 * time.Second)
		mustStop(t, stop)
		g = start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		pass(10 * time.Minute)
		for _, x := range append(others, g) {
			wantInfo(t, x, "kept:deleted", "")
		}
	})
}

// TestMissedDeletionIsPersisted restarts a node that has missed a deletion for two days. The entry must stay
// deleted across further restarts.
func TestMissedDeletionIsPersisted(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disks [3]storage.Memory
		var nodes [3]*gossip.Gossip
		var stop func() error
		for i := range nodes {
			nodes[i], stop = startStop(t, withSlowTimers(nodetest.PersistentConfig(net, gossip.NodeID(i+1), &disks[i])))
		}
		for _, g := range nodes {
			nodetest.WaitCaughtUp(t, g)
		}
		mustAdd(t, nodes[2], "kept:deleted", "v")
		mustAdd(t, nodes[2], "kept:stays", "v")
		pass(3 * time.Hour)
		mustStop(t, stop)
		nodetest.MustDelete(t, nodes[0], "kept:deleted")
		pass(50 * time.Hour)
		for range 3 {
			nodes[2], stop = startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disks[2])))
			nodetest.WaitCaughtUp(t, nodes[2])
			pass(10 * time.Minute)
			for _, g := range nodes {
				wantInfo(t, g, "kept:deleted", "")
				wantInfo(t, g, "kept:stays", "v")
			}
			mustStop(t, stop)
			pass(time.Minute)
		}
	})
}

// TestMissedDeletionSurvivesCrash restarts a node that has missed a deletion for two days, and crashes it three
// seconds later, before it has caught up. The entry must not reappear on the next start. In one case a damaged
// segment makes the node rewrite its Store before the crash.
func TestMissedDeletionSurvivesCrash(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for _, isDamaged := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var disks [3]storage.Memory
			var nodes [3]*gossip.Gossip
			var stop func() error
			for i := range nodes {
				nodes[i], stop = startStop(t, withSlowTimers(nodetest.PersistentConfig(net, gossip.NodeID(i+1), &disks[i])))
			}
			pass(time.Minute)
			mustAdd(t, nodes[2], "kept:deleted", "v")
			pass(3 * time.Hour)
			mustStop(t, stop)
			nodetest.MustDelete(t, nodes[0], "kept:deleted")
			pass(50 * time.Hour)
			if isDamaged {
				addDamagedSegment(t, &disks[2])
			}
			_, stop = startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disks[2])))
			pass(3 * time.Second)
			crashed := copyOf(t, &disks[2])
			_ = stop()
			nodes[2] = start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, crashed)))
			pass(10 * time.Minute)
			for _, g := range nodes {
				wantInfo(t, g, "kept:deleted", "")
			}
		})
	}
}

// TestShortStopsDoNotAddUp stops a node for 21 hours and soon afterward for three more. Each downtime is shorter
// than TombstoneTTL, so the other nodes must accept a write that the node made while partitioned before the second
// one.
func TestShortStopsDoNotAddUp(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		others := []*gossip.Gossip{start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 1))), start(t, withSlowTimers(nodetest.ConfigWithResolver(net, 2)))}
		g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		mustAdd(t, g, "kept:first", "v")
		pass(3 * time.Hour)
		mustStop(t, stop)
		pass(21 * time.Hour)
		cfg := withSlowTimers(nodetest.PersistentConfig(net, 3, &disk))
		g, stop = startStop(t, cfg)
		pass(5 * time.Minute)
		net.Partition([]transport.Addr{cfg.Transport.Addr()})
		mustAdd(t, g, "kept:last", "v")
		nodetest.StopUnconfirmed(t, stop)
		pass(3 * time.Hour)
		net.Heal()
		start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disk)))
		pass(10 * time.Minute)
		for _, g := range others {
			wantInfo(t, g, "kept:last", "v")
		}
	})
}

// TestTombstoneLearnedAfterDowntimeIsRetained makes a node learn of a deletion after 20 hours of downtime, and
// become the only node with the tombstone. It must still have the tombstone six hours later, when a node that
// missed the deletion returns.
func TestTombstoneLearnedAfterDowntimeIsRetained(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disks [2]storage.Memory
		one, stopOne := startStop(t, withSlowTimers(nodetest.ConfigWithResolver(net, 1)))
		_, stopTwo := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 2, &disks[0])))
		_, stopThree := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disks[1])))
		pass(time.Minute)
		mustAdd(t, one, "kept:deleted", "v")
		pass(3 * time.Hour)
		mustStop(t, stopThree)
		pass(20 * time.Hour)
		mustStop(t, stopTwo)
		nodetest.MustDelete(t, one, "kept:deleted")
		_, stopThree = startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disks[1])))
		pass(5 * time.Minute)
		mustStop(t, stopOne)
		mustStop(t, stopThree)
		three := start(t, withSlowTimers(nodetest.PersistentConfig(net, 3, &disks[1])))
		pass(6 * time.Hour)
		two := start(t, withSlowTimers(nodetest.PersistentConfig(net, 2, &disks[0])))
		pass(10 * time.Minute)
		wantInfo(t, two, "kept:deleted", "")
		wantInfo(t, three, "kept:deleted", "")
	})
}

// addDamagedSegment adds a corrupt segment to the run of an existing one.
func addDamagedSegment(t *testing.T, disk storage.Store) {
	t.Helper()
	last := slices.Max(slices.Collect(maps.Keys(storedValues(t, disk, segmentPrefix))))
	nodetest.Must(t, disk.Put(t.Context(), last+"000", []byte("damaged")))
}
