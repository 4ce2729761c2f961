package core_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// churn writes and deletes a permanent key on node 1, a millisecond after the previous call.
func churn(w *world, key string) {
	w.now, w.steps = w.now+ms, 0
	w.add(1, key, "v", 0)
	w.remove(1, key)
	w.nodes[1].replies = nil
}

// jump advances time by d nanoseconds without the steps in between, which a node without links does not need.
func (w *world) jump(d int64) {
	w.now, w.steps = w.now+d, 0
	w.run(0)
}

// letters returns a distinct word without digits for each i.
func letters(i int) string {
	return strings.Map(func(c rune) rune { return c - '0' + 'a' }, fmt.Sprintf("%05d", i))
}

func TestBusyPrefixEvictsItsOwnTombstones(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: takes many steps")
	}
	const budget, flags = 1000, 20
	format := func(f string) func(int) string { return func(i int) string { return fmt.Sprintf(f, i) } }
	uuid := func(i int) string {
		h := wire.Hash(uint64(i))
		return fmt.Sprintf("%08x-%04x-%04x", uint32(h), uint16(h>>32), uint16(h>>48))
	}
	randomID := func(i int) string {
		return base64.RawURLEncoding.EncodeToString(binary.AppendUvarint(nil, wire.Hash(uint64(i))))
	}
	for _, tt := range []struct {
		flag, busy func(int) string
		want       string // the busy prefix, or "" if several are equally busy
	}{
		{format("flag:%d"), format("job:%d"), "job:"},
		{letters, format("job-%d"), "job-"},
		{letters, format("job%d"), "*"},
		{format("flag:%d"), uuid, "*"},
		{format("flag:%d"), func(i int) string { return "job:" + uuid(i) }, "job:"},
		{format("flag:%d"), func(i int) string { return "job:" + letters(i) }, "job:"},
		{format("/app/flags/%d"), format("/app/jobs/%d"), "/app/jobs/"},
		{format("v1/flags/%d"), format("v1/jobs/%d"), "*/jobs/"},
		{format("tenant:ab:block:%d"), func(i int) string { return fmt.Sprintf("tenant:%s:job:%d", letters(i%50), i) }, "tenant:*:job:"},
		{func(i int) string { return "user:" + letters(i) + ":blocked" }, func(i int) string { return "user:" + letters(i) + ":job" }, "user:*:job"},
		{format("block:%d"), func(i int) string { return fmt.Sprintf("%s:job:%d", letters(i%50), i) }, "*:job:"},
		{func(i int) string { return "block:" + letters(i) }, func(i int) string { return fmt.Sprint(letters(i), ":", i) }, "*"},
		{func(i int) string { return "block:" + letters(i) }, randomID, "*"},
		{format("flag:%d"), format("job:2026-01-01-%d"), "job:"},
		{format("user:%d:blocked"), format("user:%d:job"), "user:*:job"},
		{format("flag:%d"), func(i int) string { return fmt.Sprintf("tenant%d/job/%d", i%300, i) }, "*/job/"},
		{format("flag:%d"), func(i int) string { return fmt.Sprintf("%s/%d", letters(i%10), i) }, ""},
		{func(i int) string { return "flag:" + letters(i) }, func(i int) string { return fmt.Sprint(letters(i/50), ":", i) }, ""},
		{format("flag:%d"), func(i int) string { return fmt.Sprint("node:", 100+i) }, "node:"},
	} {
		for name, limit := range map[string]func(*core.Config){
			"count": func(c *core.Config) { c.Limits.Tombstones = budget },
			"bytes": func(c *core.Config) { c.Limits.Bytes = budget * 150 },
		} {
			if name == "bytes" && tt.want == "node:" {
				continue // reserved keys are exempt from the limit on bytes
			}
			t.Run(fmt.Sprint(tt.flag(1), " beside ", tt.busy(1), " by ", name), func(t *testing.T) {
				w := newWorld(1, limit)
				w.start(1)
				for i := range flags {
					churn(w, tt.flag(i))
				}
				const n = 3 * budget
				for i := range n {
					churn(w, tt.busy(i))
				}
				c := w.nodes[1].core
				for i := range flags {
					if c.Record(tt.flag(i)) == nil {
						t.Fatalf("the tombstone of %s was evicted", tt.flag(i))
					}
				}
				if c.Record(tt.busy(0)) != nil || c.Record(tt.busy(n-1)) == nil || c.Tombstones() > budget*11/10 {
					t.Errorf("the node has %d tombstones, the oldest busy key has %s and the newest %s; want about %d, nothing and a tombstone",
						c.Tombstones(), show(c.Record(tt.busy(0))), show(c.Record(tt.busy(n-1))), budget)
				}
				if got := c.TombstoneUse().Prefix; got != tt.want && tt.want != "" {
					t.Errorf("the busy prefix is %q, want %q", got, tt.want)
				}
			})
		}
	}
}

