package durabilitytest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file check that a node never drops an entry just because other nodes do not have it.

// The nodes stop one by one and start again in the same order, so the node that missed the write runs alone
// for more than a day.
func TestStaleNodeStartsFirst(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.stop(2)
		c.put(0, "config:k", "v")
		c.RunFor(hour)
		c.stop(0, 1)
		c.RunFor(3 * day)
		c.start(2)
		c.RunFor(day + 6*hour)
		c.start(0, 1)
		c.heal()
		c.want("config:k", "v")

		c.stop(0, 1, 2)
		c.start(0)
		c.RunFor(hour)
		c.want("config:k", "v")
	})
}

func TestStaleNodeRunsBehindPartition(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 3, func(c *cluster) {
		c.partition(62*hour, 2)
		c.put(0, "config:k", "v")
		c.RunFor(hour)
		c.stop(0, 1)
		c.RunFor(60 * hour)
		c.start(0, 1)
		c.heal()
		c.want("config:k", "v")
	})
}

// Only n2 persists the keys. The other nodes restart while it is down, so its disk has the only copy.
func TestOnlyPersistentNodeReturns(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	const keys = 1000
	run(t, 3, func(c *cluster) {
		for i := range keys {
			c.must(c.App(2).AddInfo(fmt.Sprint("config:", i), []byte("v"), 0))
		}
		c.store(2, nil)
		c.stop(2)
		c.RunFor(hour)
		c.restart(0, 1)
		c.RunFor(day + 6*hour)
		c.start(2)
		c.heal()
		for i := range c.Len() {
			if got := len(maps.Collect(c.App(i).Infos("config:"))); got != keys {
				c.Errorf("n%d has %d keys, want %d", i, got, keys)
			}
		}
	}, func(i int, cfg *gossip.Config) {
		if i != 2 {
			cfg.KeepInfos = []string{"other:"}
		}
	})
}

// The version of the write predates the partition, so peers cannot tell from its timestamp that the write is new.
func TestVersionedWriteOnIsolatedNode(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 3, func(c *cluster) {
		version := time.Now().Add(-hour)
		c.partition(30*hour, 2)
		c.RunFor(29 * hour)
		c.putAt(2, "config:k", "v", version)
		c.restart(2)
		c.heal()
		c.want("config:k", "v")
	})
}

// The network fails a few seconds before the node does, so the write reaches only the node's own disk.
func TestStoredWriteBeforeLongOutage(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.partition(hour, 2)
		c.RunFor(5 * time.Second)
		c.put(2, "config:k", "v")
		c.Crash(2)
		c.RunFor(day + 6*hour)
		c.start(2)
		c.heal()
		c.want("config:k", "v")
	})
}

func TestOtherNodesLoseTheirDisks(t *testing.T) {
	for _, absence := range []string{"stopped", "partitioned"}[:sized(1, 2, 2)] {
		t.Run(absence, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.put(2, "config:k", "v")
				c.RunFor(hour)
				if absence == "stopped" {
					c.stop(2)
				} else {
					c.partition(2*day, 2)
				}
				c.Faults(fault.Fault{Kind: fault.Wipe, At: c.Now() + hour, For: hour, Nodes: []int{0, 1}})
				c.RunFor(2 * day)
				c.start(2)
				c.heal()
				c.want("config:k", "v")
			})
		})
	}
}
