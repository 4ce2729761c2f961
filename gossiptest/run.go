package gossiptest

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// defaultRuns is the number of seeds that Run tries.
const defaultRuns = 10

const (
	maxSimFrame        = 4 << 20          // maximum size of a frame on a link, in bytes
	maxSteps           = 5_000_000        // maximum number of steps in a run
	hostStopTimeout    = time.Minute      // virtual time for the hosts to stop at the end
	settleTime         = 5 * time.Second  // virtual time that passes after it in any case
	leakTimeout        = 10 * time.Minute // virtual time for goroutines that the hosts do not wait for
	defaultHangTimeout = 5 * time.Second  // real time without a step after which a run is hanging
	shrinkLimit        = 20 * time.Second // real time for replays to find the necessary faults
)

// Run runs body in simulated networks, each time with another seed, until a run fails or ten have passed.
// That is enough to find frequent failures. Use [RunSeeds] or GOSSIPTEST_RUNS=1000 to find rare ones.
//
//	func TestOrders(t *testing.T) {
//		gossiptest.Run(t, func(s *gossiptest.Sim) {
//			c := gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *orders.Service { return orders.New(h.Config()) })
//			s.Chaos(fault.Chaos{Count: 12})
//			s.At(2*time.Second, func() { c.App(0).Put("order/1", "paid") })
//			s.RunFor(30 * time.Second) // of the run's time: some milliseconds of yours
//			c.Converged(10*time.Second, func(a *orders.Service) any { return a.Snapshot() })
//		})
//	}
//
// body, the applications and their goroutines run in a testing/synctest bubble, one step at a time: a seed
// gives the same run on every machine. The seeds depend on the name of the test, so go test can cache the
// result. With the first seed, events due at the same instant happen in a fixed order, and with each other
// seed in a different one.
//
// # Reproducible code
//
// Run executes the first seed, and each seed that fails, twice, and reports the first step that differs,
// behind the failure if there is one. For code that you cannot change, [Sim.DescribeFrames] says what to
// compare, and [Sim.SkipCheck] turns this off.
// For runs to be equal, the tested code must keep six rules:
//
//   - It takes time from package time or the Host's Clock, and randomness from the Host's Rand. A seed also
//     repeats the global sources of math/rand and, with Go 1.26, of crypto/rand, if no test runs in parallel.
//   - The iteration order of maps does not affect what it sends.
//   - Goroutines share data only through locks or channels, and do not depend on which of them comes first.
//   - Only one case of a select is ready at a time, since the runtime chooses one at random.
//   - No goroutine holds a mutex while it waits for something else, such as a Store.
//   - At the end, things stop one after another, the gossip node last.
//
// Calls to one gossip node take effect in call order, whichever goroutines make them. If several goroutines
// wake together and write to the same node, the Go scheduler decides that order. Run accepts the difference,
// but such a seed may not repeat a failure. To avoid that, let the goroutines wake at different instants.
//
// Package variables of the tested code keep their values from run to run, and all hosts share them.
//
// Two cases of a select can be ready if a slow Store or a fault.Pause has delayed the goroutine while a
// ticker fired and another goroutine sent. Use a separate goroutine for each case, or check the more
// important one first:
//
//	select {
//	case r := <-requests:
//		s.serve(r)
//	default:
//		select {
//		case r := <-requests:
//			s.serve(r)
//		case <-ticker.C: // requests are served first
//			s.tick()
//		}
//	}
//
// The steps are run by synctest.Wait, which panics if the test calls it as well: call [Sim.RunFor] with 0
// instead.
//
// Nothing interrupts a goroutine between two points where it waits. So use -race to find data races. Neither
// finds errors that occur only if another goroutine runs between the release of a lock and the next
// acquisition of the same lock, unless the code waits there: insert a time.Sleep(1) for the test.
//
// # Failures
//
// A failure shows the error, the minimal set of faults and of operations ([Sim.Do], [History.Do]) that causes
// it, both also as Go code, and the command to reproduce it. Run saves them in testdata/gossiptest, and from
// then on tries them first; delete the file once the bug is fixed. If the time for the search was up, the
// search goes on then. With go test -artifacts it also writes a diagram of the last frames to the directory of
// T.ArtifactDir. Goroutines that are left ten minutes of virtual time after all hosts have stopped are a
// failure, too, unless [Sim.AllowLeaks] names their package.
//
// A panic in body, in a function passed to At or Cleanup, or in an application's Run is a failure like any
// other. A panic on another goroutine ends the process. Go's stack trace then shows the seed and the host as
// labels.
//
// # Environment
//
//	GOSSIPTEST_RUNS=n      number of seeds, at least one; the default is 10, or the argument of RunSeeds
//	GOSSIPTEST_BASE=n      try other seeds, which depend on n as well: GOSSIPTEST_BASE=$(date +%s) in CI
//	GOSSIPTEST_SEED=n      try only this seed, with its order of events
//	GOSSIPTEST_CHECK=all   run every seed twice; none: run no seed twice
//	GOSSIPTEST_SHRINK=10m  reduce faults and operations for that long; the default is 20s, and 0 is not at all
//	GOSSIPTEST_SAVE=0      do not save failures
//
// Run must be called on the goroutine of the test, outside any bubble.
func Run(t *testing.T, body func(s *Sim)) {
	t.Helper()
	RunSeeds(t, defaultRuns, body)
}

