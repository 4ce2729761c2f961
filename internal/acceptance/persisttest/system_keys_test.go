package persisttest

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestKeysResemblingSystemKeysArePersisted restarts a node that persists all entries. Keys that merely start with
// the name of a system key must be restored.
func TestKeysResemblingSystemKeysArePersisted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		begin := func() (*gossip.Gossip, func() error) {
			cfg := config(net, 1)
			cfg.Store, cfg.KeepInfos = &disk, []string{""}
			g := nodetest.New(t, cfg)
			return g, g.Start(t.Context())
		}
		keys := []string{"sentinels", "cluster-ids", "plain"}
		g, stop := begin()
		for _, key := range keys {
			mustAdd(t, g, key, "v")
		}
		pass(10 * time.Second)
		mustStop(t, stop)
		g, stop = begin()
		pass(10 * time.Second)
		for _, key := range keys {
			wantInfo(t, g, key, "v")
		}
		mustStop(t, stop)
	})
}
