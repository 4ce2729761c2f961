package durabilitytest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file check that a deleted key stays deleted for as long as its tombstone is retained.

func TestDeletionHoldsAgainstAbsentNode(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	run(t, 2, func(c *cluster) {
		c.put(1, "config:deleted", "v")
		c.put(1, "config:live", "v")
		c.RunFor(hour)
		c.stop(1)
		c.delete(0, "config:deleted")
		c.RunFor(15 * day)
		c.restart(0) // the tombstone has to survive on disk
		c.RunFor(14 * day)
		c.start(1)
		c.heal()
		c.want("config:deleted", absent)
		c.want("config:live", "v")
	})
}

// Each side of the partition has two nodes and deletes a different key.
func TestDeletionsHoldAcrossPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: simulates a long partition")
	}
	run(t, 4, func(c *cluster) {
		for _, key := range []string{"config:left", "config:right", "config:live"} {
			c.put(0, key, "v")
		}
		c.RunFor(hour)
		c.partition(sized(3*day, 3*day, 29*day), 2, 3)
		c.delete(0, "config:left")
		c.delete(3, "config:right")
		c.heal()
		c.want("config:left", absent)
		c.want("config:right", absent)
		c.want("config:live", "v")
	})
}

func TestDeletionOnIsolatedNode(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 3, func(c *cluster) {
		c.put(0, "config:k", "v")
		c.RunFor(hour)
		c.partition(2*day, 2)
		c.RunFor(hour)
		c.delete(2, "config:k")
		c.heal()
		c.want("config:k", absent)
	})
}

func TestDeletionHoldsWhenStaleNodeStartsFirst(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.put(2, "config:k", "v")
		c.RunFor(hour)
		c.stop(2)
		c.delete(0, "config:k")
		c.RunFor(3 * day)
		c.stop(0, 1)
		c.start(2)
		c.RunFor(hour / 6)
		c.start(0, 1)
		c.heal()
		c.want("config:k", absent)
	})
}

// A tombstone ages only while its node runs.
func TestDeletionSurvivesLongShutdown(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.put(1, "config:k", "v")
		c.RunFor(hour)
		c.stop(1)
		c.delete(0, "config:k")
		c.stop(0)
		c.RunFor(90 * day)
		c.start(1, 0)
		c.heal()
		c.want("config:k", absent)
	})
}

// n1 evicts a tombstone that n2 still has, and n0 returns with the deleted value. Either outcome is allowed,
// but all nodes must reach the same one.
func TestConvergenceAfterEarlyEviction(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.put(0, "config:k", "v")
		c.RunFor(hour)
		c.stop(0)
		c.delete(1, "config:k")
		c.RunFor(hour)
		c.partition(hour, 2)
		for i := range 100 {
			c.must(c.App(1).Delete(t.Context(), fmt.Sprint("session:", i), &gossip.WriteOptions{NoWait: true}))
		}
		// Reusing keys leaves too few tombstones to make n2 evict any.
		for i := 70; i < 100; i++ {
			c.must(c.App(1).AddInfo(fmt.Sprint("session:", i), nil, 0))
		}
		c.RunFor(hour / 6)
		c.start(0)
		c.heal()
		c.want("config:k", c.get(1, "config:k"))
	}, withLimits(gossip.Limits{Infos: 64}))
}

// More keys expire than the node can track. Evicting their records must not evict the tombstone.
func TestExpiredKeysDoNotReviveDeletion(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.put(2, "config:flag", "on")
		c.RunFor(hour)
		c.Crash(2)
		c.delete(0, "config:flag")
		for i := range 300 {
			c.must(c.App(1).AddInfo(fmt.Sprint("event:", i), nil, time.Second))
			c.RunFor(100 * time.Millisecond)
		}
		c.RunFor(hour)
		c.start(2)
		c.heal()
		c.want("config:flag", absent)
	}, withLimits(gossip.Limits{Infos: 100}))
}