// RunSeeds is Run with n seeds, at least one, unless GOSSIPTEST_RUNS is set. The first seeds are
// those of Run.
func RunSeeds(t *testing.T, n int, body func(s *Sim)) {
	t.Helper()
	if n < 1 {
		panic(fmt.Sprintf("gossiptest: RunSeeds with %d seeds", n))
	}
	r := newRunner(t, readSettings(t, n), body)
	r.dir = filepath.Join("testdata", "gossiptest")
	r.runAll()
}

// Failure runs body as [RunSeeds] does, but returns the failure instead of reporting it, "" if no run fails.
// So a test can show that it finds a known bug. Failure neither saves what it finds nor tries saved failures.
func Failure(t *testing.T, n int, body func(s *Sim)) (report string) {
	t.Helper()
	e := readSettings(t, n)
	e.save = false
	r := newRunner(t, e, body)
	r.fail = func(text string) { report += text }
	r.runSeeds()
	return report
}

func newRunner(t *testing.T, e settings, body func(s *Sim)) *runner {
	fail := func(text string) { t.Helper(); t.Error(strings.TrimRight(text, "\n")) }
	return &runner{t: t, name: t.Name(), body: body, settings: e, hangTimeout: defaultHangTimeout, fail: fail}
}

func (r *runner) runAll() {
	r.t.Helper()
	if r.replaySaved() {
		r.runSeeds()
	}
}

func (r *runner) runSeeds() {
	r.t.Helper()
	failed := r.t.Failed()
	for i := range r.settings.runs {
		seed, explore := r.settings.seed, r.settings.explore
		if !r.settings.seedGiven {
			seed, explore = seedOf(r.name+r.settings.base, i), i > 0
		}
		switch {
		case !r.trySeed(attempt{seed: seed, explore: explore}, i):
			return
		case !failed && r.t.Failed():
			r.t.Logf("gossiptest: seed %d (run %d of %d) has failed through the *testing.T. Use Errorf and similar methods of the Sim, so that Run can "+
				"find out which faults are necessary", seed, i+1, r.settings.runs)
			return
		}
	}
}

// seedOf returns the i-th seed of a test. Different tests have different seeds. Odd seeds use the
// fixed order of events.
func seedOf(name string, i int) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s %d", name, i)
	seed := h.Sum64() >> 12 << 1
	if i == 0 {
		seed++
	}
	return seed
}

// attempt describes how to make a run.
type attempt struct {
	seed    uint64
	explore bool
	change  *override  // changes to the test; nil: none
	follow  *agreement // records when hosts agree; nil: nothing
}

// outcome is the result of a run.
type outcome struct {
	evidence
	differs string // how another run of the seed was different; "" if it was not, or may be
	log     *simhost.Log
	history *frameHistory
	hosts   int
	leaked  bool // goroutines are left
	end     time.Duration
	state   string // of the hosts; "" if it is unknown, or not shown
}

func (o outcome) failed() bool { return len(o.failures) > 0 }

// varies reports whether the run may be different the next time.
func (o outcome) mayVary() bool { return o.unchecked || o.usesConns }

// failedLike reports whether the run's first failure is the same as that of another run. Failures
// at the same instant may come in any order.
func (o outcome) failedLike(other outcome) bool {
	return o.anyFirst(func(f failure) bool { return f.id == other.failures[0].id })
}

// anyFirst reports whether is holds for any failure at the instant of the first one.
func (o outcome) anyFirst(is func(f failure) bool) bool {
	return slices.ContainsFunc(o.failures, func(f failure) bool { return f.at == o.failures[0].at && is(f) })
}

func (r *runner) run(a attempt) (o outcome) {
	r.t.Helper()
	setDebug()
	prepareLookups()
	r.leaked = false
	stop := r.watch(a)
	defer stop()
	today := time.Now()
	left := r.bubble(func(t *testing.T) {
		seedGlobals(t, a.seed)
		if r.bubbleMode { // A bubble begins in the year 2000, when certificates of today are not valid yet.
			time.Sleep(time.Until(today))
		}
		o = r.inBubble(t, a)
		r.awaitGoroutines()
	})
	if left != "" {
		o.failures = append(o.failures, failure{message{at: o.end, text: left}, withoutNumbers(left)})
	}
	o.leaked = r.leaked
	return o
}

