package persisttest

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// TestDamagedIDOrIncarnationInStore corrupts the ID and the incarnation in a store of the first format. The node must start, and warn
// once per damaged value. It must also keep its ID, unless both copies of the ID are damaged. It then has both numbers in the
// name of a key, so damage to that key's value costs it neither.
func TestDamagedIDOrIncarnationInStore(t *testing.T) {
	const incarnation, id, copied = "gossip.incarnation", "gossip.node", "gossip.node.copy"
	for _, tt := range []struct {
		name    string
		damaged []string
		newID   bool
	}{
		{name: "incarnation", damaged: []string{incarnation}},
		{name: "ID", damaged: []string{id}},
		{name: "all", damaged: []string{incarnation, id, copied}, newID: true},
	} {
		t.Run(tt.name+", empty files", func(t *testing.T) {
			dir := t.TempDir()
			store, err := filestore.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			testDamagedNumbers(t, store, tt.damaged, tt.newID, func(key string) error {
				return os.Truncate(filepath.Join(dir, "key-"+key), 0)
			})
		})
		t.Run(tt.name+", no numbers", func(t *testing.T) {
			var store storage.Memory
			testDamagedNumbers(t, &store, tt.damaged, tt.newID, func(key string) error {
				return store.Put(t.Context(), key, []byte("many"))
			})
		})
	}
}

func testDamagedNumbers(t *testing.T, store storage.Store, damaged []string, newID bool, damage func(string) error) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var id gossip.NodeID = 7
		var last uint64
		for key, value := range map[string]string{"gossip.incarnation": "1", "gossip.node": "7", "gossip.node.copy": "7"} {
			nodetest.Must(t, store.Put(t.Context(), key, []byte(value)))
		}
		for _, key := range damaged {
			nodetest.Must(t, damage(key))
		}
		for run := range 4 {
			p := nodetest.Launch(t, nodetest.PersistentIDConfig(net, fmt.Sprint("run", run), store))
			if run == 0 {
				mustAdd(t, p.Gossip, "kept:k", "v")
			}
			pass(20 * time.Second)
			if !p.Up {
				t.Fatalf("run %d ended: %v", run, p.Err)
			}
			wantInfo(t, p.Gossip, "kept:k", "v")
			if n := p.Status().Incarnation; n <= last {
				t.Errorf("run %d has incarnation %d after %d", run, n, last)
			} else {
				last = n
			}
			if changed, may := p.GetNodeID() != id, newID && run == 0; changed != may {
				t.Errorf("run %d has ID %d after %d; want a new ID: %t", run, p.GetNodeID(), id, may)
			}
			id = p.GetNodeID()
			want := 0
			if run == 0 {
				want = len(damaged)
			}
			if n := len(p.Log.Records("ignored a damaged value in the store", slog.LevelWarn)); n != want {
				t.Errorf("run %d warns %d times of damaged values, want %d", run, n, want)
			}
			p.Cancel()
			if p.Err != nil {
				t.Errorf("run %d: %v", run, p.Err)
			}
			if run == 1 {
				for key := range storedValues(t, store, selfPrefix) {
					nodetest.Must(t, damage(key))
				}
			}
		}
	})
}
