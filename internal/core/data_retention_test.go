package core_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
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
	for seed := range shortrun.Size[uint64](50, 5) {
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
			shares[prefix]++
			if want == budget {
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
		w.jump(400 * 24 * hour)
		if c := w.nodes[1].core; c.Tombstones() != budget || c.TombstoneUse().Prefix != "" {
			t.Errorf("seed %d: after a year, the node has %d tombstones, and %+v; want %d and no busy prefix", seed, c.Tombstones(), c.TombstoneUse(), budget)
		}
	}
}

// After an eviction, only an entry with the evicted prefix is a sign that a deleted key has returned. If the tombstones were not
// exposed, the entry must also have been spread before.
func TestReturnAfterEvictionIsReported(t *testing.T) {
	for _, tt := range []struct {
		key                  string
		isExposed, isAdopted bool
		want                 int
	}{
		{key: "job:1", isExposed: true, want: 1},
		{key: "flag:1", isExposed: true},
		{key: "job:1"},
		{key: "job:1", isAdopted: true, want: 1},
	} {
		w := newWorld(1, func(c *core.Config) { c.Limits.Tombstones = 20 })
		w.start(1)
		w.jump(2 * hour)
		if tt.isExposed {
			churnExposed(w, "job:", 200)
		} else {
			for i := range 200 {
				churn(w, fmt.Sprint("job:", i))
			}
			w.jump(hour)
		}
		p := w.admitted(t, 10, 1, wire.Chord)
		in := infoForKey(core.Origin{Node: 20, Incarnation: 1}, 1, "v", 0, 0, 2*hour)
		in.Adopted = tt.isAdopted
		p.send(frame(anyInfo(tt.key, in)))
		if got := w.countEvents(1, core.RetentionExceeded); got != tt.want {
			t.Errorf("%+v: an old entry causes %d reports", tt, got)
		}
	}
}
