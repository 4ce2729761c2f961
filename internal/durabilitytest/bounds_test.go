package durabilitytest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// The tests in this file check that resource use is bounded, and that a node reports when a bound may have
// revived a deleted key.

const mayComeBack = "deleted infos may come back"

func TestRetentionExceededByAbsentNode(t *testing.T) {
	for _, tc := range []struct {
		days     time.Duration
		reported bool
	}{{days: 29}, {days: 32, reported: true}} {
		t.Run(fmt.Sprintf("days=%d", tc.days), func(t *testing.T) {
			run(t, 2, func(c *cluster) {
				c.put(1, "config:deleted", "v")
				c.RunFor(hour)
				c.stop(1)
				c.delete(0, "config:deleted")
				c.RunFor(tc.days * day)
				c.start(1)
				c.heal()
				c.want("config:deleted", c.get(0, "config:deleted"))
				for i := range c.Len() {
					c.wantRetentionExceeded(i, tc.reported)
				}
			})
		})
	}
}

func TestRetentionExceededByPartition(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.put(1, "config:deleted", "v")
		c.put(1, "config:live", "v")
		c.RunFor(hour)
		c.partition(32*day, 1)
		c.delete(0, "config:deleted")
		c.heal()
		c.want("config:deleted", c.get(0, "config:deleted"))
		c.want("config:live", "v")
		c.wantRetentionExceeded(0, true)
	})
}

func (c *cluster) wantRetentionExceeded(i int, want bool) {
	count, lines := c.App(i).Stats().RetentionExceeded, c.logs[i].count(mayComeBack)
	if (count > 0) != want || (lines > 0) != want {
		c.Errorf("n%d has RetentionExceeded = %d and %d log lines %q, want reported = %v", i, count, lines, mayComeBack, want)
	}
}

func TestTombstoneBudget(t *testing.T) {
	const budget, excess = 100, 50
	run(t, 2, func(c *cluster) {
		key := func(i int) string { return fmt.Sprint("config:", i) }
		newest := key(budget + excess - 1)
		c.put(1, newest, "v")
		c.put(1, "config:live", "v")
		c.RunFor(hour)
		c.stop(1)

		g := c.App(0)
		for i := range budget + excess {
			if i == budget {
				if got := g.Stats().TombstonesEvicted; got != 0 {
					c.Errorf("TombstonesEvicted within the budget = %d, want 0", got)
				}
			}
			c.must(g.DeleteInfo(key(i)))
			c.RunFor(time.Second)
		}
		c.RunFor(hour)
		status := g.Status()
		if status.Tombstones > budget || status.TombstonesLimit != budget {
			c.Errorf("Tombstones = %d of %d, want at most %d of %[3]d", status.Tombstones, status.TombstonesLimit, budget)
		}
		if got, want := g.Stats().TombstonesEvicted, uint64(budget+excess-status.Tombstones); got != want {
			c.Errorf("TombstonesEvicted = %d, want %d", got, want)
		}
		if c.logs[0].count("what=deletions") == 0 {
			c.Error("the log does not report the eviction")
		}

		c.start(1)
		c.heal()
		c.want(newest, absent) // the oldest tombstones are evicted first
		c.want("config:live", "v")
	}, withLimits(gossip.Limits{Tombstones: budget}))
}

func TestShortLivedKeysAreBounded(t *testing.T) {
	const (
		limit      = 4000
		perSecond  = 1000
		seconds    = 20
		tombstones = 10
	)
	run(t, 3, func(c *cluster) {
		for i := range tombstones {
			c.put(2, fmt.Sprint("config:", i), "v")
		}
		c.RunFor(hour)
		c.stop(2)
		for i := range tombstones {
			c.delete(0, fmt.Sprint("config:", i))
		}
		for n := range seconds * perSecond {
			c.must(c.App(0).AddInfo(fmt.Sprint("event:", n), nil, time.Second))
			if (n+1)%(perSecond/10) != 0 {
				continue
			}
			c.RunFor(time.Second / 10)
			for i := range 2 {
				if got, most := c.App(i).Status().Deletions, limit+limit/4+tombstones; got > most {
					c.Fatalf("n%d remembers %d records after %d keys, want at most %d", i, got, n+1, most)
				}
			}
		}
		c.RunFor(hour)
		for i := range 2 {
			stats, status := c.App(i).Stats(), c.App(i).Status()
			if stats.InfosExpired < seconds*perSecond || stats.TombstonesEvicted != 0 || status.Tombstones != tombstones {
				c.Errorf("n%d has %d expired keys, %d evictions and %d tombstones; want at least %d, 0 and %d",
					i, stats.InfosExpired, stats.TombstonesEvicted, status.Tombstones, seconds*perSecond, tombstones)
			}
		}
		c.start(2)
		c.heal()
		for i := range tombstones {
			c.want(fmt.Sprint("config:", i), absent)
		}
	}, withLimits(gossip.Limits{Infos: limit}))
}
