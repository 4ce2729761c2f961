package infodb_test

import (
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// timedRewrite rewrites a store without a quota. Each call takes latency, and Put fails after timeout while isDown, which depends only on the time.
// It returns the fewest entries that a replica has at any Delete, if it has that Delete and no Put of the last ten seconds.
func timedRewrite(t *testing.T, entries, size int, latency, timeout time.Duration, isDown func(time.Duration) bool) (fewest int) {
	s := newStore()
	n := s.start(t)
	if size <= 100 {
		n.Shrink()
	}
	n.fill(t, entries, size)
	n.idle(t, 10*time.Minute)
	storedAt, fewest, began := map[string]time.Duration{}, entries, s.elapsed
	s.before = func(method, key string) error {
		s.elapsed += latency
		if method == "Put" && isDown(s.elapsed-began) {
			s.elapsed += timeout
			return errInjected
		}
		if method == "Put" {
			storedAt[key] = s.elapsed
		}
		if method == "Delete" && strings.HasPrefix(key, "gossip.log.") && fewest == entries {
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

// The limits are the real ones. Each call takes a second, and Put works for one second in 38.
func TestPeriodicOutageDeletesNothingEarly(t *testing.T) {
	const period = 38 * time.Second
	for phase := time.Duration(0); phase < period; phase += shortrun.Size(6*time.Second, period) {
		if got := timedRewrite(t, 800, 10_000, time.Second, 0, func(d time.Duration) bool { return (d+phase)%period >= time.Second }); got != 800 {
			t.Fatalf("phase %v: the replica has %d entries, want 800", phase, got)
		}
	}
}

// Every 23rd Put succeeds, and the others fail after a second.
func TestRareSuccessDeletesNothingEarly(t *testing.T) {
	calls := 0
	if got := timedRewrite(t, 1000, 10_000, 0, time.Second, func(time.Duration) bool { calls++; return calls%23 != 0 }); got != 1000 {
		t.Errorf("the replica has %d entries, want 1000", got)
	}
}

func TestRandomOutagesDeleteNothingEarly(t *testing.T) {
	var seeds []uint64
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 0))
		down, until := false, time.Duration(0)
		if timedRewrite(t, 60, 100, time.Second, 0, func(d time.Duration) bool {
			for d >= until {
				if down = !down; down {
					until += 30*time.Second + time.Duration(r.Int64N(int64(20*time.Second)))
				} else {
					until += 2*time.Second + time.Duration(r.Int64N(int64(6*time.Second)))
				}
			}
			return down
		}) != 60 {
			seeds = append(seeds, seed)
		}
	}
	if len(seeds) > 0 {
		t.Errorf("the replica loses old entries with the seeds %v", seeds)
	}
}
