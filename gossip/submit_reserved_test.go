package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

func TestWriteOfReservedKeyIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, ctx, val := start(t, config(net, 1)), t.Context(), []byte("mine")
		start(t, config(net, 2))
		pass(time.Second)
		before := slices.Sorted(maps.Keys(maps.Collect(g.Infos(""))))

		for _, key := range []string{"node:0", "node:1", "node:2", "node:7", "suspect:7:5", "duplicate:7", "barred:7", "sentinel",
			"cluster-id", "network-uptime", "~event:news:1:0", "~event:news:@1:a"} {
			errs := map[string]error{
				"Put":       g.Put(ctx, key, val, nil),
				"Put, TTL":  g.Put(ctx, key, val, &gossip.WriteOptions{TTL: time.Hour, NoWait: true}),
				"Repair":    g.Put(ctx, key, val, &gossip.WriteOptions{Version: time.Now(), Repair: true}),
				"typed Put": gossip.NewKey(key, gossip.Bytes(), nil).Put(ctx, g, val, nil),
				"AddInfos":  g.AddInfos(ctx, maps.All(map[string]gossip.Info{key: {Value: val}})),
			}
			_, errs["Announce"] = g.Announce(ctx, key, val)
			if key != gossip.KeyClusterID {
				errs["AddInfo"] = g.AddInfo(key, val, 0)
			}
			for call, err := range errs {
				if !errors.Is(err, gossip.ErrBadKey) {
					t.Errorf("%s of %s: %v, want ErrBadKey", call, key, err)
				}
			}
		}

		bans := gossip.NewKey("barred", gossip.Bytes(), nil)
		copied := map[string]gossip.KeyInfo[[]byte]{"2": {Value: val, Info: gossip.Info{Stamp: time.Now()}}}
		if err := bans.SetAll(ctx, g, maps.All(copied)); !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("SetAll of a ban: %v, want ErrBadKey", err)
		}
		if _, err := counter.New(g, "barred"); !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("counter.New(barred): %v, want ErrBadKey", err)
		}
		if diff := cmp.Diff(before, slices.Sorted(maps.Keys(maps.Collect(g.Infos(""))))); diff != "" {
			t.Errorf("the keys have changed (-before +after):\n%s", diff)
		}

		for _, key := range []string{"node:web", "node:07", "node:7:load", "barred:ann", "sentinel:mode", "~event:news", "system-db"} {
			nodetest.Must(t, errors.Join(g.Put(ctx, key, nil, nil), g.Delete(ctx, key, nil)))
		}
	})
}

func TestAddInfoWritesConventionalKeys(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		for name, tt := range map[string]struct{ err, want error }{
			"cluster ID":            {g.AddInfo(gossip.KeyClusterID, []byte("test"), 0), nil},
			"other cluster ID":      {g.AddInfo(gossip.KeyClusterID, []byte("other"), 0), gossip.ErrOtherCluster},
			"sentinel":              {g.AddInfo(gossip.KeySentinel, []byte("cycle 1"), time.Minute), nil},
			"endless sentinel":      {g.AddInfo(gossip.KeySentinel, []byte("test"), math.MaxInt64), gossip.ErrBadKey},
			"descriptor":            {g.AddInfoProto("node:7", nodetest.Descriptor(7, "n7"), time.Hour), nil},
			"descriptor of another": {g.AddInfoProto("node:8", nodetest.Descriptor(7, "n7"), time.Hour), gossip.ErrBadKey},
		} {
			if !errors.Is(tt.err, tt.want) {
				t.Errorf("%s: %v, want %v", name, tt.err, tt.want)
			}
		}
	})
}

func TestDeletingEveryKeyKeepsBansAndEvents(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b, ctx := start(t, config(net, 1)), start(t, config(net, 2)), t.Context()
		topic := events.NewTopic("news", gossip.JSON[int](), nil)
		hits, err := counter.New(a, "hits")
		nodetest.Must(t, err)
		hits.Add(5)
		nodetest.Must(t, errors.Join(a.Bar(8, "stolen"), a.Bar(9, "stolen"), topic.Publish(ctx, events.For(a), 1)))
		pass(3 * time.Second)
		nodetest.Must(t, b.Unbar(8))

		for key := range b.Infos("") {
			if err := b.Delete(ctx, key, nil); !errors.Is(err, gossip.ErrBadKey) {
				nodetest.Must(t, err)
			}
		}
		pass(3 * time.Second)
		hits.Add(2)
		if got := hits.Value(); got != 2 {
			t.Errorf("the counter is %d, want 2", got)
		}
		if got := slices.Collect(maps.Keys(maps.Collect(a.Infos("barred:")))); !slices.Equal(got, []string{"barred:9"}) {
			t.Errorf("the bans are %q, want barred:9", got)
		}
		if got := nodetest.CountInfos(a, events.KeyPrefix); got != 2 {
			t.Errorf("%d keys of events remain, want the head and the event", got)
		}
	})
}

