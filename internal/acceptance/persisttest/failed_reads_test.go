package persisttest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

var errRefused = errors.New("refused by the test")

// refusing returns a view of disk whose Gets and Puts fail, without any effect, if refuses returns true.
func refusing(disk *storage.Memory, refuses func(op, key string) bool) storage.Store {
	return &gossipfake.Store{Base: disk,
		GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			if refuses("get", key) {
				return nil, errRefused
			}
			return disk.Get(ctx, key)
		},
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			if refuses("put", key) {
				return errRefused
			}
			return disk.Put(ctx, key, value)
		},
	}
}

// TestFullStoreThenOneFailedRead fills the Store between a chunk and its index, and restarts the node while the Store is still
// full. At the next start, one copy of the index is unreadable.
func TestFullStoreThenOneFailedRead(t *testing.T) {
	for _, unreadable := range []string{"gossip.infos", "gossip.infos.copy"} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var disk storage.Memory
			var stored atomic.Int64
			var isFull atomic.Bool
			isRefused := func(op, key string) bool {
				if op == "put" && key == "gossip.infos" && stored.Load() >= 9 {
					isFull.Store(true)
				}
				return op == "put" && isFull.Load()
			}
			g, stop := startStop(t, nodetest.PersistentConfig(net, 1, refusing(&disk, isRefused)))
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			for g.Put(ctx, fmt.Sprint("kept:", stored.Load()), []byte("v"), &gossip.WriteOptions{Stored: true}) == nil {
				stored.Add(1)
			}
			_ = stop() // it cannot persist the last write

			cfg := nodetest.PersistentConfig(net, 1, refusing(&disk, isRefused))
			log := nodetest.RecordLog(&cfg)
			_, stop = startStop(t, cfg)
			pass(time.Second)
			_ = stop()
			if n := log.Count("free some space"); n != 1 {
				t.Errorf("the node gives the remedy %d times, want once:\n%s", n, log)
			}

			cfg = nodetest.PersistentConfig(net, 1, refusing(&disk, func(op, key string) bool { return op == "get" && key == unreadable }))
			log = nodetest.RecordLog(&cfg)
			if got := nodetest.CountInfos(start(t, cfg), "kept:"); got < int(stored.Load()) {
				t.Errorf("without %s, the node has %d of %d acknowledged entries", unreadable, got, stored.Load())
			}
			if log.Count("free some space") > 0 {
				t.Errorf("the node warns although the Store has space:\n%s", log)
			}
		})
	}
}

// TestUnreadableChunkPreventsStart makes the chunk with a tombstone unreadable. A node that started without it would restore the
// deleted entry.
func TestUnreadableChunkPreventsStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		disk := storeWithInfo(t, net)
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, disk))
		nodetest.WaitCaughtUp(t, g)
		nodetest.MustDelete(t, g, "kept:k")
		mustAdd(t, g, "kept:other", "v")
		mustStop(t, stop)

		const chunk = "gossip.infos.2"
		g = nodetest.New(t, nodetest.PersistentConfig(net, 1, refusing(disk, func(op, key string) bool { return op == "get" && key == chunk })))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := g.Run(ctx); !errors.Is(err, errRefused) || !strings.Contains(err.Error(), chunk) {
			t.Errorf("Run = %v, want the Store's error and the key %s", err, chunk)
		}

		g = start(t, nodetest.PersistentConfig(net, 1, disk))
		wantInfo(t, g, "kept:k", "")
		wantInfo(t, g, "kept:other", "v")
	})
}
