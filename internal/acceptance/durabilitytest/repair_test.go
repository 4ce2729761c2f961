package durabilitytest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

const blockedVersion = "versioned write had no effect"

// putBlocked writes key on node i with the current time as its version, which a timestamp in the future must block.
func (c *cluster) putBlocked(i int, key, value string) {
	err := c.App(i).Put(c.Context(), key, []byte(value), &gossip.WriteOptions{Version: time.Now()})
	if !errors.Is(err, gossip.ErrOldVersion) {
		c.Errorf("Put(%s) on n%d = %v, want ErrOldVersion", key, i, err)
	}
}

// wantPastStamp checks that the timestamp of key is at most the current time on all nodes.
func (c *cluster) wantPastStamp(key string) {
	for i := range c.Len() {
		if e, err := c.App(i).Explain(key); err != nil || e.Info.Stamp.After(time.Now()) {
			c.Errorf("n%d has %s with the timestamp %v (error %v), want one in the past", i, key, e.Info.Stamp, err)
		}
	}
}

// A key gets a version that is far ahead. Whatever the operator has tried first, correct versions are reported as blocked until
// the key is repaired, and take effect from then on.
func TestRepairOfVersionFromTheFuture(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	const key = "config:row"
	for name, try := range map[string]func(*cluster){
		"nothing":        func(*cluster) {},
		"put":            func(c *cluster) { c.put(1, key, "tried") },
		"delete":         func(c *cluster) { c.delete(1, key) },
		"delete and put": func(c *cluster) { c.delete(1, key); c.put(1, key, "tried") },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(c *cluster) {
				c.putAt(0, key, "wrong", time.Now().Add(mistakenLead))
				c.RunFor(hour)
				try(c)
				c.RunFor(hour)
				before := c.get(0, key)
				c.putBlocked(0, key, "blocked")
				c.RunFor(hour)
				c.want(key, before)
				if n, lines := c.App(0).Stats().VersionsBlocked, c.logs[0].Count(blockedVersion); n != 1 || lines != 1 {
					c.Errorf("VersionsBlocked = %d, with %d log lines, want 1 and 1", n, lines)
				}

				c.must(c.App(1).Put(c.Context(), key, []byte("repaired"), &gossip.WriteOptions{Version: time.Now(), Repair: true, Stored: true}))
				c.RunFor(hour)
				c.want(key, "repaired")
				for round := range 2 {
					for i := range 3 {
						c.put(i, key, "ordinary") // must not take the mistaken timestamp from any memory of it
						c.RunFor(hour)
						c.wantPastStamp(key)
						c.putAt((i+1)%3, key, "updated", time.Now())
						c.RunFor(hour)
						c.want(key, "updated")
					}
					if round == 0 {
						if n := c.App(0).Stats().VersionsBlocked + c.App(1).Stats().VersionsBlocked; n != 1 {
							c.Errorf("after the repair, VersionsBlocked = %d, want it to stay at 1", n)
						}
						c.restart(0, 1, 2)
					}
				}
			})
		})
	}
}

// A node is away with the mistaken version. The operator deletes the key, and repairs it once that node has returned.
func TestRepairWaitsForAbsentNode(t *testing.T) {
	const key = "config:row"
	run(t, 3, func(c *cluster) {
		c.putAt(2, key, "wrong", time.Now().Add(mistakenLead))
		c.RunFor(hour)
		c.stop(2)
		c.delete(0, key)
		c.RunFor(5 * hour)
		c.start(2)
		c.heal()
		c.must(c.App(0).Put(c.Context(), key, []byte("repaired"), &gossip.WriteOptions{Version: time.Now(), Repair: true}))
		c.restart(2)
		c.want(key, "repaired")
	})
}

