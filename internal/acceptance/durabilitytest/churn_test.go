package durabilitytest

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// churn writes n keys under prefix on node i, and deletes them a second later.
func (c *cluster) churn(i int, prefix string, n int, opts gossip.WriteOptions) {
	opts.NoWait = true
	for k := range n {
		c.must(c.App(i).Put(c.Context(), fmt.Sprint(prefix, k), nil, &opts))
	}
	c.RunFor(time.Second)
	for k := range n {
		c.must(c.App(i).Delete(c.Context(), fmt.Sprint(prefix, k), &opts))
	}
}

// churnExposed is like churn, but leaves exposed tombstones. The keys have an old version, so an absent node may hold them.
func (c *cluster) churnExposed(i int, prefix string, n int) {
	c.churn(i, prefix, n, gossip.WriteOptions{Version: time.Unix(1, 0)})
}

// A flag is deleted while a node is away, and many other keys come and go before the node returns.
func TestChurnDoesNotBringBackADeletedKey(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	for name, tt := range map[string]struct {
		prefix string
		opts   gossip.WriteOptions
	}{
		"sessions":           {"config:", gossip.WriteOptions{Ephemeral: true}},
		"jobs":               {"job:", gossip.WriteOptions{}},
		"persisted jobs":     {"config:job:", gossip.WriteOptions{}},
		"entries with a TTL": {"cache/", gossip.WriteOptions{TTL: hour}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.put(2, "config:flag", "on")
				c.RunFor(hour)
				c.stop(2)
				c.delete(0, "config:flag")
				for round := range 10 {
					c.churn(round%2, fmt.Sprint(tt.prefix, round, "x"), 40, tt.opts)
					c.RunFor(6 * hour)
					if round == 5 {
						c.restart(0, 1)
					}
				}
				if held, lost := c.App(0).Status().Tombstones, c.App(0).Stats().TombstonesEvicted; held > 200 || lost > 0 {
					c.Errorf("the node holds %d of 400 tombstones, and reports %d evictions; want at most 200, and none", held, lost)
				}
				c.start(2)
				c.heal()
				c.want("config:flag", absent)
				c.wantRetentionExceeded(0, false)
			}, withLimits(gossip.Limits{Tombstones: 100}))
		})
	}
}

// All tombstones are exposed, and the keys differ only in words with digits, which the node takes for identifiers. Only the setting
// therefore keeps the flag deleted. One node with the setting is enough, once the others can reach it.
func TestProtectedDeletionHoldsAgainstAbsentNode(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	for name, protectors := range map[string][]int{"no node": nil, "one node": {1}, "all nodes": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.put(2, "config:1:flag1", "on")
				c.RunFor(hour)
				c.stop(2)
				c.delete(0, "config:1:flag1")
				for round := range 6 {
					c.churnExposed(round%2, fmt.Sprint("config:", round, ":job"), 60)
					c.RunFor(9 * hour)
					if round == 3 {
						c.restart(0, 1)
					}
				}
				c.start(2)
				c.heal()
				if got := c.get(0, "config:1:flag1"); (got == absent) != (protectors != nil) {
					c.Errorf("the flag is %q, want it to return only without the setting", got)
				}
				c.want("config:1:flag1", c.get(0, "config:1:flag1"))
			}, func(i int, cfg *gossip.Config) {
				cfg.Limits.Tombstones = 12 // room for 96 exposed tombstones
				if slices.Contains(protectors, i) {
					cfg.ProtectDeletions = []string{"config:*:flag"}
				}
			})
		})
	}
}

// The tombstones of ephemeral entries are gone within two lifetimes, however the entries have ended.
func TestEndedSessionsLeaveNothing(t *testing.T) {
	const ttl = 30 * time.Second
	ephemeral := gossip.WriteOptions{Ephemeral: true, TTL: ttl}
	run(t, 3, func(c *cluster) {
		c.churn(0, "config:a", 100, ephemeral)
		for k := range 100 {
			c.must(c.App(1).Put(c.Context(), fmt.Sprint("config:b", k), nil, &ephemeral))
		}
		c.stop(1) // deletes its ephemeral entries, and later loads their tombstones from disk
		c.start(1)
		c.RunFor(2 * ttl)
		for i := range 3 {
			if s := c.App(i).Status(); s.Deletions > 0 {
				c.Errorf("n%d has %d deleted or expired entries, want none", i, s.Deletions)
			}
		}
	})
}

// A node that missed the deletion of a session shows the session no longer than its TTL, although the tombstone is gone.
func TestSessionDoesNotOutliveItsTombstone(t *testing.T) {
	for name, leave := range map[string]func(*cluster){
		"partitioned": func(c *cluster) { c.partition(3*hour, 2) },
		"stopped":     func(c *cluster) { c.stop(2) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.must(c.App(0).Put(c.Context(), "config:session", []byte("v"), &gossip.WriteOptions{Ephemeral: true, TTL: hour}))
				c.RunFor(hour / 6)
				leave(c)
				c.delete(0, "config:session")
				c.RunFor(2 * hour)
				if !c.Up(2) {
					c.start(2)
				}
				c.want("config:session", absent)
				c.heal()
				c.want("config:session", absent)
			})
		})
	}
}

