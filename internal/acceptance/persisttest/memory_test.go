package persisttest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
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

// TestMemoryWhileStoreIsDown writes values that last for ten writes, while the store is full, or takes almost half a minute for each Put.
// The node must keep none of the ended values, and must store the right entries once the store works again.
func TestMemoryWhileStoreIsDown(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	for fault, state := range map[string]volumeState{"full": {capacity: 1}, "slow": {putTime: 25 * time.Second}} {
		for _, end := range []string{"deleted", "expired", "overwritten", "overwritten and awaited"} {
			t.Run(fault+"/"+end, func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					const writes, size = 900, 50_000
					v := new(volume)
					g, _ := startFilled(t, nodetest.PersistentConfig(net, 1, v.local()), 10, size)
					v.set(state)
					before := heap.Live() - v.state().size
					for i := range writes {
						switch end {
						case "deleted":
							putSized(t, g, numberedKey(i+10), size, nil)
							nodetest.MustDelete(t, g, numberedKey(i))
						case "expired":
							putSized(t, g, numberedKey(i), size, &gossip.WriteOptions{TTL: 10 * time.Second})
						default:
							putSized(t, g, numberedKey(i%10), size, nil)
						}
						if end == "overwritten and awaited" && i%60 == 0 { // each such call causes an attempt
							ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
							_ = g.WaitStored(ctx)
							cancel()
						}
						pass(time.Second)
					}
					if grown := heap.Live() - v.state().size - before; grown > 10e6 {
						t.Errorf("the heap has grown by %d bytes, want at most 10 MB", grown)
					}
					v.set(volumeState{})
					nodetest.Must(t, g.WaitStored(t.Context()))
					if got, want := nodetest.CountInfos(v.afterCrash(t), "kept:"), nodetest.CountInfos(g, "kept:"); got != want {
						t.Errorf("the store has %d entries, want %d", got, want)
					}
				})
			})
		}
	}
}

// TestMemoryOfShortLivedKeys creates and deletes many keys while the store is full, or while one Put stalls. The deletion of
// an entry that the store holds must survive them, although the node evicts its tombstone.
func TestMemoryOfShortLivedKeys(t *testing.T) {
	shortrun.Skip(t, "needs many writes")
	full, stalled := volumeState{capacity: 1}, volumeState{putTime: 25 * time.Second}
	cases := [][]volumeState{{full, stalled}, {full}, {stalled}}
	for _, faults := range sized(cases[:1], cases[:1], cases) {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			v := new(volume)
			cfg := nodetest.PersistentConfig(net, 1, v)
			cfg.Limits.Tombstones = 100
			g, _ := startFilled(t, cfg, 10, 100)
			for _, state := range faults {
				v.set(state)
				mustAdd(t, g, "kept:flag", fmt.Sprint(state))
				pass(5 * time.Second)
			}
			nodetest.MustDelete(t, g, numberedKey(0))
			before, padding := heap.Live(), strings.Repeat("k", 200)
			burst(t, g, sized(80_000, 80_000, 280_000), func(i int, opts *gossip.WriteOptions) error {
				key := fmt.Sprint(numberedKey(10+i/2), padding)
				if i%2 == 0 {
					return g.Put(t.Context(), key, nil, opts)
				}
				return g.Delete(t.Context(), key, opts)
			})
			if grown := heap.Live() - before; grown > 20e6 {
				t.Errorf("%+v: the heap has grown by %d bytes, want at most 20 MB", faults, grown)
			}
			v.set(volumeState{})
			nodetest.Must(t, g.WaitStored(t.Context()))
			if n := nodetest.CountInfos(v.afterCrash(t), "kept:0"); n != 9 {
				t.Errorf("%+v: the store has %d entries, want 9", faults, n)
			}
		})
	}
}

// TestStoreDropsEvictedTombstones deletes many short keys next to a few large values. The tombstones are small in the
// Store, but a node that starts has to hold all of them in memory.
func TestStoreDropsEvictedTombstones(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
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
