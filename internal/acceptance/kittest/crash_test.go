package kittest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestCallersOfCrashedNodeResumeInOrder(t *testing.T) {
	if seeded.Enabled() {
		t.Skip("the seed decides the order")
	}
	t.Setenv("GOSSIPTEST_CHECK", "none")
	for name, wait := range map[string]func(context.Context, *market){
		"Put": func(ctx context.Context, m *market) { _ = m.Put(ctx, "k", nil, &gossip.WriteOptions{Replicas: 1}) },
		"WaitFor": func(ctx context.Context, m *market) {
			_, _ = m.WaitFor(ctx, "k", func(gossip.Info) bool { return false })
		},
		"Call":     func(ctx context.Context, m *market) { _, _ = charge.Call(ctx, m, 2, "order") },
		"Shutdown": func(ctx context.Context, m *market) { _ = m.Shutdown(ctx) },
		"Watch": func(ctx context.Context, m *market) {
			changes, _ := m.Watch(ctx, "^k", nil)
			for range changes {
			}
		},
		"WatchMembers": func(ctx context.Context, m *market) {
			for range m.WatchMembers(ctx) {
			}
		},
		"Subscribe": func(ctx context.Context, m *market) {
			all, _ := m.Subscribe(ctx, "topic", nil)
			for range all {
			}
		},
		"Follow": func(ctx context.Context, m *market) {
			rooms, _ := presence.New(m.Gossip, "room", gossip.Bytes(), nil)
			_, changes, _ := rooms.Follow(ctx, "a")
			for range changes {
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				const callers = 6
				c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
				s.RunFor(time.Second)
				resumed := make(chan int, callers)
				for i := range callers {
					go func() {
						wait(s.Context(), c.App(0))
						resumed <- i
					}()
					s.RunFor(time.Microsecond)
				}
				c.Crash(0)
				var order []int
				for range callers {
					order = append(order, <-resumed)
				}
				if !slices.IsSorted(order) {
					s.Errorf("the callers resumed in the order %v, want that of their calls", order)
				}
			})
		})
	}
}

// A lockedWriter holds its mutex while it writes, and takes it once more when it ends.
type lockedWriter struct {
	g *gossip.Gossip

	mu       sync.Mutex // guards isClosed
	isClosed bool
}

func (l *lockedWriter) Run(ctx context.Context) error {
	err := l.g.Run(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
	return err
}

func (l *lockedWriter) write(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.g.Put(ctx, "k", nil, &gossip.WriteOptions{Replicas: 1})
}

// The mutex is never contended while the host is up. The crash must release the writer without waiting for the other goroutines.
func TestCrashDuringWriteUnderMutex(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *lockedWriter { return &lockedWriter{g: nodetest.New(s, h.Config())} })
		s.RunFor(5 * time.Second)
		app := c.App(0)
		go func() { _ = app.write(s.Context()) }() // fails in the crash
		s.RunFor(time.Microsecond)
		c.Crash(0)
		s.RunFor(5 * time.Second)
	})
}

func TestDifferentRunsMentionCrash(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "all")
	for _, crashes := range []bool{false, true} {
		var delay time.Duration // differs between the runs
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) slowServer { return slowServer{h} })
			if crashes {
				c.Crash(0)
			}
			delay += time.Second
			s.RunFor(delay)
		})
		if got, want := strings.Contains(report, "resume in a random order"), crashes && !seeded.Enabled(); got != want {
			t.Errorf("the report mentions the order after a crash: %v, want %v:\n%s", got, want, report)
		}
	}
}
