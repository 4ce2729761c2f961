package defaultstest

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	slog.SetDefault(slog.New(slog.DiscardHandler)) // the nodes have no Logger
	m.Run()
}

func TestReplacements(t *testing.T) {
	count, first := 300, uint64(1)
	if testing.Short() {
		count = 100
	}
	if text := os.Getenv("GRAPEVINE_REPLACEMENTS"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil || count < 1 {
			t.Fatalf("GRAPEVINE_REPLACEMENTS is %q, want a count and a first seed, such as 5000,1", text)
		}
	}
	counts, failed := map[outcome]int{}, 0
	for seed := first; seed < first+uint64(count); seed++ {
		p, w, seen := run(t, seed)
		for o, has := range seen {
			if has {
				counts[o]++
			}
		}
		if len(w.failures) > 0 {
			failed++
			t.Errorf("seed %d: %s\nplan: %+v\nreplay: GRAPEVINE_REPLACEMENTS=1,%d GRAPEVINE_TRACE=1", seed, w.report(), p, seed)
		}
	}
	t.Logf("of %d runs, %d failed", count, failed)
	for _, o := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%5d %s", counts[o], o)
	}
	if count < 100 {
		return
	}
	// A library that never starts, or whose Close always fails, would satisfy the oracle. So would plans that excuse every loss.
	for o, percent := range map[outcome]int{keptAll: 40, keptInFaults: 15, faultless: 15} {
		if counts[o]*100 < percent*count {
			t.Errorf("the search is vacuous: %d of %d runs %s, want at least %d%%", counts[o], count, o, percent)
		}
	}
	if got := counts[lostAlone] + counts[lostApart]; got*100 > 8*count {
		t.Errorf("%d of %d runs lost a write beside a node that its last holder did not know, want at most 8%%", got, count)
	}
	if got := counts[falseAlarm]; got*20 > counts[faultless] {
		t.Errorf("%d runs %s, want at most 5%% of the %d without faults", got, falseAlarm, counts[faultless])
	}
}

// run plays and judges the plan of one seed.
func run(t *testing.T, seed uint64) (p plan, w *world, seen map[outcome]bool) {
	r := newRand(seed)
	p = newPlan(r)
	synctest.Test(t, func(*testing.T) {
		w = newWorld(p.latency, p.hasHosts)
		if os.Getenv("GRAPEVINE_TRACE") != "" {
			slog.SetDefault(slog.New(slog.NewTextHandler(w, nil)))
		}
		u := &update{plan: p, world: w}
		isComplete := u.play(r)
		seen = w.judge(r, isComplete)
	})
	return p, w, seen
}
