package rooms

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestMarkFollowsTheQueuedChanges has a slow consumer, in a room that is never quiet.
func TestMarkFollowsTheQueuedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queued = 50
		lines := func(yield func(api.Presence) bool) {
			for i := 0; i < 10*queued && yield(api.Presence{User: fmt.Sprint(i)}); i++ {
				if i >= queued {
					time.Sleep(200 * time.Millisecond)
				}
			}
		}
		s := New(nil, Options{})
		close(s.settled)

		before := 0
		s.MarkWhenSettled(lines, func() {}, func(p api.Presence) bool {
			time.Sleep(100 * time.Millisecond)
			before++
			return p.Event != api.Replayed
		})
		if before < queued || before > 2*queued {
			t.Errorf("the mark is line %d, want between %d and %d", before, queued, 2*queued)
		}
	})
}

// TestOnlySessionsTakeMemory looks at a service before its first session, and after its last.
func TestOnlySessionsTakeMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := gossip.New(gossip.Config{ClusterID: "demo", Name: "a", Seed: 1,
			Transport: gossiptest.NewNetwork(nil, nil).Listen("a"), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		s := New(g, Options{})
		s.Start(t.Context())
		defer s.Stop()
		if s.Section() != nil || s.roster != nil || s.sessions.isGuarded {
			t.Error("a service without requests has a section, a roster or a watch, want none")
		}

		ctx, cancel := context.WithCancel(t.Context())
		n, err := s.Open(ctx, cancel)
		if err != nil {
			t.Fatal(err)
		}
		batch, _ := DecodeBatch([]byte(`{"enter": {"a b:c": {"änn:1": "v"}}}`))
		s.Apply(ctx, cancel, n, batch, nil)
		if value, err := g.GetInfo(keyOf(seat{"a b:c", "änn:1"}, g.GetNodeID())); string(value) != "v" {
			t.Errorf("the user's key has %q, %v, want v", value, err)
		}

		cancel()
		s.Keep(n)
		if ss := &s.sessions; len(ss.byID)+len(ss.held)+ss.users+ss.units != 0 {
			t.Errorf("the daemon remembers %d sessions, %d seats, %d users and %d units, want none", len(ss.byID), len(ss.held), ss.users, ss.units)
		}
	})
}
