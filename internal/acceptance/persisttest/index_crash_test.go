package persisttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestCrashAfterFailedIndexWrite fails a compaction at the write of the index copy. An entry grows before the
// retry, which moves the chunk boundaries. A crash at any point must lose no entry, even if the index is then
// corrupted too.
func TestCrashAfterFailedIndexWrite(t *testing.T) {
	skipIfShort(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk countingStore
		var crashes []map[string][]byte
		full := false
		cfg := nodetest.PersistentConfig(net, 1, &gossipfake.Store{Base: &disk,
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				if full && key == "gossip.infos.copy" {
					full = false
					return errors.New("disk full")
				}
				defer func() { crashes = append(crashes, maps.Clone(disk.values)) }()
				return disk.Put(ctx, key, value)
			}})
		clock := nodetest.NewWallClock(0)
		cfg.Clock = clock
		g, stop := startStop(t, cfg)
		nodetest.WaitCaughtUp(t, g)
		const infos = 20
		for i := range infos {
			mustAdd(t, g, fmt.Sprint("kept:", i), strings.Repeat(".", 400_000))
		}
		pass(5 * time.Second)
		crashes, full = nil, true
		clock.Offset.Add(int64(time.Minute)) // a clock step triggers a compaction
		mustAdd(t, g, "other", "v")
		pass(1100 * time.Millisecond)
		if full {
			t.Fatal("the node has not written all entries")
		}
		mustAdd(t, g, "kept:0", strings.Repeat(".", 900_000))
		pass(time.Minute)
		mustStop(t, stop)
		for i, values := range crashes {
			for _, damaged := range []string{"", "gossip.infos"} {
				if damaged != "" {
					values[damaged] = nil
				}
				g, stop := startStop(t, nodetest.PersistentConfig(net, 1, &countingStore{values: values}))
				if n := nodetest.CountInfos(g, "kept:"); n != infos {
					t.Errorf("after a crash at step %d, the node has %d entries, want %d; damaged: %q",
						i, n, infos, damaged)
				}
				mustStop(t, stop)
			}
		}
	})
}
