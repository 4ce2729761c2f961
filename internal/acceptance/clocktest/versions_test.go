package clocktest_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestVersionOfNewMock checks that the Unix epoch follows the rules of any other version.
func TestVersionOfNewMock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, mock, store := t.Context(), bclock.NewMock(), new(storage.Memory)
		network := gossiptest.NewNetwork(clock.Wrap(mock), nil)
		persist := func(c *gossip.Config) { c.NodeID, c.Store, c.KeepInfos = 1, store, []string{"p:"} }
		a := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network, Configure: persist})
		b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
		epoch := &gossip.WriteOptions{Version: mock.Now()}
		if epoch.Version.UnixNano() != 0 {
			t.Fatalf("the Mock is at %v, want the Unix epoch", epoch.Version)
		}

		check(a.Put(ctx, "p:kept", []byte("v"), epoch))
		check(a.Put(ctx, "p:deleted", []byte("v"), epoch))
		check(a.Delete(ctx, "p:deleted", epoch))
		check(b.Put(ctx, "p:deleted", []byte("from a higher node ID"), epoch))
		check(a.Put(ctx, "p:newer", []byte("v"), &gossip.WriteOptions{Version: epoch.Version.Add(1)}))
		check(a.Delete(ctx, "p:newer", epoch))
		check(a.Put(ctx, "p:newer", []byte("older"), epoch))
		check(a.Put(ctx, "p:expired", []byte("v"), &gossip.WriteOptions{Version: epoch.Version, TTL: time.Second}))
		gossiptest.Advance(t, mock, time.Second)

		wantEntries := func(n *gossiptest.Node, name string) {
			want := map[string]int64{"p:kept": 0, "p:newer": 1}
			for key, info := range n.Infos("p:") {
				if stamp, ok := want[key]; !ok || info.Stamp.UnixNano() != stamp || string(info.Value) != "v" {
					t.Errorf("%s has %s = %q with the version %d", name, key, info.Value, info.Stamp.UnixNano())
				}
				delete(want, key)
			}
			if len(want) > 0 {
				t.Errorf("%s lacks %v", name, want)
			}
		}
		wantEntries(a, "the writer")
		wantEntries(b, "its peer")

		check(a.WaitStored(ctx))
		check(a.Stop())
		alone := gossiptest.NewNetwork(clock.Wrap(mock), nil)
		wantEntries(gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: alone, Configure: persist}), "the restarted writer")
	})
}

// TestNewMockBesideRealClock checks what a node on the system clock accepts from a node on a new Mock.
func TestNewMockBesideRealClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, mock := t.Context(), bclock.NewMock()
		from := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clock.Wrap(mock), nil)})
		to := gossiptest.NewNode(t, nil)
		check(from.Put(ctx, "k", nil, nil))
		if result, err := to.Import(ctx, from.Infos("k")); err != nil || result.Written != 1 {
			t.Errorf("Import() = %+v, %v, want one entry written", result, err)
		}

		err := to.Put(ctx, "k", nil, &gossip.WriteOptions{Version: mock.Now()})
		if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "advance that clock") {
			t.Errorf("Put with the Unix epoch as its version = %v, want ErrConfig with a remedy", err)
		}
	})
}