// The default budget has a lower limit for tombstones that are older than TombstoneTTL. A burst of younger ones must not
// count against it.
func TestBurstDoesNotEvictAgedTombstones(t *testing.T) {
	if testing.Short() {
		t.Skip("deletes 140,000 keys")
	}
	w := newWorld(1, nil)
	w.start(1)
	churn(w, "flag")
	w.jump(25 * hour)
	for i := range 140_000 {
		churn(w, fmt.Sprint("job:", i))
	}
	for _, want := range []int{140_001, 131_072} {
		if c := w.nodes[1].core; c.Record("flag") == nil || c.Tombstones() != want {
			t.Errorf("the node has %d tombstones and the flag has %s, want %d and a tombstone", c.Tombstones(), show(c.Record("flag")), want)
		}
		w.jump(25 * hour)
	}
}

// The oracle is exact max-min fairness among the prefixes: after each deletion above the budget, it drops the oldest
// tombstone of a prefix that has the most.
func TestEvictionIsFairAmongPrefixes(t *testing.T) {
	for seed := range workload[uint64](50, 5) {
		r := rand.New(rand.NewPCG(seed, 0))
		budget := 200 + r.IntN(800)
		w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = budget })
		w.start(1)
		keys, want := make([][]string, 2+r.IntN(6)), 0
		shares := make([]int, len(keys))
		for i := range 4 * budget {
			prefix := r.IntN(1 + r.IntN(1+r.IntN(len(keys)))) // the first prefixes are the busiest
			if i > 2*budget {
				prefix = len(keys) - 1 - prefix
			}
			key := fmt.Sprint(letters(prefix), ":", i)
			churn(w, key)
			keys[prefix] = append(keys[prefix], key)
			if shares[prefix]++; want == budget {
				shares[slices.Index(shares, slices.Max(shares))]--
			} else {
				want++
			}
		}
		for prefix, all := range keys {
			has := func(key string) bool { return w.nodes[1].core.Record(key) != nil }
			oldest := slices.IndexFunc(all, has)
			if oldest < 0 {
				oldest = len(all)
			}
			if slices.ContainsFunc(all[oldest:], func(key string) bool { return !has(key) }) {
				t.Errorf("seed %d: prefix %d has lost a tombstone before an older one", seed, prefix)
			}
			// A prefix shares its group with others until a sample shows it.
			if got := len(all) - oldest; max(got-shares[prefix], shares[prefix]-got) > budget/16 {
				t.Errorf("seed %d: prefix %d has %d tombstones, want about %d", seed, prefix, got, shares[prefix])
			}
		}
		w.jump(31 * 24 * hour)
		if c := w.nodes[1].core; c.Tombstones() > 0 || c.TombstoneUse().Prefix != "" {
			t.Errorf("seed %d: after the retention period, the node has %d tombstones, and %+v", seed, c.Tombstones(), c.TombstoneUse())
		}
	}
}

// After an eviction, only an entry with the evicted prefix is a sign that a deleted key has returned.
func TestReturnAfterEvictionIsReported(t *testing.T) {
	for key, want := range map[string]int{"job:1": 1, "flag:1": 0} {
		w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = 100 })
		w.start(1)
		w.jump(hour)
		for i := range 200 {
			churn(w, fmt.Sprint("job:", i))
		}
		w.jump(hour)
		p := w.admitted(t, 10, 1, wire.Chord)
		p.send(frame(agedInfo(core.Origin{Node: 20, Incarnation: 1}, 1, key, 0, 2*hour)))
		if got := w.countEvents(1, core.RetentionExceeded); got != want {
			t.Errorf("an old entry %s causes %d reports, want %d", key, got, want)
		}
	}
}
