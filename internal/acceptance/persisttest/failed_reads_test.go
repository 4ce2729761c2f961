package persisttest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

var errRefused = errors.New("refused by the test")

// refusing returns a view of disk whose calls fail, without any effect, if refuses returns true.
func refusing(disk storage.Store, refuses func(method, key string) bool) storage.Store {
	return intercept(disk, func(method, key string) error {
		if refuses(method, key) {
			return errRefused
		}
		return nil
	})
}

// TestOneFailedReadAtStart fails each read of a start in turn, on a store of either format. The start may fail, but a node that runs must have
// every entry, and so must the next.
func TestOneFailedReadAtStart(t *testing.T) {
	for _, isLegacy := range []bool{false, true} {
		for at, isReached := int64(1), true; isReached; at += sized[int64](20, 1, 1) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				disk := storeWith(legacyRows(t))
				if !isLegacy {
					wantLegacyEntries(t, net, disk)
				}
				var reads atomic.Int64
				p := nodetest.Launch(t, nodetest.PersistentConfig(net, 1, refusing(disk, func(op, _ string) bool {
					return (op == "Get" || op == "List") && reads.Add(1) == at
				})))
				pass(time.Second)
				isReached = reads.Load() >= at
				if p.WaitRestored(within(t, time.Minute)) == nil {
					wantInfo(t, p.Gossip, "kept:live", "v")
					wantInfo(t, p.Gossip, "kept:recent", "")
					pass(cleanupTime)
				}
				p.Cancel()
				wantLegacyEntries(t, net, disk)
			})
		}
	}
}

// TestUnreadableSegmentPreventsStart makes the segment with a tombstone unreadable. A node that started without it would restore the
// deleted entry.
func TestUnreadableSegmentPreventsStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		disk := storeWithInfo(t, net)
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, disk))
		nodetest.WaitCaughtUp(t, g)
		nodetest.MustDelete(t, g, "kept:k")
		mustAdd(t, g, "kept:other", "v")
		mustStop(t, stop)

		segment := segmentWith(t, disk, "kept:other")
		g = nodetest.New(t, nodetest.PersistentConfig(net, 1, refusing(disk, func(op, key string) bool { return op == "Get" && key == segment })))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := g.Run(ctx); !errors.Is(err, errRefused) || !strings.Contains(err.Error(), segment) {
			t.Errorf("Run = %v, want the Store's error and the key %s", err, segment)
		}

		g = start(t, nodetest.PersistentConfig(net, 1, disk))
		wantInfo(t, g, "kept:k", "")
		wantInfo(t, g, "kept:other", "v")
	})
}
