package durabilitytest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// The tests in this file check that resource use is bounded, and that a node reports when one of the bounds may
// have let a deleted key reappear.

const mayReappear = "deleted entries may reappear"

func TestDeletionOutlastsLongAbsence(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a month")
	}
	for _, how := range []string{"down", "cut off"} {
		t.Run(how, func(t *testing.T) {
			run(t, 2, func(c *cluster) {
				c.put(1, "config:deleted", "v")
				c.put(1, "config:live", "v")
				c.RunFor(hour)
				if how == "down" {
					c.stop(1)
				} else {
					c.partition(sized(3*day, 3*day, 32*day), 1)
				}
				c.delete(0, "config:deleted")
				if how == "down" {
					c.RunFor(32 * day)
					c.start(1)
				}
				c.heal()
				c.want("config:deleted", absent)
				c.want("config:live", "v")
				for i := range c.Len() {
					c.wantRetentionExceeded(i, false)
				}
			})
		})
	}
}

func (c *cluster) wantRetentionExceeded(i int, want bool) {
	count, lines := c.App(i).Stats().RetentionExceeded, c.logs[i].Count(mayReappear)
	if (count > 0) != want || (lines > 0) != want {
		c.Errorf("n%d has RetentionExceeded = %d and %d log lines %q, want reported = %v", i, count, lines, mayReappear, want)
	}
}

// All deleted keys were live when node 1 stopped, so their tombstones are exposed.
func TestTombstoneBudget(t *testing.T) {
	const budget, excess = 96, 50
	run(t, 2, func(c *cluster) {
		key := func(i int) string { return fmt.Sprint("config:", i) }
		newest := key(budget + excess - 1)
		for i := range budget + excess {
			c.must(c.App(1).AddInfo(key(i), []byte("v"), 0))
		}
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
			c.must(g.Delete(t.Context(), key(i), &gossip.WriteOptions{NoWait: true}))
			c.RunFor(time.Second)
		}
		c.RunFor(hour)
		status := g.Status()
		if status.Tombstones > budget+1 || status.TombstonesLimit != budget/8 { // one is that of the descriptor
			c.Errorf("Tombstones = %d of %d, want at most %d of %d", status.Tombstones, status.TombstonesLimit, budget+1, budget/8)
		}
		if got, want := g.Stats().TombstonesEvicted, uint64(excess); got != want {
			c.Errorf("TombstonesEvicted = %d, want %d", got, want)
		}
		if c.logs[0].Count("what=deletions") == 0 {
			c.Error("the log does not report the eviction")
		}

		c.start(1)
		c.heal()
		c.want(newest, absent) // the oldest tombstones are evicted first
		c.want("config:live", "v")
	}, withLimits(gossip.Limits{Tombstones: budget / 8}))
}

func TestShortLivedKeysAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: writes thousands of keys")
	}
	const (
		limit      = 4000
		perSecond  = 1000
		tombstones = 10
	)
	seconds := sized(8, 8, 20)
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
			if stats.InfosExpired < uint64(seconds*perSecond) || stats.TombstonesEvicted != 0 || status.Tombstones != tombstones {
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

// Every hour, one of two nodes restarts, creates a key and deletes the oldest key. Tombstones fill their room during the
// first period. After that, memory, disk use and join traffic must stay flat.
func TestResourcesAreFlatAcrossRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: simulates over a hundred restarts")
	}
	const (
		tombstoneHours = 4
		live           = 20
	)
	period := sized(40, 40, 120) // in hours, which is also the room for exposed tombstones
	type usage struct{ records, disk, join int }
	run(t, 2, func(c *cluster) {
		key := func(n int) string { return fmt.Sprintf("config:%04d", n) }
		for n := range live {
			c.put(0, key(n), "v")
		}
		var peaks [3]usage
		var joins [len(peaks)][]int
		for h := range len(peaks) * period {
			i, next := h%2, c.Now()+hour
			c.stop(i)
			sent := c.Usage(-1).Bytes
			c.start(i)
			c.must(hook.Of(c.App(i)).WaitCaughtUp(c.Context()))
			c.RunFor(time.Second)
			joins[h/period] = append(joins[h/period], int(c.Usage(-1).Bytes-sent))
			c.put(i, key(h+live), "v")
			c.delete(i, key(h))
			c.RunFor(next - c.Now())

			p, status := &peaks[h/period], c.App(i).Status()
			p.records = max(p.records, status.Infos+status.Deletions)
			p.disk = max(p.disk, c.diskBytes(i))
		}
		for p, bytes := range joins {
			// An occasional join transfers the state twice, so use the 95th percentile instead of the maximum.
			slices.Sort(bytes)
			peaks[p].join = bytes[len(bytes)*95/100]
		}
		c.Logf("peaks by period: %+v", peaks)

		if got := c.App(0).Status().Tombstones; got < period*9/10 || got > period*11/10 {
			c.Errorf("Tombstones = %d, want about %d", got, period)
		}
		// Steady growth would double the first peak in the second period and triple it in the third. The disk
		// peaks just before a compaction, which the first period need not reach at its full size.
		first, second, third := peaks[0], peaks[1], peaks[2]
		flat := func(before, after, percent int) bool { return after*100 <= before*(100+percent) }
		// No run lasts for the 30 ping intervals that end an absence, so the list of absences grows toward its bound of 512 elements.
		// A join transfers it in both directions, and a store holds several copies until it is compacted.
		const lists = 2 * 512 * 32
		if !flat(first.records, max(second.records, third.records), 10) ||
			!flat(first.join, max(second.join, third.join)-lists, 20) ||
			!flat(first.disk, second.disk-lists, 50) || !flat(second.disk, third.disk-lists, 10) {
			c.Errorf("peaks by period = %+v, want no growth after the first", peaks)
		}
	}, func(_ int, cfg *gossip.Config) {
		cfg.Timers.TombstoneTTL, cfg.Limits.Tombstones = tombstoneHours*hour, period/8
	})
}
