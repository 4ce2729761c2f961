package persisttest

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestMemberReturnsTwiceWithinASecond makes a member leave and rejoin repeatedly between two writes to another
// node's Store. That node must still load its entries after a restart.
func TestMemberReturnsTwiceWithinASecond(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var store storage.Memory
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, &store))
		nodetest.WaitCaughtUp(t, g)
		pass(5 * time.Second)
		mustAdd(t, g, "kept:a", "v")
		for range 3 {
			member, end := startStop(t, nodetest.ConfigWithResolver(net, 2))
			nodetest.WaitCaughtUp(t, member)
			if _, err := member.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			mustStop(t, end)
		}
		start(t, nodetest.ConfigWithResolver(net, 2))
		pass(5 * time.Second)
		mustStop(t, stop)
		wantStored(t, net, &store)
	})
}

// wantStored restarts node 1 with store, and fails the test unless it loads "kept:a" without logging an error.
func wantStored(t *testing.T, net *gossiptest.Network, store storage.Store) {
	t.Helper()
	var log nodetest.Log
	cfg := nodetest.PersistentConfig(net, 1, store)
	cfg.Logger = log.Logger(slog.LevelDebug)
	g := start(t, cfg)
	if value, err := g.GetInfo("kept:a"); string(value) != "v" || strings.Contains(log.String(), "level=ERROR") {
		t.Errorf("after a restart, kept:a is %q, %v, want v. The log:\n%s", value, err, log.String())
	}
}
