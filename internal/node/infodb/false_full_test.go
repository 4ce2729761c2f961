package infodb_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The store has no quota, and all clocks agree.
func TestFailingPutsAreNoFullStore(t *testing.T) {
	for _, where := range []string{"start", "rewrite"} {
		s := newStore()
		n := s.start(t)
		n.fill(t, 30, 10_000)
		n.idle(t, 10*time.Minute)
		replica, fails := maps.Clone(s.rows), 0
		s.before = func(method, key string) error {
			if method == "Delete" {
				delete(replica, key)
			}
			if method == "Put" && fails > 0 && !strings.HasPrefix(key, "gossip.spare.") {
				fails--
				return errInjected
			}
			return nil
		}
		if where == "start" {
			must(t, n.rewrite(t))
			n, fails = s.start(t), 2
			put := func() error { return s.Put(t.Context(), "gossip.other", []byte("1")) }
			must(t, n.RetryWithRoom(t.Context(), put(), put))
			n.idle(t, 2*time.Second)
		} else {
			fails = 3
			_ = n.rewrite(t)
			s.elapsed += time.Second
			must(t, n.rewrite(t))
		}
		if s.before, s.rows = nil, replica; len(s.values(t)) != 30 {
			t.Errorf("%s: the replica has %d entries, want 30", where, len(s.values(t)))
		}
	}
}

// TestFailoverWhilePutFails plays runs of any length, whose wall clocks are off by up to a day, on a store whose calls are slow and whose
// Put fails at random or for lack of room. At each Delete, the worst replica must have every entry: it has all deletions, and no Put of the last ten seconds.
func TestFailoverWhilePutFails(t *testing.T) {
	count, first := histories(t)
	deletions := 0
	for seed := first; seed < first+max(count/10, shortrun.Size[uint64](20, 2)); seed++ {
		r, s := rand.New(rand.NewPCG(seed, 0)), newStore()
		const entries = 12
		n := s.start(t)
		n.Shrink()
		n.fill(t, entries, 100)
		s.elapsed += time.Minute

		if r.IntN(3) == 0 {
			s.quota = 3 * s.size()
		}
		storedAt, failures, timeout := map[string]time.Duration{}, 0.0, time.Duration(r.IntN(2))*4*time.Second
		s.before = func(method, key string) error {
			if r.IntN(200) == 0 {
				s.elapsed += 4 * time.Second
			}
			if method == "Put" {
				if storedAt[key] = s.elapsed; r.Float64() < failures {
					s.elapsed += timeout
					return errInjected
				}
			}
			if method == "Delete" && strings.HasPrefix(key, "gossip.log.") {
				deletions++
				replica := &store{rows: maps.Clone(s.rows)}
				maps.DeleteFunc(replica.rows, func(k string, _ []byte) bool { return k == key || storedAt[k] >= s.elapsed-maxLag })
				if got := len(replica.values(t)); got != entries {
					t.Fatalf("seed %d: once %s is deleted, the replica has %d entries, want %d", seed, key, got, entries)
				}
			}
			return nil
		}
		for range 25 {
			failures = 0
			n = s.startBehind(t, time.Duration(r.IntN(3)-1)*24*time.Hour)
			n.Shrink()
			failures = []float64{0, 0.3, 0.6, 0.9}[r.IntN(4)]
			put := func() error { return s.Put(t.Context(), "gossip.other", []byte("1")) }
			_ = n.RetryWithRoom(t.Context(), put(), put) // any write may fail
			for left := r.IntN(6); left >= 0; left-- {
				note := note
				note.IsFinal, note.MayWait = left == 0, left > 0 && r.IntN(2) == 0
				_, _ = n.Refresh(t.Context(), owner.Cluster, false, false)
				err := n.Append(t.Context(), note, []*core.Record{n.change("k0", fmt.Sprint(seed, left))})
				if err != nil || r.IntN(3) == 0 {
					_ = n.Rewrite(t.Context(), note, n.memory)
				} else if r.IntN(3) == 0 {
					_ = n.Compact(t.Context(), note, n.memory, nil)
				}
				n.idle(t, []time.Duration{0, 0, time.Second, 5 * time.Second}[r.IntN(4)])
			}
		}
	}
	if deletions == 0 {
		t.Error("no history has deleted a segment")
	}
}

// The store is full of obsolete records, which are all in its newest segments, or spread over all of them.
func TestCompactOfFullStoreIsBrief(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	const count, size = 3000, 10_000
	for name, hot := range map[string]func(i int) int{
		"newest": func(i int) int { return count - 1 - i%300*2 },
		"spread": func(i int) int { return i * 7 % count },
	} {
		s := newStore()
		n := s.start(t)
		n.fill(t, count, size)
		n.idle(t, 10*time.Minute)
		s.quota = s.size() * 10 / 9
		compactions := 0
		for i := 0; compactions < 4; i += 20 {
			var recs []*core.Record
			for j := range 20 {
				recs = append(recs, n.change(fmt.Sprint("k", hot(i+j)), fmt.Sprintf("%*d", size, i)))
			}
			if !n.failsTwice(t, recs) {
				continue
			}
			compactions++
			began := s.elapsed
			if err := n.Compact(t.Context(), note, n.memory, recs); err != nil || s.elapsed-began > 90*time.Second {
				t.Fatalf("%s: Compact = %v after %v, want nil within 90 s", name, err, s.elapsed-began)
			}
		}
		n.check(t)
	}
}
