package modeltest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// tryDeploys runs a plan. The field err of the result is the first violation of a promise, if any.
func tryDeploys(t *testing.T, p deployPlan) *fleet {
	t.Setenv("GOSSIPTEST_SEED", fmt.Sprint(p.seed))
	f := new(fleet)
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) { f = runDeployPlan(s, p) })
	if f.err == nil && report != "" {
		f.err = errors.New("simulation: " + report)
	}
	return f
}

// simplifications each remove one feature from a plan.
var simplifications = []func(*deployPlan){
	eachSpec(func(s *podSpec) { s.zone = "" }),
	eachSpec(func(s *podSpec) { s.dialOnly = false }),
	eachSpec(func(s *podSpec) { s.disk = false }),
	eachSpec(func(s *podSpec) { s.limits = gossip.Limits{} }),
	eachSpec(func(s *podSpec) { s.tombstones = 0 }),
	eachMove(func(m *move) { m.limits = nil }),
	eachMove(func(m *move) { m.late = 0 }),
	eachMove(func(m *move) { m.linger, m.yield = 0, false }),
	eachMove(func(m *move) { m.silent = false }),
	eachMove(func(m *move) { m.rename = false }),
	eachMove(func(m *move) { m.outage.tardy = false }),
	eachMove(func(m *move) { m.outage.gone = 0 }),
	eachMove(func(m *move) { m.outage.spread = 0 }),
	func(p *deployPlan) { p.stuckAtFirst = 0 },
	func(p *deployPlan) { p.eager = false },
	func(p *deployPlan) { p.persistUsers = false },
	func(p *deployPlan) { p.backups = false },
	func(p *deployPlan) { p.forgets = forgetNever },
	func(p *deployPlan) { p.crowd = min(p.crowd, 2) },
	func(p *deployPlan) { p.fixedSeeds = false },
	func(p *deployPlan) { p.ordered = false },
	func(p *deployPlan) { p.resume = false },
	func(p *deployPlan) { p.briefEvents = false },
	func(p *deployPlan) { p.fewEvents = false },
	func(p *deployPlan) { p.size = min(p.size, 4) },
	func(p *deployPlan) { p.size = min(p.size, 3) },
	func(p *deployPlan) { p.size = baseSlots },
}

func eachSpec(change func(*podSpec)) func(*deployPlan) {
	return func(p *deployPlan) {
		for i := range p.specs {
			change(&p.specs[i])
		}
	}
}

func eachMove(change func(*move)) func(*deployPlan) {
	return func(p *deployPlan) {
		p.moves = slices.Clone(p.moves)
		for i := range p.moves {
			change(&p.moves[i])
		}
	}
}

// explainDeploys shrinks a plan to the moves and features that it needs to fail as it did in f, and returns the log of
// the shrunk plan.
func explainDeploys(t *testing.T, f *fleet, p deployPlan) string {
	fails := func(smaller deployPlan) bool {
		got := tryDeploys(t, smaller)
		if guarantee(got.err) != guarantee(f.err) {
			return false
		}
		p, f = smaller, got
		return true
	}
	removeMoves := func() {
		fault.Minimize(p.moves, func(moves []move) bool {
			smaller := p
			smaller.moves = moves
			return fails(smaller)
		})
	}
	removeMoves()
	for _, simplify := range simplifications {
		smaller := p
		simplify(&smaller)
		fails(smaller)
	}
	removeMoves()
	return fmt.Sprintf("reduced to %d moves:\n%s\n%v", len(p.moves), strings.Join(f.log, "\n"), f.err)
}

// These plans lead to situations that are too rare for the sample of TestDeploys.
func TestRareDeploys(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	for _, tt := range []struct {
		name         string
		seed         uint64
		reachesLimit bool
	}{
		{"the last pod has the address of a crashed member", 1798302872097, false},
		{"the same, in another plan", 1798302872324, false},
		{"a hub evicts tombstones while other writes keep coming", 1798304757035, false},
		{"the only peer of a stopping pod is dial-only", 1798305103151, false},
		{"deletions make room just after a pod has joined", 1798307344826, false},
		{"a hub leaves just after its successor has got a network", 1798309587032, false},
		{"a pod that has caught up alone joins after a sender has restarted", 1073, true},
		{"all members but one stop while that one is cut off", 10772, false},
		{"a dial-only pod is cut off together with its relay", 91049, true},
		{"a dial from before a pod had a network fails after it has joined", 1798366000352, false},
		{"a pod that had no network is found by a member of another zone", 91032, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if f := tryDeploys(t, newDeployPlan(tt.seed, tt.reachesLimit)); f.err != nil {
				t.Errorf("%v\n%s", f.err, strings.Join(f.log, "\n"))
			}
		})
	}
}

// Both ends of a relayed connection have stopped while their hub was cut off. The hub must not wait long for them later.
func TestHubStopsWithDeadRelayedConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	p := newDeployPlan(1798375101579, true)
	p.addIdlePeriods()
	if f := tryDeploys(t, p); f.err != nil {
		t.Errorf("%v\n%s", f.err, strings.Join(f.log, "\n"))
	}
}

// Two new pods whose network is late find each other first. They must not take the cluster's old suspicions for new ones.
func TestLatePodsListNoFailedMember(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	for _, seed := range []uint64{91000156, 91004055} { // with and without Config.WaitReady
		if f := tryDeploys(t, deployPlanOf(seed)); f.err != nil {
			t.Errorf("seed %d: %v\n%s", seed, f.err, strings.Join(f.log, "\n"))
		}
	}
}

