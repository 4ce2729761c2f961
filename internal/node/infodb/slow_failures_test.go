package infodb_test

import (
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// flakyRewrite rewrites a store without any quota. A Put for which fails returns true times out after timeout. It returns the fewest entries
// that a replica has at any Delete, if it has that Delete and no Put of the last ten seconds.
func flakyRewrite(t *testing.T, entries, size int, timeout time.Duration, fails func() bool) (fewest int) {
	s := newStore()
	n := s.start(t)
	if size <= 100 {
		n.Shrink()
	}
	n.fill(t, entries, size)
	n.idle(t, 10*time.Minute)
	storedAt, fewest := map[string]time.Duration{}, entries
	s.before = func(method, key string) error {
		if method == "Put" && fails() {
			s.elapsed += timeout
			return errInjected
		}
		if method == "Put" {
			storedAt[key] = s.elapsed
		}
		if method == "Delete" && strings.HasPrefix(key, "gossip.log.") {
			replica := &store{rows: maps.Clone(s.rows)}
			maps.DeleteFunc(replica.rows, func(k string, _ []byte) bool { return k == key || storedAt[k] > s.elapsed-10*time.Second })
			fewest = min(fewest, len(replica.values(t)))
		}
		return nil
	}
	for try := 0; try < 20 && n.rewrite(t) != nil; try++ {
		s.elapsed += time.Second
	}
	return fewest
}

// In a pattern, x is a Put that fails, and a dot is one that succeeds.
func TestSlowFailuresAreNoStalls(t *testing.T) {
	calls, pattern := 0, "xxxx.."+"xxxxxx."+"xxxxx."+"xxxxx."+"xx."
	got := flakyRewrite(t, 800, 10_000, 4*time.Second, func() bool { calls++; return calls <= len(pattern) && pattern[calls-1] == 'x' })
	if got != 800 {
		t.Errorf("the replica has %d entries, want 800", got)
	}
}

func TestRandomTimeoutsAreNoStalls(t *testing.T) {
	var seeds []uint64
	for _, seed := range []uint64{177, 548} { // with these, three short series of failures end after a deletion
		r := rand.New(rand.NewPCG(seed, 0))
		if flakyRewrite(t, 60, 100, 4*time.Second, func() bool { return r.Float64() < 0.75 }) != 60 {
			seeds = append(seeds, seed)
		}
	}
	if len(seeds) > 0 {
		t.Errorf("the replica loses old entries with the seeds %v", seeds)
	}
}
