package persisttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestPendingChangesReleaseOverwrittenValues overwrites one large value many times between two writes to the Store.
func TestPendingChangesReleaseOverwrittenValues(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, nodetest.PersistentConfig(net, 1, new(storage.Memory)))
		nodetest.WaitCaughtUp(t, g)
		value, before := make([]byte, 1<<20), heap.Live()
		for i := range 100 {
			value[0] = byte(i)
			if err := g.Put(t.Context(), "kept:k", value, nil); err != nil {
				t.Fatal(err)
			}
		}
		held := (heap.Live() - before) >> 20
		t.Logf("the heap grew by %d MiB", held)
		if held > 50 {
			t.Errorf("100 overwrites of 1 MiB hold %d MiB, want at most 50", held)
		}
	})
}

// TestStoreDropsEvictedTombstones deletes many short keys next to a few large values. The tombstones are small in the
// Store, but a node that starts has to hold all of them in memory.
func TestStoreDropsEvictedTombstones(t *testing.T) {
	skipIfShort(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(storage.Memory)
		cfg := nodetest.PersistentConfig(net, 1, store)
		cfg.Limits.Tombstones = 100
		g, stop := startStop(t, cfg)
		nodetest.WaitCaughtUp(t, g)
		for i := range 4 {
			mustAdd(t, g, fmt.Sprint("kept:large", i), strings.Repeat("v", 1_000_000))
		}
		const deletions = 40_000
		for i := range deletions {
			key := fmt.Sprint("kept:", i)
			mustAdd(t, g, key, "v")
			if err := g.Delete(t.Context(), key, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
			if i%2000 == 0 {
				pass(2 * time.Second)
			}
		}
		pass(cleanupTime)
		mustStop(t, stop)
		stored := countStored(t, store, "kept:")
		if most := 4 << 20 / gossip.EntryOverhead; stored > most || stored < 4 {
			t.Errorf("the Store has %d records after %d deletions, want 4 to %d", stored, deletions, most)
		}
	})
}
