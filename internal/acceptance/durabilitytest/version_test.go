package durabilitytest

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file check versioned writes, such as imports and defaults, and that a restart does not
// change which write wins.

func TestImportOverOldDeletionSurvivesRestart(t *testing.T) {
	run(t, 2, func(c *cluster) {
		version := time.Now()
		c.putAt(0, "config:k", "v", version)
		c.RunFor(hour)
		c.delete(0, "config:k")
		c.RunFor(30 * hour)
		c.restore(0, "config:k", "v", version, 0)
		c.RunFor(hour)
		c.want("config:k", "v")
		c.restart(1)
		c.want("config:k", "v")
		c.restart(0, 1)
		c.want("config:k", "v")
		for _, info := range c.App(1).Infos("config:k") {
			if !info.Stamp.Equal(version) {
				c.Errorf("Stamp = %v, want the imported version %v", info.Stamp, version)
			}
		}
	})
}

func TestImportLosesToRecentDeletion(t *testing.T) {
	run(t, 2, func(c *cluster) {
		version := time.Now()
		c.putAt(0, "config:k", "v", version)
		c.RunFor(hour)
		c.delete(0, "config:k")
		c.RunFor(20 * hour)
		c.restore(1, "config:k", "v", version, 0)
		c.RunFor(day) // the outcome does not change as the tombstone ages
		c.want("config:k", absent)
		c.restart(0, 1)
		c.want("config:k", absent)
	})
}

func TestImportWinsOverOldDeletionItNeverSaw(t *testing.T) {
	run(t, 3, func(c *cluster) {
		version := time.Now()
		c.partition(2*day, 2)
		c.putAt(0, "config:k", "v", version)
		c.RunFor(hour)
		c.delete(0, "config:k")
		c.RunFor(30 * hour)
		c.restore(2, "config:k", "v", version, 0)
		c.restart(2)
		c.heal()
		c.want("config:k", "v")
		c.restart(0, 1, 2)
		c.want("config:k", "v")
	})
}

// The importing node sees only an old deletion. On the other side of the partition, the key was written
// after the backup was made: before the deletion in one case, and after it in the other.
func TestImportLosesToNewerWriteAcrossPartition(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 3, func(c *cluster) {
		version := time.Now()
		keys := []string{"config:before", "config:after"}
		for _, key := range keys {
			c.putAt(0, key, "backup", version)
		}
		c.RunFor(hour)
		c.partition(2*day, 2)
		c.put(0, "config:before", "newer")
		c.RunFor(hour)
		for _, key := range keys {
			c.delete(2, key)
		}
		c.RunFor(hour)
		c.put(0, "config:after", "newer")
		c.RunFor(30 * hour)
		for _, key := range keys {
			c.restore(2, key, "backup", version, 0)
			if got := c.get(2, key); got != "backup" {
				c.Errorf("GetInfo(%q) after the import = %q, want %q", key, got, "backup")
			}
		}
		c.heal()
		for _, key := range keys {
			c.want(key, "newer")
		}
		c.restart(0, 1, 2)
		for _, key := range keys {
			c.want(key, "newer")
		}
	})
}

// The tombstone has a timestamp in the future, because it replaced a value from a node with a wrong clock.
func TestWriteOverFutureTombstoneSurvivesRestart(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.putAt(0, "config:k", "wrong", time.Now().Add(mistakenLead))
		c.RunFor(hour)
		c.delete(0, "config:k")
		c.RunFor(30 * hour)
		c.put(0, "config:k", "v")
		c.RunFor(hour)
		c.want("config:k", "v")
		c.restart(1)
		c.want("config:k", "v")
	})
}

// Two nodes write a default value with the same version, so the identity of the writers breaks the tie.
func TestTieBetweenDefaultsSurvivesRestart(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.partition(hour, 1)
		c.putAt(1, "config:k", "from n1", time.Unix(1, 0))
		c.Crash(1)
		c.putAt(0, "config:k", "from n0", time.Unix(1, 0))
		c.RunFor(2 * hour)
		c.start(1)
		c.heal()
		winner := c.get(0, "config:k")
		if winner == absent {
			c.Fatal("both defaults are lost")
		}
		c.want("config:k", winner)
		for _, first := range []int{1, 0} {
			c.stop(0, 1)
			c.start(first)
			c.RunFor(hour)
			c.want("config:k", winner)
			c.start(1 - first)
			c.heal()
			c.want("config:k", winner)
		}
	})
}

// The importing node already holds the version that it imports, so it has no new value to send. The import must
// still override the deletion that the node missed, even if the value has a TTL.
func TestImportOfHeldVersionWinsOverOldDeletion(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for _, ttl := range []time.Duration{0, 5 * day} {
		run(t, 3, func(c *cluster) {
			version := time.Now()
			c.store(0, c.App(0).Put(t.Context(), "config:k", []byte("v"), &gossip.WriteOptions{Version: version, TTL: ttl, NoWait: true}))
			c.RunFor(hour)
			c.partition(2*day, 2)
			c.delete(0, "config:k")
			c.RunFor(30 * hour)
			c.restore(2, "config:k", "v", version, ttl)
			c.heal()
			c.want("config:k", "v")
			c.restart(0, 1, 2)
			c.want("config:k", "v")
		})
	}
}

// The deletion is old, but has a timestamp in the future, because the deleted value had one. An import that has not seen
// the deletion must override it, however recent its version is.
func TestImportWinsOverOldDeletionWithFutureStamp(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	for _, tt := range []struct {
		name    string
		version time.Duration // after the start of the test
		isHeld  bool          // the importing node has received the deleted value
	}{
		{name: "current version", version: 30 * hour},
		{name: "future version", version: 4 * day},
		{name: "deleted version", version: 5 * day, isHeld: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				began := time.Now()
				if !tt.isHeld {
					c.partition(2*day, 2)
				}
				c.putAt(0, "config:k", "v", began.Add(5*day))
				c.RunFor(hour)
				if tt.isHeld {
					c.partition(2*day, 2)
				}
				c.delete(0, "config:k")
				c.RunFor(30 * hour)
				c.putAt(2, "config:k", "v", began.Add(tt.version))
				c.heal()
				c.want("config:k", "v")
				c.restart(0, 1, 2)
				c.want("config:k", "v")
			})
		})
	}
}

// A versioned deletion loses to a newer value, which then expires. The deleted version must not return.
func TestVersionedDeletionOutlivesNewerValue(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 3, func(c *cluster) {
		version := time.Now()
		c.partition(4*day, 2)
		c.putAt(2, "config:k", "old", version)
		c.RunFor(hour)
		c.store(0, c.App(0).AddInfo("config:k", []byte("new"), hour))
		c.store(0, c.App(0).Delete(t.Context(), "config:k", &gossip.WriteOptions{Version: version, NoWait: true}))
		c.RunFor(3 * day)
		c.heal()
		c.want("config:k", "")
	})
}
