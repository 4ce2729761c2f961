package gossip_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// withSlowTimers lengthens the ping and refresh intervals of cfg, so that simulating several days takes little CPU time.
func withSlowTimers(cfg gossip.Config) gossip.Config {
	cfg.Timers.Ping, cfg.Timers.Sentinel, cfg.Timers.ClusterID = time.Minute, time.Hour, time.Hour
	return cfg
}

// TestRemovedEntryStaysRemovedAfterClusterOutage removes an entry while node 3 is down, and then stops all nodes
// for a week, which is longer than TombstoneTTL. The entry must not reappear, because tombstones age only while the
// cluster runs.
func TestRemovedEntryStaysRemovedAfterClusterOutage(t *testing.T) {
	skipIfShort(t, "simulates a long period")
	for _, tt := range []struct {
		name string
		end  func(g *gossip.Gossip, key string) error
		runs time.Duration // how long the cluster runs after the removal
	}{
		{"deleted", func(g *gossip.Gossip, key string) error { return g.Delete(t.Context(), key, noWait) }, 3 * time.Hour},
		{"replaced by one with a TTL of an hour", func(g *gossip.Gossip, key string) error {
			return g.AddInfo(key, []byte("new"), time.Hour)
		}, 10 * time.Minute},
	} {
		if raceEnabled && tt.runs > time.Hour {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var stores [3]storage.Memory
				nodes, stop := startPersistent(t, net, stores[:])
				mustAdd(t, nodes[2], "kept:ends", "old")
				mustAdd(t, nodes[2], "kept:stays", "v")
				pass(3 * time.Hour)
				stop(2)
				if err := tt.end(nodes[0], "kept:ends"); err != nil {
					t.Fatal(err)
				}
				pass(tt.runs)
				stop(1)
				stop(0)
				time.Sleep(7 * 24 * time.Hour)

				nodes, stop = startPersistent(t, net, stores[:])
				pass(time.Second)
				for i, g := range nodes {
					wantInfo(t, g, "kept:ends", "")
					wantInfo(t, g, "kept:stays", "v")
					stop(i)
				}
			})
		})
	}
}

// TestPartitionedNodeAppliesMissedDeletion partitions a node for 50 hours, during which the others delete an entry.
// After the partition heals, the node must apply the old tombstone and notify its watch, and the entry that it
// wrote while partitioned must reach the others.
func TestPartitionedNodeAppliesMissedDeletion(t *testing.T) {
	skipIfShort(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes := make([]*gossip.Gossip, 4)
		var last transport.Addr
		for i := range nodes[1:] {
			cfg := withSlowTimers(configWithResolver(net, gossip.NodeID(i+1)))
			last = cfg.Transport.Addr()
			nodes[i+1] = start(t, cfg)
		}
		for _, g := range nodes[1:] {
			waitCaughtUp(t, g)
		}
		mustAdd(t, nodes[1], "deleted", "v")
		mustAdd(t, nodes[3], "stays", "v")
		pass(time.Minute)
		net.Partition([]transport.Addr{last})
		pass(time.Hour)
		mustDelete(t, nodes[2], "deleted")
		mustAdd(t, nodes[3], "alone", "v")
		pass(50 * time.Hour)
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
		pass(10 * time.Minute)
		for _, g := range nodes[1:] {
			wantInfo(t, g, "deleted", "")
			wantInfo(t, g, "stays", "v")
			wantInfo(t, g, "alone", "v")
		}
		if len(deleted) != 1 {
			t.Errorf("a watch sees %d deletions, want 1", len(deleted))
		}
	})
}
