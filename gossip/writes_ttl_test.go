package gossip_test

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// wantLive checks whether all the ways to read key find it.
func wantLive(t *testing.T, g *gossip.Gossip, key string, want bool) {
	t.Helper()
	_, err := g.GetInfo(key)
	_, typedErr := gossip.NewKey(key, gossip.JSON[int](), nil).Read(g)
	_, listed := maps.Collect(g.Infos(key))[key]
	_, paged := maps.Collect(g.InfosAfter(key, ""))[key]
	if got := [4]bool{err == nil, typedErr == nil, listed, paged}; got != [4]bool{want, want, want, want} {
		t.Errorf("GetInfo, Value, Infos and InfosAfter find %q: %v, want all %v", key, got, want)
	}
}

// TestTTLOfQueuedWrites keeps writes queued behind a Store that is slow to load.
func TestTTLOfQueuedWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		loaded := make(chan struct{})
		cfg := config(net, 1)
		cfg.Store = &gossipfake.Store{GetFunc: func(context.Context, string) ([]byte, error) {
			<-loaded
			return nil, storage.ErrNotFound
		}}
		g := nodetest.New(t, cfg)
		add := func(key string, ttl time.Duration) {
			if err := g.AddInfo(key, []byte("1"), ttl); err != nil {
				t.Fatal(err)
			}
		}
		add("early", time.Second)
		pass(time.Minute)
		defer mustStop(t, g.Start(t.Context()))
		add("short", 0)
		add("short", time.Second)
		add("long", 3*time.Second)

		pass(time.Second - 1)
		wantLive(t, g, "short", true)
		pass(1)
		wantLive(t, g, "short", false)
		wantLive(t, g, "early", true)

		pass(time.Second)
		close(loaded)
		pass(time.Second - 1)
		wantLive(t, g, "short", false)
		wantLive(t, g, "long", true)
		wantLive(t, g, "early", true)
		pass(1)
		wantLive(t, g, "long", false)
		wantLive(t, g, "early", false)
	})
}

func TestTTLOfWriteBeforeStartCountsFromStart(t *testing.T) {
	clk := gossiptest.NewClock(time.Time{})
	cfg := config(gossiptest.NewNetwork(clk, nil), 1)
	cfg.Clock = clk
	g := nodetest.New(t, cfg)
	if err := g.AddInfo("k", []byte("1"), time.Second); err != nil {
		t.Fatal(err)
	}
	clk.Advance(time.Hour)
	defer mustStop(t, g.Start(t.Context()))
	clk.Advance(time.Second - 1)
	wantLive(t, g, "k", true)
	clk.Advance(1)
	wantLive(t, g, "k", false)
}
