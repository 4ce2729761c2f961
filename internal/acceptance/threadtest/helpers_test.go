package threadtest_test

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

const (
	// patience bounds the wait for an eventual result. Only a failing test waits that long.
	patience = time.Minute

	// rounds is the number of parts into which a race divides each loop.
	rounds = 20
)

// Each race takes time to find anything, so -short runs one for each part of the API, instead of shortening all.
var sample = shortrun.Sample{OneIn: 1, Short: []string{
	"TestAnnouncedKeyLastsUntilLastWithdrawal",
	"TestCallIsHandledAtMostOnce",
	"TestChangesOfDescriptorDoNotUndoEachOther",
	"TestCounterCountsEachAdditionOnce",
	"TestSubscriptionStartsWhenSubscribeIsCalled",
	"TestLimiterOnOneNodeIsExact",
	"TestMembersReflectEventsAndOwnChanges",
	"TestEveryReadSeesOwnWrite",
	"TestSnapshotJoinsQueuedAndPublishedWrites",
	"TestUnfinishedIterationKeepsNoLaterValue",
	"TestNothingRunsAfterClose",
	"TestSecondCloseWaitsForTheFirst",
	"TestUpdateSeesWriteJustBeforeItsOwn",
	"TestUpdateSeesQueuedVersionedWrite",
	"TestViewVersionCountsQueuedWrite",
	"TestViewChangesListBriefState",
	"TestViewChangesListBriefKeyThatGetHasReturned",
	"TestRefusedWriteThatNobodyHasReadCausesNoBatch",
	"TestPeerHasWriteAfterPutWithReplicas",
	"TestNoCallBeginsAfterUnregister",
}}

// With more threads than cores, the kernel interrupts goroutines at any instruction, even on a small machine.
func TestMain(m *testing.M) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(8, runtime.NumCPU()))
	}
	shortrun.CollectLessOften()
	sample.Main(m)
}

// A race runs loops in parallel. It reports each kind of failed check once, with a count, when the test ends.
type race struct {
	*testing.T
	loops []func(round int64)

	mu     sync.Mutex
	checks int
	failed map[string]int    // by format
	first  map[string]string // by format
}

// newRace returns a race without loops. The test fails if it ends without a check.
func newRace(t *testing.T) *race {
	sample.Admit(t)
	r := &race{T: t, failed: map[string]int{}, first: map[string]string{}}
	t.Cleanup(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.checks == 0 && !t.Skipped() {
			t.Error("nothing was checked")
		}
		for _, format := range slices.Sorted(maps.Keys(r.failed)) {
			t.Errorf("%.300s (%d such failures in %d checks)", r.first[format], r.failed[format], r.checks)
		}
	})
	return r
}

// start returns a race and a new cluster of n nodes.
func start(t *testing.T, n int) (*race, []*grapevine.Node) {
	r := newRace(t)
	return r, r.nodes(n, grapevine.Config{})
}

// nodes starts a new cluster of n nodes in memory, on the system clock.
func (r *race) nodes(n int, cfg grapevine.Config) []*grapevine.Node {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	network := gossiptest.NewNetwork(nil, nil)
	all := make([]*grapevine.Node, n)
	for i := range all {
		all[i] = gossiptest.StartNode(r.T, network, cfg)
	}
	return all
}

// want records a failure unless ok is true. Any goroutine may call it.
func (r *race) want(ok bool, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks++
	if ok {
		return
	}
	r.failed[format]++
	if r.failed[format] == 1 {
		r.first[format] = fmt.Sprintf(format, args...)
	}
}

// ok records a failure unless err is nil, and reports whether it is.
func (r *race) ok(err error) bool {
	if err != nil {
		r.want(false, "unexpected error: %v", err)
	}
	return err == nil
}

// scaled returns the number of operations to perform: n under -short, and ten times as many otherwise.
func scaled(n int64) int64 {
	if testing.Short() {
		return n
	}
	return 10 * n
}

// loop adds a loop that calls f with 1, 2, and so on up to n. A call must not wait for another loop's later calls.
func (r *race) loop(n int64, f func(i int64)) {
	r.loops = append(r.loops, func(round int64) {
		for i := n*round/rounds + 1; i <= n*(round+1)/rounds; i++ {
			f(i)
		}
	})
}

// run runs the loops in parallel until all have ended, and removes them. The loops start each round together, because a
// fast loop would otherwise end before a slow one has got far.
func (r *race) run() {
	for round := range int64(rounds) {
		var wg sync.WaitGroup
		for _, loop := range r.loops {
			wg.Go(func() { loop(round) })
		}
		wg.Wait()
	}
	r.loops = nil
}

// together calls each function on its own goroutine, as nearly at once as possible, and waits for all of them.
func together(fs ...func()) {
	var wg sync.WaitGroup
	begin := make(chan struct{})
	for _, f := range fs {
		wg.Go(func() {
			<-begin
			f()
		})
	}
	close(begin)
	wg.Wait()
}

// eventually polls f until it returns true, and records a failure if that does not happen.
func (r *race) eventually(what string, f func() bool) bool {
	end := time.Now().Add(patience)
	ok := f()
	for !ok && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
		ok = f()
	}
	r.want(ok, "it never became true that %s", what)
	return ok
}

// must returns v, and panics if err is not nil. It is for setup, on any goroutine.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func enc(i int64) []byte { return strconv.AppendInt(nil, i, 10) }

// dec returns the number in b, or 0 if there is none.
func dec(b []byte) int64 {
	i, _ := strconv.ParseInt(string(b), 10, 64)
	return i
}

// key returns a key with the prefix "k:". The keys sort as their numbers do.
func key(i int64) string { return fmt.Sprintf("k:%09d", i) }

// get returns the number under key, or 0 if there is none.
func get(n *grapevine.Node, key string) int64 {
	b, _ := n.GetInfo(key)
	return dec(b)
}
