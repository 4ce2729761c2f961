package persisttest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// TestCollectedTombstonesArePersisted deletes 20 persisted entries in ways that make the node garbage-collect the
// tombstones before it can persist them. The entries must still be gone after a restart.
func TestCollectedTombstonesArePersisted(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	const infos = 20
	for _, tt := range []struct {
		name   string
		full   bool          // the disk is full until all deletions are done
		later  time.Duration // delay before the other keys are deleted
		others int
	}{
		{name: "more deletions in a second than the tombstone limit", others: 100},
		{name: "the disk is full for longer than the tombstone retention", full: true, later: 2 * time.Minute, others: 1},
		{name: "the disk is full for many deletions", full: true, others: 40_000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var memory storage.Memory
				var full atomic.Bool
				put := func(ctx context.Context, key string, value []byte) error {
					if full.Load() {
						return errors.New("disk full")
					}
					return memory.Put(ctx, key, value)
				}
				cfg := nodetest.PersistentConfig(net, 1, &gossipfake.Store{Base: &memory, PutFunc: put})
				cfg.Limits.Infos, cfg.Timers.TombstoneTTL = 2*infos, time.Minute
				g, stop := startStop(t, cfg)
				nodetest.WaitCaughtUp(t, g)
				end := func(key string) {
					mustAdd(t, g, key, "v")
					nodetest.MustDelete(t, g, key)
				}
				for i := range infos {
					mustAdd(t, g, fmt.Sprint("kept:", i), "v")
				}
				pass(3 * time.Second)
				full.Store(tt.full)
				for i := range infos {
					nodetest.MustDelete(t, g, fmt.Sprint("kept:", i))
				}
				pass(tt.later)
				for i := range tt.others {
					end(fmt.Sprint("kept:other:", i))
					if i%10_000 == 9999 {
						synctest.Wait()
					}
				}
				full.Store(false)
				pass(2 * time.Minute)
				mustStop(t, stop)
				if n := nodetest.CountInfos(start(t, nodetest.PersistentConfig(net, 1, &memory)), "kept:"); n > 0 {
					t.Errorf("after a restart, %d deleted entries are back", n)
				}
			})
		})
	}
}

// TestEntriesOfRemovedPrefix restarts a node whose KeepInfos no longer covers some persisted entries. Those entries
// must stay in the Store, and deleting one must still be persisted.
func TestEntriesOfRemovedPrefix(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var store storage.Memory
		cfg := nodetest.PersistentConfig(net, 1, &store)
		cfg.KeepInfos = []string{"kept:", "former:"}
		g, stop := startStop(t, cfg)
		mustAdd(t, g, "former:deleted", "v")
		mustAdd(t, g, "former:other", "v")
		mustStop(t, stop)

		g, stop = startStop(t, nodetest.PersistentConfig(net, 1, &store))
		nodetest.WaitCaughtUp(t, g)
		nodetest.MustDelete(t, g, "former:deleted")
		pass(3 * time.Second)
		mustStop(t, stop)

		cfg = nodetest.PersistentConfig(net, 1, &store)
		clock := nodetest.NewWallClock(0)
		cfg.Clock = clock
		g, stop = startStop(t, cfg)
		nodetest.WaitCaughtUp(t, g)
		wantInfo(t, g, "former:deleted", "")
		clock.Offset.Add(int64(time.Minute)) // a clock step triggers a compaction
		pass(time.Minute)
		mustStop(t, stop)
		wantInfo(t, start(t, nodetest.PersistentConfig(net, 1, &store)), "former:other", "v")
	})
}
