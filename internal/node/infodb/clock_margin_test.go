package infodb_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// A skewedClock is that of a store, but its wall time is behind.
type skewedClock struct {
	*store
	behind time.Duration
}

func (c skewedClock) Now() core.Now {
	now := c.store.Now()
	return core.Now{Mono: now.Mono, Wall: now.Wall - int64(c.behind)}
}

// startBehind starts a process whose wall clock is behind by d.
func (s *store) startBehind(t *testing.T, d time.Duration) *node {
	s.starts++
	n := &node{DB: infodb.New(s, owner, core.Timers{}, skewedClock{s, d}), s: s, memory: map[string]*core.Record{}}
	var err error
	n.found, err = n.Load(t.Context(), s.starts)
	must(t, err)
	n.SetNodeID(owner.Node)
	n.adopt(n.found)
	return n
}

// The replica is eight seconds behind. Clocks differ by less than a minute, and each Put lands within a minute.
func TestMarginOfLastWrite(t *testing.T) {
	for name, c := range map[string]struct{ compactor, writer, delay time.Duration }{
		"slow clock of a later writer": {writer: 55},
		"slow clock of the compaction": {compactor: 55},
		"slow Put":                     {delay: 55},
		"both":                         {compactor: 59, delay: 59},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore()
			s.start(t).fill(t, 30, 100)
			s.elapsed += time.Hour
			replica := maps.Clone(s.rows)
			a := s.startBehind(t, c.compactor*time.Second)
			s.before = func(method, key string) error {
				if method == "Put" && strings.HasPrefix(key, "gossip.log.") {
					s.elapsed += c.delay * time.Second
				}
				return nil
			}
			must(t, a.rewrite(t))
			if s.before = nil; c.writer > 0 {
				s.startBehind(t, c.writer*time.Second).put(t, "b", "v")
			}
			s.elapsed += 8 * time.Second
			n := s.start(t)
			s.before = func(method, key string) error {
				if method == "Delete" {
					delete(replica, key)
				}
				return map[string]error{"Put": errInjected}[method]
			}
			last := note
			last.IsFinal, last.MayWait = true, false
			_ = n.Append(t.Context(), last, []*core.Record{n.change("last", "v")})
			if s.before, s.rows = nil, replica; len(s.values(t)) != 30 {
				t.Errorf("the replica has %d entries, want 30", len(s.values(t)))
			}
		})
	}
}

// Eight runs whose clocks are behind follow a rewrite within the lag of the replica.
func TestMarginOfPiledUpGarbage(t *testing.T) {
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
	for range 8 {
		s.startBehind(t, 55*time.Second).put(t, "c", "v")
		s.elapsed += time.Second
	}
	s.start(t)
	if s.before, s.rows = nil, replica; len(s.values(t)) != 17 {
		t.Errorf("the replica has %d entries, want 17", len(s.values(t)))
	}
}

// Eight runs whose clocks are behind follow a rewrite, and the next start has a slow Get. The replica is nine seconds behind.
func TestSlowStartCountsOnce(t *testing.T) {
	for _, c := range []struct{ behind, get time.Duration }{{59, 0}, {0, 7}, {59, 5}, {57, 7}} {
		s := newStore()
		for i := range 17 {
			s.elapsed += time.Hour
			s.start(t).put(t, fmt.Sprint("k", i), strings.Repeat("v", 140_000))
		}
		s.elapsed += time.Hour
		replica, began := maps.Clone(s.rows), s.elapsed
		must(t, s.start(t).rewrite(t))
		for range 8 {
			s.startBehind(t, c.behind*time.Second).put(t, "c", "v")
		}
		s.elapsed += (9 - c.get) * time.Second
		s.before = func(method, key string) error {
			if method == "Get" && strings.HasPrefix(key, "gossip.log.") {
				s.elapsed = began + 9*time.Second
			}
			if method == "Delete" {
				delete(replica, key)
			}
			return nil
		}
		s.start(t)
		if s.before, s.rows = nil, replica; len(s.values(t)) != 17 {
			t.Errorf("clock %d s behind, Get of %d s: the replica has %d entries, want 17", c.behind, c.get, len(s.values(t)))
		}
	}
}
