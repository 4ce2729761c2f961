package persisttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestCompactionDoesNotBlockChanges overwrites large entries until the node compacts its Store. The compaction is
// slow, or fails because the disk is full. A small change must be persisted regardless.
func TestCompactionDoesNotBlockChanges(t *testing.T) {
	skipIfShort(t, "needs a large amount of data")
	for _, full := range []bool{false, true} {
		for rounds := 1; rounds <= 4; rounds++ { // for one of these counts, the small change triggers the compaction
			t.Run(fmt.Sprintf("full=%t,rounds=%d", full, rounds), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					memory, isFull := new(storage.Memory), new(atomic.Bool)
					store := &gossipfake.Store{Base: memory, PutFunc: func(ctx context.Context, key string, value []byte) error {
						if isFull.Load() && len(value) > 1<<16 {
							return errors.New("disk full")
						}
						if strings.HasPrefix(key, "gossip.infos.") {
							select {
							case <-time.After(time.Second):
							case <-ctx.Done():
								return ctx.Err()
							}
						}
						return memory.Put(ctx, key, value)
					}}
					g, stop := startStop(t, nodetest.PersistentConfig(net, 1, store))
					nodetest.WaitCaughtUp(t, g)
					for range rounds {
						for i := range 10 {
							mustAdd(t, g, fmt.Sprint("kept:", i), strings.Repeat("v", 900_000))
						}
						pass(time.Minute)
					}
					isFull.Store(full)
					mustAdd(t, g, "kept:x", "old")
					pass(4 * time.Second)
					mustAdd(t, g, "kept:x", "new")
					if full {
						pass(time.Minute)
						ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
						defer cancel()
						if err := g.WaitStored(ctx); err != nil {
							t.Error(err)
						}
					}
					mustStop(t, stop)
					again := start(t, nodetest.PersistentConfig(net, 1, memory))
					nodetest.WaitCaughtUp(t, again)
					wantInfo(t, again, "kept:x", "new")
				})
			})
		}
	}
}

// TestStopDuringCompaction stops a node while a compaction writes its index or deletes its many old chunks, in a slow Store. The
// last change must not wait for those deletions.
func TestStopDuringCompaction(t *testing.T) {
	for _, stopsAt := range []string{"put gossip.infos", "delete gossip.infos.2"} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			memory, reached := new(storage.Memory), make(chan struct{})
			var isSlow, isArmed atomic.Bool
			wait := func(ctx context.Context, call string) error {
				if call == stopsAt && isArmed.Load() && !isSlow.Swap(true) {
					close(reached)
				}
				if isSlow.Load() {
					time.Sleep(200 * time.Millisecond)
				}
				return ctx.Err()
			}
			cfg := nodetest.PersistentConfig(net, 1, &gossipfake.Store{Base: memory,
				PutFunc: func(ctx context.Context, key string, value []byte) error {
					return cmp.Or(wait(ctx, "put "+key), memory.Put(ctx, key, value))
				},
				DeleteFunc: func(ctx context.Context, key string) error {
					return cmp.Or(wait(ctx, "delete "+key), memory.Delete(ctx, key))
				}})
			g, stop := startStop(t, cfg)
			nodetest.WaitCaughtUp(t, g)
			for i := range 40 {
				mustAdd(t, g, fmt.Sprint("kept:", i), strings.Repeat("v", 500))
				pass(2 * time.Second)
			}
			mustAdd(t, g, "kept:large", strings.Repeat("v", 100_000))
			pass(2 * time.Second)
			isArmed.Store(true)
			mustAdd(t, g, "kept:large", "v") // most of the Store is now obsolete
			<-reached
			mustAdd(t, g, "kept:last", "v")
			if took := mustStop(t, stop); took > 2*time.Second {
				t.Errorf("at %q, the node takes %v to stop", stopsAt, took)
			}

			wantInfo(t, start(t, nodetest.PersistentConfig(net, 1, memory)), "kept:last", "v")
			if _, err := memory.Get(t.Context(), "gossip.infos.30"); err == nil {
				t.Errorf("at %q, the next start has not deleted the old chunks", stopsAt)
			}
		})
	}
}
