package infodb_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A run has ended right after a compaction, whose garbage fills the store. Only a run of twelve seconds can know that this is old enough.
func TestShortRunsOnStoreFullOfGarbage(t *testing.T) {
	for _, count := range []int{20, 1400} {
		s := newStore()
		n := s.start(t)
		n.fill(t, count, 10_000)
		n.idle(t, 10*time.Minute)
		must(t, n.rewrite(t))
		s.quota = s.size() + 2000 // the incarnation still fits
		for _, runs := range []time.Duration{5 * time.Second, 12 * time.Second} {
			s.elapsed += time.Hour
			n = s.start(t)
			n.idle(t, runs)
			last := note
			last.IsFinal, last.MayWait = true, false
			_, err := n.Refresh(t.Context(), owner.Cluster, true, true)
			must(t, err)
			err = n.Append(t.Context(), last, []*core.Record{n.change("last", strings.Repeat("v", 30_000))})
			if got, want := err == nil, runs >= 12*time.Second; got != want || len(s.values(t)) < count {
				t.Errorf("%d entries, run of %v: the last write = %v, and the store has %d entries", count, runs, err, len(s.values(t)))
			}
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
	last.IsFinal, last.MayWait = true, false
	if err := n.Append(t.Context(), last, []*core.Record{n.change("last", "v")}); !errors.Is(err, errInjected) {
		t.Fatalf("Append = %v, want %v", err, errInjected)
	}
	if s.before, s.rows = nil, replica; len(s.values(t)) != 31 {
		t.Errorf("the replica has %d entries, want 31", len(s.values(t)))
	}
}

// A live segment is from a run whose clock was a year ahead. A later run has filled the store with garbage.
func TestStartOnFullStoreAfterClockWasAhead(t *testing.T) {
	s := newStore()
	s.elapsed = 365 * 24 * time.Hour
	s.start(t).fill(t, 30, 10_000)
	s.elapsed = time.Hour
	a := s.start(t)
	for i := range 70 {
		a.put(t, "hot", fmt.Sprint(i, strings.Repeat("v", 1000)))
	}
	for _, key := range s.keys("gossip.spare.") { // a compaction in a full store does that
		delete(s.rows, key)
	}
	s.quota = s.size()
	for range 3 {
		s.elapsed += time.Hour
		put := func() error { return s.Put(t.Context(), "gossip.other", []byte("1")) }
		if err := s.start(t).RetryWithRoom(t.Context(), put(), put); err != nil {
			t.Errorf("RetryWithRoom = %v, want nil", err)
		}
	}
}

// An idle process is ahead of the stored run time. Its write must not make the garbage of a new rewrite seem old.
func TestRunTimeOfIdleProcessDoesNotAgeGarbage(t *testing.T) {
	for _, idle := range []time.Duration{0, 2 * time.Minute} {
		s := newStore()
		var a *node
		for i := range 17 {
			s.elapsed += time.Hour
			a = s.start(t)
			a.put(t, fmt.Sprint("k", i), strings.Repeat("v", 140_000))
		}
		s.elapsed += idle
		replica := maps.Clone(s.rows)
		s.before = func(method, key string) error {
			if method == "Delete" {
				delete(replica, key)
			}
			return nil
		}
		must(t, s.start(t).rewrite(t))
		s.elapsed += 2 * time.Second
		c := s.start(t)
		a.put(t, "a", "v")
		s.elapsed += 2 * time.Second
		c.put(t, "c", "v")
		s.elapsed += 2 * time.Second
		s.start(t)
		if s.before, s.rows = nil, replica; len(s.values(t)) != 17 {
			t.Errorf("idle for %v: the replica has %d entries, want 17", idle, len(s.values(t)))
		}
	}
}

// A rewrite leaves the garbage of many runs, and the second start after it has a clock that is a minute ahead.
func TestPiledUpGarbageWithClockAhead(t *testing.T) {
	s := newStore()
	for i := range 17 {
		s.elapsed += time.Hour
		s.start(t).put(t, fmt.Sprint("k", i), strings.Repeat("v", 140_000))
	}
	s.elapsed += time.Hour
	replica := maps.Clone(s.rows)
	s.before = func(method, key string) error {
		if method == "Delete" {
			delete(replica, key)
		}
		return nil
	}
	must(t, s.start(t).rewrite(t))
	s.start(t).put(t, "c", "v")
	s.elapsed += time.Minute // stands for the clock of the next process
	s.start(t)
	if s.before, s.rows = nil, replica; len(s.values(t)) != 17 {
		t.Errorf("the replica has %d entries, want 17", len(s.values(t)))
	}
}