// A peer may send such data, and a permanent sentinel would hide partitions for good.
func TestOtherDataUnderReservedKeyCanBeDeleted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		for _, key := range []string{gossip.KeySentinel, "node:7"} {
			nodetest.Forge(t, g, key, "x", 0)
			nodetest.MustDelete(t, g, key)
			if got, err := g.GetInfo(key); !errors.Is(err, gossip.ErrNotFound) {
				t.Errorf("GetInfo(%s) = %q, %v, want ErrNotFound", key, got, err)
			}
		}
	})
}

func TestImportOfAllEntries(t *testing.T) {
	for _, hasWriters := range []bool{true, false} { // a backup need not record them
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			a, ctx := start(t, config(net, 1)), t.Context()
			start(t, config(net, 2))
			mustAdd(t, a, "node:1:load", "0.7")
			nodetest.Must(t, errors.Join(a.Bar(9, "stolen"), a.AddInfoProto("node:7", nodetest.Descriptor(7, "n7"), 0),
				events.NewTopic("news", gossip.JSON[int](), nil).Publish(ctx, events.For(a), 1)))
			pass(time.Second)
			all := maps.Collect(a.Infos(""))
			for key, info := range all {
				if !hasWriters {
					all[key] = gossip.Info{Value: info.Value, Stamp: info.Stamp, TTL: info.TTL}
				}
			}

			cfg := config(gossiptest.NewNetwork(nil, nil), 3)
			cfg.ClusterID = "other"
			g := start(t, cfg)
			result, err := g.Import(ctx, maps.All(all))
			if err != nil || result.Written != 3 || len(result.Expired) != len(all)-3 {
				t.Errorf("Import of %d entries = %+v, %v, want 3 written and the others skipped", len(all), result, err)
			}
			for key, want := range map[string]bool{"node:1:load": true, "barred:9": true, "node:7": true, "node:1": false, "node:2": false} {
				if _, err := g.GetInfo(key); (err == nil) != want {
					t.Errorf("has %s: %v, want %v", key, err == nil, want)
				}
			}
		})
	}
}

func TestFullNodeAcceptsBan(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Infos = 40
		g := start(t, cfg)
		for i := 0; g.Put(t.Context(), fmt.Sprint("k:", i), nil, nil) == nil; i++ {
		}
		nodetest.Must(t, g.Bar(9, "stolen"))
		pass(time.Second)
		wantInfo(t, g, "barred:9", "stolen")
	})
}

func TestStoreKeepsBans(t *testing.T) {
	for _, keep := range [][]string{nil, {"flag:"}} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var store storage.Memory
			restart := func(want []string, change func(*gossip.Gossip) error) {
				t.Helper()
				cfg := nodetest.PersistentConfig(net, 1, &store)
				cfg.KeepInfos = keep
				g, stop := startStop(t, cfg)
				nodetest.Must(t, g.WaitRestored(t.Context()))
				if got := slices.Sorted(maps.Keys(maps.Collect(g.Infos("barred:")))); !slices.Equal(got, want) {
					t.Errorf("with KeepInfos %q, the bans are %q, want %q", keep, got, want)
				}
				nodetest.Must(t, change(g))
				pass(time.Minute)
				mustStop(t, stop)
			}
			restart(nil, func(g *gossip.Gossip) error { return errors.Join(g.Bar(8, "stolen"), g.Bar(9, "stolen")) })
			restart([]string{"barred:8", "barred:9"}, func(g *gossip.Gossip) error { return g.Unbar(8) })
			restart([]string{"barred:9"}, func(*gossip.Gossip) error { return nil })
		})
	}
}

func TestKeepInfosWithAsterisk(t *testing.T) {
	for _, prefix := range []string{"flag:*", "*", "flag:*:pay"} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var store storage.Memory
			cfg := nodetest.PersistentConfig(net, 1, &store)
			cfg.KeepInfos = []string{prefix}
			g, stop := startStop(t, cfg)
			nodetest.Must(t, g.Put(t.Context(), "flag:eu:pay", []byte("on"), &gossip.WriteOptions{Stored: true}))
			mustStop(t, stop)
			wantInfo(t, start(t, nodetest.PersistentConfig(net, 1, &store)), "flag:eu:pay", "on")

			for _, expression := range []string{"^flag:", "flag:.*", ".*", ".*:pay", "flag:.+"} {
				cfg.KeepInfos = []string{expression}
				if _, err := gossip.New(cfg); !errors.Is(err, gossip.ErrConfig) {
					t.Errorf("New with KeepInfos %q: %v, want ErrConfig", expression, err)
				}
				_, err := gossip.New(gossip.Config{Transport: cfg.Transport, ProtectDeletions: []string{expression}})
				if !errors.Is(err, gossip.ErrConfig) {
					t.Errorf("New with ProtectDeletions %q: %v, want ErrConfig", expression, err)
				}
			}
		})
	}
}
