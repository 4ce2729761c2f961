package networktest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func podTombstoneTTL(ttl time.Duration) podOption {
	return func(_ *pod, c *grapevine.Config) {
		configure := c.Configure
		c.Configure = func(c *gossip.Config) { configure(c); c.Timers.TombstoneTTL = ttl }
	}
}

// deleteKeys deletes the keys that pod.fill writes, in one burst.
func deleteKeys(t *gossiptest.Sim, p *pod, prefix string, n int) {
	t.Helper()
	for i := range n {
		must(t, p.Delete(t.Context(), fmt.Sprint(prefix, i), &gossip.WriteOptions{NoWait: true}))
		if i%10_000 == 9_999 { // stay below Limits.Commands
			must(t, p.Sync(t.Context()))
		}
	}
	must(t, p.Sync(t.Context()))
}

// A burst of deletions that is larger than the budget still reaches every node, also through nodes that forward it.
func TestBurstOfDeletionsOverTheBudget(t *testing.T) {
	for name, rate := range map[string]int{"fast": 0, "slow": mbit / 4} {
		t.Run(name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				const budget, keys = 20, 600
				d.rate, d.with = rate, []podOption{podLimits(gossip.Limits{Tombstones: budget})}
				all := d.grow(6)
				must(t, all[0].fill("key:", keys, 1))
				t.RunFor(40 * time.Second)
				deleteKeys(t, all[1], "key:", keys)
				t.RunFor(2 * time.Minute)
				for i, p := range all {
					if n, s := p.count("key:"), p.Status(); n != 0 || s.Tombstones != budget {
						t.Errorf("pod %d has %d keys and %d tombstones, want 0 and %d", i, n, s.Tombstones, budget)
					}
				}
			})
		})
	}
}

// A member that has evicted every tombstone of a past run does not fetch them again from members with larger budgets.
func TestTombstoneBudgetsDiffer(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		small := podLimits(gossip.Limits{Tombstones: 10})
		all := []*pod{d.start(small), d.start(), d.start(), d.start(small)} // one dials, and the other is dialed
		for range 3 {
			job := d.start()
			must(t, job.fill(job.name, 200, 1))
			deleteKeys(t, job, job.name, 200)
			must(t, d.close(job))
		}
		t.RunFor(2 * time.Minute)
		wantQuiet(t, 5*time.Minute, all...)
	})
}

