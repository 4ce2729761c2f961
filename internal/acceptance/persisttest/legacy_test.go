package persisttest

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestOldStoreDoesNotReviveCollectedTombstones opens a Store of legacy chunks. Its node deleted kept:collected
// and kept:imported, ran for 30 hours, restored kept:imported with its old version, and deleted kept:recent. All
// three tombstones are still in its chunks, but only the recent one may be loaded.
func TestOldStoreDoesNotReviveCollectedTombstones(t *testing.T) {
	data, err := os.ReadFile("testdata/store-0e286598.json")
	if err != nil {
		t.Fatal(err)
	}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var store countingStore
		if err := json.Unmarshal(data, &store.values); err != nil {
			t.Fatal(err)
		}
		pass(35 * time.Hour)
		for run := range 2 { // the second run reads what the first has rewritten
			g, stop := startStop(t, nodetest.WithSlowTimers(nodetest.PersistentConfig(net, 1, &store)))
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