func TestRepairChangesNothingElse(t *testing.T) {
	const key = "config:row"
	run(t, 2, func(c *cluster) {
		g, began := c.App(0), time.Now()
		repair := func(value []byte, opts gossip.WriteOptions) error {
			opts.Repair = true
			return g.Put(c.Context(), key, value, &opts)
		}
		c.putAt(0, key, "newer", began)
		c.must(repair([]byte("older"), gossip.WriteOptions{Version: began.Add(-hour)}))
		c.RunFor(hour / 10)
		c.want(key, "newer")
		c.delete(0, key)
		c.must(repair([]byte("older"), gossip.WriteOptions{Version: began.Add(-hour)}))
		c.RunFor(hour)
		c.want(key, absent)

		c.putAt(0, key, "wrong", began.Add(mistakenLead))
		for _, tt := range []struct {
			value []byte
			opts  gossip.WriteOptions
			want  error
		}{
			{nil, gossip.WriteOptions{}, gossip.ErrConfig},
			{nil, gossip.WriteOptions{Version: began, NoWait: true}, gossip.ErrConfig},
			{nil, gossip.WriteOptions{Version: began, Ephemeral: true}, gossip.ErrConfig},
			{nil, gossip.WriteOptions{Version: began, TTL: hour / 2}, gossip.ErrExpired},
			{make([]byte, 2<<20), gossip.WriteOptions{Version: began}, gossip.ErrTooLarge},
		} {
			if err := repair(tt.value, tt.opts); !errors.Is(err, tt.want) {
				c.Errorf("Put with %+v = %v, want %v", tt.opts, err, tt.want)
			}
		}
		c.RunFor(hour)
		c.want(key, "wrong")
	})
}

// An ordinary write during a repair takes over the timestamp of the tombstone. The repair must not report success.
func TestRepairReportsConcurrentWrite(t *testing.T) {
	const key = "config:row"
	run(t, 2, func(c *cluster) {
		c.putAt(0, key, "wrong", time.Now().Add(mistakenLead))
		other := c.App(1)
		c.RunFor(hour)
		c.whenAbsent(1, key, func() { _ = other.AddInfo(key, []byte("concurrent"), 0) })
		if err := c.App(0).Put(c.Context(), key, []byte("repaired"), &gossip.WriteOptions{Version: time.Now(), Repair: true}); err == nil {
			c.Error("Put with Repair = nil, want an error")
		}
		c.want(key, "concurrent")
	})
}

// A node writes while its clock is ahead, and the clock is then corrected. Its versioned writes are reported as blocked
// until that time, and take effect afterward without a repair.
func TestVersionBlockedByOwnClock(t *testing.T) {
	const key = "config:row"
	run(t, 1, func(c *cluster) {
		c.Faults(fault.Fault{Kind: fault.Clock, At: c.Now(), For: hour, Nodes: []int{0}, Amount: (10 * hour).Seconds()})
		c.RunFor(hour / 2)
		c.put(0, key, "early")
		c.RunFor(6 * hour)
		c.putBlocked(0, key, "updated")
		c.want(key, "early")
		c.RunFor(6 * hour)
		c.putAt(0, key, "updated", time.Now())
		c.want(key, "updated")
		if n := c.App(0).Stats().VersionsBlocked; n != 1 {
			c.Errorf("VersionsBlocked = %d, want 1", n)
		}
	})
}

// The warning about a timestamp in the future names the writer, and not the node that has forwarded the entry.
func TestFutureVersionIsLoggedWithItsWriter(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.stop(2)
		c.putAt(0, "row", "wrong", time.Now().Add(mistakenLead))
		c.RunFor(hour)
		c.Crash(0)
		c.start(2)
		c.RunFor(hour)
		if c.logs[2].Count("clock is ahead") != 1 || c.logs[2].Count("node=1 name=n1") > 0 {
			c.Errorf("the log has no warning, or gives node 1 the name of node 2:\n%s", c.logs[2])
		}
	}, func(i int, cfg *gossip.Config) { cfg.Name = fmt.Sprint("n", i) })
}
