package persisttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// This file has the stores of the first format, which kept the entries in numbered chunks, and the range of their numbers in an index.

const indexKey, indexCopyKey, chunkPrefix = "gossip.infos", "gossip.infos.copy", "gossip.infos."

// legacyRows returns the contents of a store of the first format, and advances the time to just after its last write.
func legacyRows(t *testing.T) map[string]string {
	t.Helper()
	data, err := os.ReadFile("testdata/store-0e286598.json")
	nodetest.Must(t, err)
	var values map[string][]byte
	nodetest.Must(t, json.Unmarshal(data, &values))
	rows := make(map[string]string)
	for key, value := range values {
		rows[key] = string(value)
	}
	pass(35 * time.Hour)
	return rows
}

// wantLegacyEntries starts a node twice on a store that began with legacyRows, and checks its entries.
func wantLegacyEntries(t *testing.T, net *gossiptest.Network, store storage.Store) {
	t.Helper()
	for range 2 {
		g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 1, store)))
		nodetest.WaitCaughtUp(t, g)
		wantInfo(t, g, "kept:live", "v")
		wantInfo(t, g, "kept:imported", "backup")
		wantInfo(t, g, "kept:recent", "")
		pass(cleanupTime)
		mustStop(t, stop)
	}
}

// TestDamagedIndex corrupts the index, its copy, or both. The node must still load its entries on every start.
func TestDamagedIndex(t *testing.T) {
	for _, damaged := range [][]string{{indexKey}, {indexCopyKey}, {indexKey, indexCopyKey}} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			rows := legacyRows(t)
			for _, key := range damaged {
				rows[key] = ""
			}
			wantLegacyEntries(t, net, storeWith(rows))
		})
	}
}

// TestInterruptedIndexRecovery corrupts both copies of the index in a Store that removes damaged values when they
// are read, and fails the start that discovers this. The next start must still load all entries.
func TestInterruptedIndexRecovery(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		disk := storeWith(legacyRows(t))
		damaged := map[string]bool{indexKey: true, indexCopyKey: true}
		interrupted := &gossipfake.Store{Base: disk, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			switch {
			case damaged[key]:
				delete(damaged, key)
				return nil, errors.Join(storage.ErrDamaged, disk.Delete(ctx, key))
			case strings.HasPrefix(key, chunkPrefix) && key != indexCopyKey:
				return nil, errors.New("killed")
			}
			return disk.Get(ctx, key)
		}}
		if err := nodetest.New(t, nodetest.PersistentConfig(net, 1, interrupted)).Run(within(t, time.Minute)); err == nil {
			t.Error("Run = nil for the interrupted start, want an error")
		}
		wantLegacyEntries(t, net, disk)
	})
}

// TestOrphanedChunksAreDeleted plants chunks beyond the range of the index, as a crash during a write has left them. They hold a value
// that was deleted since. The node must not load them, and must delete them.
func TestOrphanedChunksAreDeleted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		rows := legacyRows(t)
		var index struct{ First, Next int }
		nodetest.Must(t, json.Unmarshal([]byte(rows[indexKey]), &index))
		first := index.First
		for !strings.Contains(rows[fmt.Sprint(chunkPrefix, first)], "kept:collected") {
			first++
		}
		stale := rows[fmt.Sprint(chunkPrefix, first)]
		for n := range 3 {
			rows[fmt.Sprint(chunkPrefix, index.Next+n)] = stale
		}
		store := storeWith(rows)
		wantLegacyEntries(t, net, store)
		wantInfo(t, start(t, nodetest.PersistentConfig(net, 1, store)), "kept:collected", "")
		for n := range 3 {
			if _, err := store.Get(t.Context(), fmt.Sprint(chunkPrefix, index.Next+n)); err == nil {
				t.Errorf("chunk %d is still there", index.Next+n)
			}
		}
	})
}

// TestDuplicateKeysInChunk loads chunks that contain each entry twice. A legacy chunk can have a descriptor twice.
func TestDuplicateKeysInChunk(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		rows := legacyRows(t)
		for key, value := range rows {
			if header, infos, ok := strings.Cut(value, "\n"); ok && strings.HasPrefix(header, "grapevine infos") {
				rows[key] = header + "\n" + infos + infos
			}
		}
		wantLegacyEntries(t, net, storeWith(rows))
	})
}

// TestOldStoreDoesNotReviveCollectedTombstones opens a Store of legacy chunks. Its node deleted kept:collected
// and kept:imported, ran for 30 hours, restored kept:imported with its old version, and deleted kept:recent. All
// three tombstones are still in its chunks, but only the recent one may be loaded.
func TestOldStoreDoesNotReviveCollectedTombstones(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := storeWith(legacyRows(t))
		for run := range 2 { // the second run reads what the first has rewritten
			g, stop := startStop(t, withSlowTimers(nodetest.PersistentConfig(net, 1, store)))
			nodetest.WaitCaughtUp(t, g)
			wantInfo(t, g, "kept:live", "v")
			wantInfo(t, g, "kept:imported", "backup")
			wantInfo(t, g, "kept:collected", "")
			wantInfo(t, g, "kept:recent", "")
			if got := g.Status().Tombstones; got != 1 {
				t.Errorf("run %d has %d tombstones, want only that of kept:recent", run, got)
			}
			pass(time.Minute)
			mustStop(t, stop)
		}
	})
}

// TestStaleRangeOfClosedIndex moves the chunks beyond the range of the index, as an old process does if it rewrites them while the new one
// closes the index.
func TestStaleRangeOfClosedIndex(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		rows := legacyRows(t)
		const distance = 100
		for n := range distance {
			if value, ok := rows[fmt.Sprint(chunkPrefix, n)]; ok {
				delete(rows, fmt.Sprint(chunkPrefix, n))
				rows[fmt.Sprint(chunkPrefix, n+distance)] = value
			}
		}
		wantLegacyEntries(t, net, storeWith(rows))
	})
}
