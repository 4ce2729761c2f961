package overlaptest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	// The tests allocate quickly but retain little, so the garbage collector would otherwise take much of their time.
	if _, isSet := os.LookupEnv("GOGC"); !isSet {
		debug.SetGCPercent(800)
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
	case os.Getenv("GRAPEVINE_FULL") == "1":
		return w.full
	case testing.Short():
		return w.short
	}
	return w.complete
}

// seeds returns the random seeds of a search: those that GRAPEVINE_OVERLAPS selects, or else as many as w says.
func seeds(t *testing.T, w workload) []uint64 {
	t.Helper()
	count, first := w.size(), uint64(1)
	if text := os.Getenv("GRAPEVINE_OVERLAPS"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil || count < 1 {
			t.Fatalf("GRAPEVINE_OVERLAPS is %q, want a count and a first seed, such as 2000,1", text)
		}
	}
	all := make([]uint64, count)
	for i := range all {
		all[i] = first + uint64(i)
	}
	return all
}

// replay returns the variables with which a search repeats one seed, and prints its history.
func replay(seed uint64) string {
	return fmt.Sprintf("GRAPEVINE_OVERLAPS=1,%d GRAPEVINE_TRACE=1", seed)
}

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
