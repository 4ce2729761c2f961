// Package sub holds tests that fail on purpose. The tests of package kittest copy it into a module of its own.
package sub

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestNames(t *testing.T) {
	for _, name := range []string{`it's "odd"`, `a/b|(c[`, "$HOME `id` \\ !*", "", "é\t", "twin", "twin"} {
		t.Run(name, func(t *testing.T) {
			gossiptest.Run(t, func(s *gossiptest.Sim) {
				if s.Seed()%2 == 0 && testing.Short() {
					s.Error("planted")
				}
			})
		})
	}
}

func TestStrict(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		s.Interleave(0, func() {}) // causes a warning without the runtime overlay
	})
}

// TestMutex hangs without a runtime overlay.
func TestMutex(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		var mu sync.Mutex
		mu.Lock()
		time.AfterFunc(time.Second, mu.Unlock)
		mu.Lock()
		s.Error("planted")
	})
}

func TestSeeded(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.Run(t, func(s *gossiptest.Sim) { s.Error("planted") })
}

type idle struct{}

func (idle) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// sendAfter sends two messages, each after a call of wait that begins at another time.
func sendAfter(s *gossiptest.Sim, wait func(h *gossiptest.Host, d time.Duration)) {
	h := gossiptest.NewCluster(s, 2, func(*gossiptest.Host) idle { return idle{} }).Host(0)
	for i := range byte(2) {
		go func() {
			wait(h, time.Second-s.Now())
			h.Send(1, []byte{i})
		}()
		s.RunFor(time.Millisecond)
	}
	s.RunFor(2 * time.Second)
}

func TestTimerRace(t *testing.T) {
	for range 30 { // the name of each subtest gives it another seed
		t.Run("seed", func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				sendAfter(s, func(_ *gossiptest.Host, d time.Duration) { <-time.After(d) })
			})
		})
	}
}

func TestHostTimers(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "all")
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		sendAfter(s, func(h *gossiptest.Host, d time.Duration) {
			fired := make(chan struct{})
			h.Clock().AfterFunc(d, func() { close(fired) })
			<-fired
		})
	})
}

// TestGoroutineRace depends on the order of goroutines that have started together.
func TestGoroutineRace(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		h := gossiptest.NewCluster(s, 2, func(*gossiptest.Host) idle { return idle{} }).Host(0)
		for i := range byte(10) {
			go h.Send(1, []byte{i})
		}
		s.RunFor(time.Second)
	})
}
