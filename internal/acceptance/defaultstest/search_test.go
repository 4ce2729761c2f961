package defaultstest

import (
	"maps"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.SimulateOnce()
	m.Run()
}

func TestReplacements(t *testing.T) {
	runs := 100
	if testing.Short() {
		runs = 12
	}
	outcomes := map[uint64]map[outcome]bool{} // by seed, because a seed may run more than once
	gossiptest.RunSeeds(t, runs, func(s *gossiptest.Sim) {
		p := newPlan(s.Rand())
		s.Logf("the plan is %+v", p)
		w := &world{site: newSite(s, p.latency)}
		w.isLoopback = !p.hasHosts
		isComplete := (&update{plan: p, world: w}).play(s.Rand())
		outcomes[s.Seed()] = w.judge(s.Rand(), isComplete)
	})

	count, counts := len(outcomes), map[outcome]int{}
	for _, seen := range outcomes {
		for o, has := range seen {
			if has {
				counts[o]++
			}
		}
	}
	t.Logf("of %d runs:", count)
	for _, o := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%5d %s", counts[o], o)
	}
	if count < 100 || t.Failed() {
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
