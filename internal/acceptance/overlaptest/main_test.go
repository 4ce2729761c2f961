package overlaptest

import (
	"math/rand/v2"
	"os"
	"runtime/debug"
	"sync"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	// The tests allocate quickly but retain little, so the garbage collector would otherwise take much of their time.
	if _, isSet := os.LookupEnv("GOGC"); !isSet {
		debug.SetGCPercent(800)
	}
	// Nearly every scenario has one seed, so a second run would double its cost. TestOverlapsAreReproducible makes that check.
	if _, isSet := os.LookupEnv("GOSSIPTEST_CHECK"); !isSet {
		os.Setenv("GOSSIPTEST_CHECK", "none")
	}
	m.Run()
}

// A workload is an amount of work for each way to run the tests.
type workload struct {
	short    int // with -short
	complete int // by default
	full     int // with GRAPEVINE_FULL=1
}

// size returns the amount for this run of the tests.
func (w workload) size() int {
	switch {
	case isFull():
		return w.full
	case testing.Short():
		return w.short
	}
	return w.complete
}

// isExhaustive reports whether the tests visit every call of the store, and simulate a whole year.
func isExhaustive() bool { return os.Getenv("GRAPEVINE_EXHAUSTIVE") == "1" }

// isFull reports whether the tests run every row of their tables, including those with megabytes of entries.
func isFull() bool { return os.Getenv("GRAPEVINE_FULL") == "1" || isExhaustive() }

// skipUnlessFull skips a scenario that is too slow for the complete tests. The reason says what makes it slow.
func skipUnlessFull(t *testing.T, reason string) {
	t.Helper()
	if !isFull() && !isReplay() {
		t.Skip("needs GRAPEVINE_FULL=1: " + reason)
	}
}

// skipIfLarge calls skipUnlessFull for a scenario whose entries have the given size, if that is large.
func skipIfLarge(t *testing.T, size int) {
	t.Helper()
	if size > 1000 {
		skipUnlessFull(t, "stores megabytes")
	}
}

// isReplay reports whether the tests repeat one seed.
var isReplay = sync.OnceValue(func() bool { return os.Getenv("GOSSIPTEST_SEED") != "" })

// pick returns one of the choices at random.
func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// oneIn returns true with a probability of 1/n.
func oneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

// upTo returns a random duration that is positive, and at most limit.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return 1 + time.Duration(r.Int64N(int64(limit)))
}

// fork returns a new source of random numbers, for another goroutine than that of r.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }
