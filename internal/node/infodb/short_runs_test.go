package infodb_test

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A run has ended right after a compaction, whose garbage fills the store. Each later run lasts for five seconds.
func TestShortRunsOnStoreFullOfGarbage(t *testing.T) {
	for _, count := range []int{20, 1400} {
		s := newStore()
		n := s.start(t)
		n.fill(t, count, 10_000)
		n.idle(t, 10*time.Minute)
		must(t, n.rewrite(t))
		s.quota = s.size() + 2000 // the incarnation still fits
		failed := 0
		for range 3 {
			s.elapsed += time.Hour
			n = s.start(t)
			n.idle(t, 5*time.Second)
			last := note
			last.IsFinal = true
			_, err := n.Refresh(t.Context(), owner.Cluster, true, true)
			must(t, err)
			recs := []*core.Record{n.change("last", strings.Repeat("v", 30_000))}
			if n.Append(t.Context(), last, recs) != nil && n.Rewrite(t.Context(), last, n.memory) != nil {
				failed++
			}
		}
		if failed > 0 {
			t.Errorf("%d entries: the last write has failed in %d of 3 runs, with %d of %d bytes live", count, failed, n.Size(), s.quota)
		}
	}
}

// An earlier run had a clock that was a day ahead, so seq no longer follows the time. A compaction that has missed the writes of another
// process then precedes those. The next run cannot store its last write, and the store fails over to a replica without the compaction.
func TestNewGarbageDoesNotSeemOld(t *testing.T) {
	s := newStore()
	s.elapsed = 24 * time.Hour
	s.start(t).put(t, "early", "v")
	s.elapsed = time.Hour
	a := s.start(t)
	a.fill(t, 30, 100)
	b := s.start(t)
	a.put(t, "k0", "x")
	a.put(t, "k0", "y")
	s.elapsed += 2 * time.Minute
	replica := maps.Clone(s.rows)
	must(t, b.Rewrite(t.Context(), note, b.memory))

	n := s.start(t)
	s.before = func(method, key string) error {
		if method == "Delete" {
			delete(replica, key)
		}
		return map[string]error{"Put": errInjected}[method]
	}
	last := note
	last.IsFinal = true
	if err := n.Append(t.Context(), last, []*core.Record{n.change("last", "v")}); !errors.Is(err, errInjected) {
		t.Fatalf("Append = %v, want %v", err, errInjected)
	}
	if s.before, s.rows = nil, replica; len(s.values(t)) != 31 {
		t.Errorf("the replica has %d entries, want 31", len(s.values(t)))
	}
}
