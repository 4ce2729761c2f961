package kittest

// These tests check the verdict of a run in which the first node follows a cluster without one.

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// Each of these failures would vanish if the nodes made the opposite decision about waiting.
func TestFailureBesideEarlierClusterStands(t *testing.T) {
	t.Run("worker that rejects the data of a late server", func(t *testing.T) {
		checkReport(t, "the config is invalid", func(s *gossiptest.Sim) {
			addCluster(s, 1, after(5*time.Second, serve))
			addWorkers(s, "Run", func(r readiness) {
				if r.hasData {
					s.Error("the config is invalid")
				}
			})
			s.RunFor(10 * time.Second)
		})
	})
	t.Run("late joiner that misses an announcement", func(t *testing.T) {
		checkReport(t, "missed the announcement", func(s *gossiptest.Sim) {
			announced, announce := context.WithCancel(context.Background())
			defer announce()
			addCluster(s, 1, after(61*time.Second, func(ctx context.Context, h *gossiptest.Host) {
				if announced.Err() != nil {
					s.Error("missed the announcement")
				}
				serve(ctx, h)
			}))
			addWorkers(s, "Run", func(readiness) { announce() })
			s.RunFor(62 * time.Second)
		})
	})
}