func TestOperatorLearnsOfBusyPrefix(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	const room, unlimited, warning = 200, math.MaxInt64, "tombstones are approaching their budget"
	run(t, 2, func(c *cluster) {
		want := func(prefix string, least, most time.Duration, warnings int) {
			if s := c.App(0).Status(); s.BusyPrefix != prefix || s.Retention < least || s.Retention > most {
				c.Errorf("hour %d: BusyPrefix = %q and Retention = %v, want %q and %v to %v", c.Now()/hour, s.BusyPrefix, s.Retention, prefix, least, most)
			}
			if got := c.logs[0].Count(warning); got != warnings {
				c.Errorf("hour %d: the node has logged %d warnings, want %d", c.Now()/hour, got, warnings)
			}
		}
		c.put(1, "config:job:first0", "v")
		c.RunFor(hour)
		c.stop(1)
		c.delete(0, "config:job:first0")
		c.churnExposed(0, "config:job:first", room*7/10)
		c.RunFor(2 * hour)
		want("", unlimited, unlimited, 0)

		c.churnExposed(0, "config:job:second", room*2/10)
		c.RunFor(2 * hour)
		want("config:job:", unlimited, unlimited, 1)
		if c.logs[0].Count("prefix=config:job: oldest=") != 1 || c.App(0).Stats().TombstonesEvicted > 0 ||
			c.logs[0].Count("raise Limits.Tombstones") != 1 {
			c.Errorf("the warning does not name the prefix and the setting, or comes too late:\n%s", c.logs[0])
		}

		c.churnExposed(0, "config:job:third", room/2)
		c.RunFor(hour)
		want("config:job:", 5*hour, 5*hour+5*time.Second, 1)
		if c.logs[0].Count("retention=4m2s stale_if_absent_before=") == 0 || c.logs[0].Count("prefix=config:job:") < 2 {
			c.Errorf("the report of the eviction does not name the retention and the prefix:\n%s", c.logs[0])
		}

		c.start(1)
		c.heal()
		c.want("config:job:first0", "v")
		c.wantRetentionExceeded(0, true)
		if got := c.App(1).Status().Retention; got > 12*hour {
			c.Errorf("the node that has returned reports a Retention of %v, want about that of its peer", got)
		}
	}, withLimits(gossip.Limits{Tombstones: room / 8}))
}

// The disk has a permanent value, the ephemeral entry that replaced it, and the tombstone, in separate chunks. Neither the end
// of the tombstone nor a compaction may uncover the first.
func TestEndedSessionUncoversNothing(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	run(t, 2, func(c *cluster) {
		c.put(1, "config:k", "permanent")
		c.RunFor(hour)
		c.stop(1)
		c.store(0, c.App(0).Put(c.Context(), "config:k", []byte("session"), &gossip.WriteOptions{Ephemeral: true}))
		c.delete(0, "config:k")
		for round := range 3 {
			c.churn(0, fmt.Sprint("config:", round, "x"), 200, gossip.WriteOptions{Ephemeral: true})
			c.RunFor(2 * day)
			c.restart(0)
			c.want("config:k", absent)
		}
		c.start(1)
		c.heal()
		c.want("config:k", absent)
	}, withLimits(gossip.Limits{Tombstones: 20}))
}

// A user logs out and in again at the same instant, and later the node of another user crashes after a logout.
func TestTombstoneEndsOnlyItsOwnSession(t *testing.T) {
	ephemeral := &gossip.WriteOptions{Ephemeral: true, NoWait: true}
	run(t, 3, func(c *cluster) {
		c.must(c.App(0).Put(c.Context(), "user:1", []byte("first"), ephemeral))
		c.must(c.App(0).Delete(c.Context(), "user:1", ephemeral))
		c.must(c.App(0).Put(c.Context(), "user:1", []byte("second"), ephemeral))
		c.churn(2, "user:2x", 10, *ephemeral)
		c.RunFor(time.Second)
		c.Crash(2)
		c.RunFor(2 * hour)
		c.want("user:1", "second")
		if n := c.App(1).Status().Tombstones; n > 0 {
			c.Errorf("Tombstones = %d, want 0", n)
		}
	})
}

// One node has evicted a tombstone that another still has. The value returns through the first node, and must go again.
func TestLargerBudgetProtectsTheCluster(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.put(2, "config:job:first", "v")
		c.RunFor(hour)
		c.stop(2)
		c.delete(0, "config:job:first")
		c.churnExposed(0, "config:job:", 50)
		c.RunFor(hour)
		c.partition(3*hour, 1)
		c.start(2)
		c.RunFor(2 * hour)
		if got := c.get(0, "config:job:first"); got == absent {
			c.Fatal("the value has not returned to the node with the small budget, so there is nothing to test")
		}
		c.heal()
		c.want("config:job:first", absent)
	}, func(i int, cfg *gossip.Config) { cfg.Limits.Tombstones = []int{3, 1000, 3}[i] })
}
