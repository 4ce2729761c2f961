package persisttest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestStoreWithoutErrNotFound uses a Store that returns no error for a missing key, like a map. Run must fail with
// an error that explains the contract.
func TestStoreWithoutErrNotFound(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var memory storage.Memory
		var gets atomic.Int64
		store := &gossipfake.Store{Base: &memory, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			if gets.Add(1) > 1000 {
				return nil, errors.New("too many reads")
			}
			value, _ := memory.Get(ctx, key)
			return value, nil
		}}
		g := nodetest.New(t, nodetest.PersistentConfig(net, 1, store))
		const want = "it must return storage.ErrNotFound"
		if err := g.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Run() = %v, want an error that says: %s", err, want)
		}
	})
}

// TestStoreReportsEveryKeyAsDamaged uses a Store that is like a corrupt database, which an operator may still be able to repair.
func TestStoreReportsEveryKeyAsDamaged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var gets, writes atomic.Int64
		store := &gossipfake.Store{
			GetFunc: func(context.Context, string) ([]byte, error) {
				if gets.Add(1) > 1000 {
					return nil, errors.New("too many reads")
				}
				return nil, storage.ErrDamaged
			},
			PutFunc:    func(context.Context, string, []byte) error { writes.Add(1); return nil },
			DeleteFunc: func(context.Context, string) error { writes.Add(1); return nil },
		}
		g := nodetest.New(t, nodetest.PersistentConfig(net, 1, store))
		if err := g.Run(t.Context()); !errors.Is(err, storage.ErrDamaged) || writes.Load() > 0 {
			t.Errorf("Run() = %v after %d writes, want ErrDamaged and an unchanged store", err, writes.Load())
		}
	})
}

// TestPersistNearUnixEpoch checks that entries are persisted and loaded when the clock is near or before 1970, as a
// test clock may be.
func TestPersistNearUnixEpoch(t *testing.T) {
	for _, seconds := range []int64{-5, 0, 5} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var store storage.Memory
			for i := range 2 {
				cfg := nodetest.PersistentConfig(net, 1, &store)
				cfg.Clock = nodetest.FrozenClock{At: time.Unix(seconds, 0)}
				g, stop := startStop(t, cfg)
				if n := nodetest.CountInfos(g, "kept:"); n != i {
					t.Errorf("start %d at second %d finds %d entries", i, seconds, n)
				}
				mustAdd(t, g, "kept:k", "v")
				mustStop(t, stop)
			}
		})
	}
}