// TestTombstoneBudgets checks the numbers at Limits.Tombstones. Those that take more than 65,536 keys need
// GRAPEVINE_FULL=1.
func TestTombstoneBudgets(t *testing.T) {
	const ttl = 10 * time.Second
	isFull := os.Getenv("GRAPEVINE_FULL") != ""
	check := func(name string, limits gossip.Limits, f func(t *gossiptest.Sim, p *pod)) {
		t.Run(name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				p := d.start(podLimits(limits), podTombstoneTTL(ttl))
				t.RunFor(time.Minute)
				f(t, p)
			})
		})
	}
	// No member goes missing, so no tombstone is exposed, and the node reports no eviction.
	want := func(t *gossiptest.Sim, p *pod, tombstones int) {
		t.Helper()
		must(t, p.Sync(t.Context()))
		if got, lost := p.Status().Tombstones, p.Stats().TombstonesEvicted; got != tombstones || lost != 0 {
			t.Errorf("the node has %d tombstones and reports %d evictions, want %d and 0", got, lost, tombstones)
		}
	}
	churn := func(t *gossiptest.Sim, p *pod, prefix string, n int) {
		must(t, p.fill(prefix, n, 0))
		deleteKeys(t, p, prefix, n)
	}
	expire := func(t *gossiptest.Sim, p *pod, n int) gossip.Status {
		for i := 0; i < n; i += 50_000 {
			for j := i; j < min(n, i+50_000); j++ {
				must(t, p.AddInfo(fmt.Sprint("brief:", j), nil, time.Millisecond))
				if n < 50_000 && j%50 == 49 {
					t.RunFor(10 * time.Millisecond)
				}
			}
			t.RunFor(time.Second)
		}
		return p.Status()
	}

	check("retention", gossip.Limits{}, func(t *gossiptest.Sim, p *pod) {
		if got := p.Status().TombstonesLimit; got != 131_072 {
			t.Errorf("TombstonesLimit = %d, want 131072", got)
		}
		churn(t, p, "a", 10)
		t.RunFor(100 * ttl)
		want(t, p, 10)
	})
	check("explicit limit above the default", gossip.Limits{Infos: 100, Tombstones: 200}, func(t *gossiptest.Sim, p *pod) {
		for i := range 3 {
			churn(t, p, fmt.Sprint(i, ":"), 80)
		}
		want(t, p, 200)
	})
	check("125% of Infos", gossip.Limits{Infos: 100}, func(t *gossiptest.Sim, p *pod) {
		churn(t, p, "a", 80)
		churn(t, p, "b", 80)
		want(t, p, 125)
		if s := expire(t, p, 400); s.Deletions-s.Tombstones != 125 {
			t.Errorf("the node has %d expired entries, want 125", s.Deletions-s.Tombstones)
		}
		want(t, p, 125)
	})
	const bytes = 160 << 10
	check("bytes", gossip.Limits{Bytes: bytes}, func(t *gossiptest.Sim, p *pod) {
		const entry = 210 // an upper bound
		churn(t, p, "a", 700)
		want(t, p, 700)
		must(t, p.fill("b", 700, 0))
		if s := p.Status(); s.Bytes+s.DeletionBytes > bytes*23/16 || s.Bytes+s.DeletionBytes < bytes*23/16-entry {
			t.Errorf("entries and tombstones take %d bytes, want 23/16 of %d", s.Bytes+s.DeletionBytes, bytes)
		}
		kept := p.Status().Tombstones
		deleteKeys(t, p, "b", 700)
		want(t, p, kept+700)
	})
	check("bytes of expired entries", gossip.Limits{Bytes: bytes}, func(t *gossiptest.Sim, p *pod) {
		if s := expire(t, p, 400); s.DeletionBytes > bytes/16 || s.DeletionBytes < bytes/16-210 {
			t.Errorf("expired entries take %d bytes, want 1/16 of %d", s.DeletionBytes, bytes)
		}
		t.RunFor(ttl)
		if s := p.Status(); s.Deletions != 0 {
			t.Errorf("after TombstoneTTL, the node has %d expired entries, want 0", s.Deletions)
		}
	})
	if !isFull {
		return
	}
	check("default", gossip.Limits{}, func(t *gossiptest.Sim, p *pod) {
		churn(t, p, "a", 140_000)
		want(t, p, 140_000)
		t.RunFor(2 * ttl)
		want(t, p, 131_072)
		if s := expire(t, p, 70_000); s.Deletions-s.Tombstones != 65_536 {
			t.Errorf("the node has %d expired entries, want 65536", s.Deletions-s.Tombstones)
		}
	})
}

// A full node logs a few lines that name the limit, however many entries it refuses.
func TestFullNodeLogsLittle(t *testing.T) {
	for limit, limits := range map[string]gossip.Limits{"Limits.Infos": {Infos: 40}, "Limits.Bytes": {Bytes: 16 << 10}} {
		t.Run(limit, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				large := s.grow(1, 2)
				must(t, large[0].fill("a", 400, 1, 0))
				must(t, large[1].fill("b", 400, 1, 0))
				s.configure = func(_ int, c *gossip.Config) { c.Limits = limits }
				small := s.start(3)
				t.RunFor(90 * time.Second)
				lines := 0
				for line := range strings.Lines(small.log.String()) {
					if strings.Contains(line, "entry from peer refused") {
						lines++
						if !strings.Contains(line, limit) && lines < 5 {
							t.Errorf("the line does not name %s: %s", limit, line)
						}
					}
				}
				if lines == 0 || lines > 5 {
					t.Errorf("the node logged %d refusals, want 1 to 5", lines)
				}
			})
		})
	}
}