// Each of these plans has found a fault in the product, or in the oracle.
func TestRarePresencePlans(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	for _, tt := range []struct {
		name string
		seed uint64
	}{
		{"the only hub that allows the values of a dial-only pod stops", 6005},
		{"a pod without room starts with announcements on its disk", 920085},
		{"a publication times out on a full pod", 6066},
		{"users log out just after a write was refused", 920117},
		{"a relay closes a connection while it is cut off and the caller is paused", 1040040},
		{"both hubs restart within a second", 1040446},
		{"a pod misses the deletion of values that are too large for it", 1050449},
		{"only a third hub can hold the values of a dial-only pod", 1070257},
		{"a pod crashes during its first handshake", 1100164},
		{"a relay is cut off together with other pods", 1100204},
		{"a pod misses withdrawals, and their writer then fails", 1230125},
		{"an announcement arrives just after a full pod has stopped looking for it", 1400399},
		{"a pod has evicted the winner of two republished tombstones, and kept the loser", 1320113},
		{"a pod with a shared key leaves while it is between two hubs", 179888117300179},
		{"a bootstrapped pod loses a peer whose high-water marks it cannot reach", 179889142201039},
		{"a dial-only pod joins while every hub is full", 179889142201331},
		{"a pod misses withdrawals, and another pod then forgets their writer", 179889142201829},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if f := tryDeploys(t, presencePlanOf(tt.seed)); f.err != nil {
				t.Errorf("%v\n%s", f.err, strings.Join(f.log, "\n"))
			}
		})
	}
}

// A writer has crashed before all of its deletions spread, and the others exceed their tombstone budgets. They evict
// different tombstones, and must not keep sending them to each other.
func TestEvictedTombstonesAreNotResent(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	if f := tryDeploys(t, deployPlanOf(1798533876565)); f.err != nil {
		t.Errorf("%v\n%s", f.err, strings.Join(f.log, "\n"))
	}
}

// A pod exits in the middle of a fragmented frame, and its network goes down before its links close. A pod that received
// events through it must get them from another peer before their sender overwrites them.
func TestPodExitsInTheMiddleOfAFrame(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	if f := tryDeploys(t, deployPlanOf(91001219)); f.err != nil {
		t.Errorf("%v\n%s", f.err, strings.Join(f.log, "\n"))
	}
}

// Several pods crash during their shutdowns. The order in which those calls return decides which machines later pods get.
func TestCrashesDuringShutdownsReplay(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	t.Setenv("GOSSIPTEST_CHECK", "all")
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	if f := tryDeploys(t, presencePlanOf(911401)); f.err != nil {
		t.Error(f.err)
	}
}

// presencePlanOf returns the plan that TestDeploys runs for a seed.
func presencePlanOf(seed uint64) deployPlan {
	p := deployPlanOf(seed)
	p.addPresence()
	return p
}

// deployPlanOf returns the plan for a seed without announcements and the incidents that concern them.
func deployPlanOf(seed uint64) deployPlan {
	p := newDeployPlan(seed, seed%2 == 1)
	if seed%5 >= 2 {
		p.addOutages()
	}
	if seed%4 >= 2 {
		p.addIdlePeriods()
	}
	return p
}

func TestDeploys(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	count, first := choosePlans(t, sampleDeployPlans, 3)
	broken, counts := map[string]int{}, map[string]int{}
	kinds := []struct {
		name    string
		percent uint64 // the lowest share that a large sample may have
		is      func(*fleet) bool
		plans   uint64
	}{
		{name: "reached a limit", percent: 50, is: func(f *fleet) bool { return f.reachedLimit }},
		{name: "had an outage", percent: 30, is: func(f *fleet) bool { return f.hadOutage }},
		{name: "had broken or stuck pods", percent: 25, is: func(f *fleet) bool { return f.hadBrokenPod }},
		{name: "needed an operator", percent: 5, is: func(f *fleet) bool { return f.counts["bootstraps"] > 0 }},
		{name: "had a twin", percent: 5, is: func(f *fleet) bool { return f.counts["twins"] > 0 }},
		{name: "corrected a clock", percent: 2, is: func(f *fleet) bool { return f.skew > 0 }},
		{name: "forgot a member", percent: 10, is: func(f *fleet) bool { return f.counts["members forgotten"] > 0 }},
		{name: "restored a backup", percent: 10, is: func(f *fleet) bool { return f.counts["backups restored"] > 0 }},
		{name: "cut off a dial-only pod", percent: 1, is: func(f *fleet) bool { return f.counts["lists of cut-off pods"] > 0 }},
		{name: "missed withdrawals", percent: 1, is: func(f *fleet) bool { return f.counts["reported stale users"] > 0 }},
		{name: "chose availability", percent: 10, is: func(f *fleet) bool { return f.plan.available }},
	}
	for seed := first; seed < first+count; seed++ {
		p := presencePlanOf(seed)
		f := tryDeploys(t, p)
		for i, kind := range kinds {
			if kind.is(f) {
				kinds[i].plans++
			}
		}
		for what, n := range f.counts {
			counts[what] += n
		}
		if f.err == nil {
			continue
		}
		t.Errorf("GRAPEVINE_MODEL=1,%d: %v", seed, f.err)
		broken[guarantee(f.err)]++
		if broken[guarantee(f.err)] > 1 {
			continue
		}
		if os.Getenv("GRAPEVINE_MODEL_SHRINK") == "0" {
			t.Logf("the whole plan:\n%s", strings.Join(f.log, "\n"))
		} else {
			t.Log(explainDeploys(t, f, p))
		}
	}
	t.Logf("%d plans from seed %d; checked: %v; failures by promise: %v", count, first, counts, broken)
	for _, kind := range kinds {
		t.Logf("%d of %d plans %s", kind.plans, count, kind.name)
		if count >= 100 && kind.plans < count*kind.percent/100 {
			t.Errorf("too few plans %s, want at least %d%%", kind.name, kind.percent)
		}
	}
}