// inBubble makes a run inside its bubble.
func (r *runner) inBubble(t *testing.T, a attempt) outcome {
	s := new(Sim)
	if a.follow != nil { // its view refers to the Sim of the run that failed
		s = a.follow.sim
	}
	*s = Sim{name: r.name, seed: a.seed,
		named: make(map[string]int), skipped: make(map[operation]bool), follow: a.follow,
		dirs: dirs{temp: t.TempDir, version: make(map[int]int)}}
	s.rand = rand.New(rand.NewPCG(a.seed, saltTest))
	s.history.keep = keptFrames
	if a.follow != nil {
		s.history.keep = keptFramesWhenFollowing
	}
	if a.change != nil {
		s.override = &override{Faults: slices.Clone(a.change.Faults), CallTimes: a.change.CallTimes, Only: a.change.Only}
		for _, o := range a.change.Without {
			s.skipped[o] = true
		}
	}
	s.world = simhost.New(simhost.Options{
		Net:      simnet.Options{Seed: a.seed, Explore: a.explore, Model: NetworkModel{}.network()},
		MaxFrame: maxSimFrame, MaxSteps: maxSteps, Resets: true,
		Rule: func(from, to int, frame []byte) (bool, time.Duration) { return s.rules.apply(from, to, frame) }, Seeds: s.seeds, OnFrame: s.history.record,
	})
	r.progress.Store(s.world.Log())
	r.current.Store(s)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.ctx = runContext{ctx}
	var err error
	pprof.Do(ctx, pprof.Labels("seed", strconv.FormatUint(a.seed, 10)), func(context.Context) {
		err = s.world.Run(func() {
			defer s.runCleanups()
			defer s.recoverPanic("the test")
			r.body(s)
			s.world.Settle() // so that Always checks the last instant
		})
	})
	if err != nil {
		s.Error(err)
	}
	cancel()
	state := ""
	if r.bubbleMode && s.Failed() {
		state = s.state()
	}
	if err == nil && !s.fatal {
		s.world.End(hostStopTimeout, func(host int) {
			s.Errorf("%s: Run does not return within %v after the end of its context%s",
				simhost.Name(host), hostStopTimeout, stacksOf(simhost.Name(host)))
		})
	}
	r.stopAll(s)
	end := s.Now()
	time.Sleep(settleTime) // goroutines that end by themselves do so now
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortStableFunc(s.failures, func(a, b failure) int { return compareMessages(a.message, b.message) })
	slices.SortStableFunc(s.logs, compareMessages)
	history := s.history // findParting uses the Sim for another run
	s.unusedFaults = s.unusedFaults || s.override != nil && len(s.override.Faults) > 0
	return outcome{evidence: s.evidence, log: s.world.Log(), hosts: s.world.Len(), history: &history, state: state, end: end}
}

func (s *Sim) runCleanups() {
	s.mu.Lock()
	n := len(s.cleanups)
	if n == 0 {
		s.mu.Unlock()
		return
	}
	f := s.cleanups[n-1]
	s.cleanups = s.cleanups[:n-1]
	s.mu.Unlock()
	defer s.runCleanups() // even if f ends the goroutine
	defer s.recoverPanic("a function given to Cleanup")
	f()
}

// stopAll stops everything that is still running, and reports what does not stop.
func (r *runner) stopAll(s *Sim) {
	hung, body := s.world.Abandon(hostStopTimeout)
	for _, host := range hung {
		s.Errorf("%s: Run does not return within %v after a crash%s", simhost.Name(host), hostStopTimeout, stacksOf(simhost.Name(host)))
	}
	if body {
		s.Errorf("the test function does not return within %v after the end of the run%s", hostStopTimeout, testStack())
	}
	r.leaked = r.leaked || len(hung) > 0 || body
}

// seeds returns the hosts that resolvers return: the first three of each cluster. The World is locked.
func (s *Sim) seeds() (hosts []int) {
	for host, o := range s.owners {
		if o.i < 3 {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// bubble calls f in a bubble, and describes the goroutines that are left there.
func (r *runner) bubble(f func(t *testing.T)) (left string) {
	r.t.Helper()
	self := ""
	defer func() {
		v := recover()
		switch {
		case v == nil || r.leaked:
		case strings.Contains(fmt.Sprint(v), "main bubble goroutine has exited"):
			left = describeLeaks(self, r.current.Load().mayLeak)
			r.leaked = left != ""
		default:
			panic(v)
		}
	}()
	synctest.Test(r.t, func(t *testing.T) {
		self = goroutines.Bubble(goroutines.Own())
		f(t)
	})
	return ""
}
